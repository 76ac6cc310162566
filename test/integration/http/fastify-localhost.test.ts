/** `closeOnSignal` with the second server that Fastify starts when `localhost` has two addresses. */
import dns from 'node:dns'
import { once } from 'node:events'
import { Agent, createServer, get, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import Fastify from 'fastify'
import { afterEach, expect, it, onTestFinished, vi } from 'vitest'
import { closeOnSignal } from '../../../src/index.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { gate, holdsFor, until } from '../../support/until.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

/** Not every machine has IPv6, so the second address of `localhost` is another IPv4 address here. */
const SECOND = '127.0.0.2'

function giveLocalhostTwoAddresses(): void {
  const { lookup } = dns
  const spy = vi.spyOn(dns, 'lookup').mockImplementation(((host: string, ...rest: [dns.LookupOptions, Callback]) => {
    if (host !== 'localhost') return lookup(host, ...rest)
    if (rest[0].all !== true) return lookup('127.0.0.1', ...rest)
    process.nextTick(
      rest[1],
      null,
      ['127.0.0.1', SECOND].map((address) => ({ address, family: 4 })),
    )
  }) as typeof lookup)
  onTestFinished(() => spy.mockRestore())
}

type Callback = (...results: unknown[]) => void

it.each(['before listen', 'after a client has connected'])(
  'the node leaves only after a request to the second server has finished, with closeOnSignal %s',
  async (when) => {
    giveLocalhostTwoAddresses()
    const node = await nodes.start('gateway')
    await node.provide('users', { name: () => 'answer' })
    const [arrived, released] = [gate(), gate()]
    const app = Fastify()
    onTestFinished(() => app.close())
    app.get('/fast', async () => 'fast')
    app.get('/slow', async () => {
      arrived.open()
      await released.opened
      return node.callCb('users', 'name', [])
    })
    const install = (): unknown => closeOnSignal(node, ['SIGUSR2'], { server: app.server, exit: false, drain: 60_000 })
    if (when === 'before listen') install()
    await app.listen({ port: 0 })
    const { port } = app.server.address() as AddressInfo
    const agent = new Agent({ keepAlive: true, maxSockets: 1 })
    onTestFinished(() => agent.destroy())
    const request = async (path: string): Promise<IncomingMessage> =>
      (await once(get({ host: SECOND, port, path, agent }), 'response'))[0]
    await text(await request('/fast'))
    if (when !== 'before listen') install()
    const slow = request('/slow')
    await arrived.opened

    process.emit('SIGUSR2', 'SIGUSR2')
    await until('the first server has stopped listening', () => !app.server.listening)
    await holdsFor('the node waits', 200, () => node.health().live)
    released.open()
    const response = await slow
    expect([await text(response), response.headers.connection]).toEqual(['answer', 'close'])
    await until('the node is closed', () => !node.health().live)
  },
)

it('a server with the same handler on another port is left running', async () => {
  const node = await nodes.start('gateway')
  const handler: Parameters<typeof createServer>[1] = (_request, response) => response.end()
  const [server, other] = [createServer(handler), createServer(handler)]
  onTestFinished(() => void other.close())
  await Promise.all([server, other].map((each) => once(each.listen(0, '127.0.0.1'), 'listening')))
  closeOnSignal(node, ['SIGUSR2'], { server, exit: false })
  const { port } = other.address() as AddressInfo
  await text((await once(get({ host: '127.0.0.1', port, agent: false }), 'response'))[0])
  process.emit('SIGUSR2', 'SIGUSR2')
  await until('the node is closed', () => !node.health().live)
  expect([server.listening, other.listening]).toEqual([false, true])
})
