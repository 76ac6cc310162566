/** A shutdown waits for the gateway's GET event streams that end by themselves and cannot be requested again. */
import { once } from 'node:events'
import { createServer, type IncomingMessage, request } from 'node:http'
import { connect, createServer as createHttp2Server } from 'node:http2'
import type { AddressInfo, Server } from 'node:net'
import type { Readable } from 'node:stream'
import { afterEach, expect, it, onTestFinished } from 'vitest'
import { createGateway, type Gateway } from '../../../src/http/index.ts'
import { closeOnSignal, currentCall, defineService, stream } from '../../../src/index.ts'
import { SERVERS } from '../../support/http/bank-servers.ts'
import { collect, EVENTS } from '../../support/http/feed-source.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { gate, until } from '../../support/until.ts'

const Chat = defineService(
  'chat',
  { version: '1.0.0' },
  {
    answer: stream({ http: 'GET /answer', idempotent: false, timeout: 600_000 }),
    repeatable: stream({ http: 'GET /repeatable', timeout: 600_000 }),
    endless: stream({ http: 'GET /endless', idempotent: false, timeout: Number.POSITIVE_INFINITY }),
  },
)

const nodes = new TestNodes()
afterEach(() => nodes.close())

async function serverOf(name: string, gateway: Gateway): Promise<Server> {
  if (name === 'node:http2') return createHttp2Server(gateway.listener as never)
  return createServer(name === 'node:http' ? gateway.listener : await SERVERS[name]?.(gateway, 'https://app.test'))
}

async function open(server: Server, path: string): Promise<Readable> {
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  if ('updateSettings' in server) return connect(url).request({ ...EVENTS, ':path': path })
  const [response] = await once(request(url + path, { headers: EVENTS, agent: false }).end(), 'response')
  return response as IncomingMessage
}

it.each([
  ...['node:http', 'node:http2', 'Express', 'Fastify', 'Hono'].map((name) => ({ name, options: {}, last: true })),
  { name: 'node:http', options: { drainEventStreams: false }, last: false },
])('$name with $options sends the rest of such a stream: $last', async ({ name, options, last }) => {
  const node = await nodes.start('gateway')
  const [finish, closed] = [gate(), gate()]
  async function* feed() {
    const { signal } = currentCall()!
    yield 'first'
    await once(signal, 'abort')
  }
  await node.provide(Chat, {
    repeatable: feed,
    endless: feed,
    async *answer() {
      yield 'first'
      await finish.opened
      yield 'last'
    },
  })
  const server = await serverOf(name, createGateway(node, [Chat]))
  const limits = { server, exit: false, delay: 0, drain: 600_000, afterClose: () => closed.open(), ...options }
  onTestFinished(closeOnSignal(node, ['SIGUSR2'], limits))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const paths = ['/answer', '/repeatable', '/endless']
  const viewers = await Promise.all(paths.map(async (path) => collect(await open(server, path))))
  await until('all streams have begun', () => viewers.every(({ text }) => text.includes('first')))

  process.emit('SIGUSR2', 'SIGUSR2')
  await until('the server drains', () => !server.listening)
  // The shutdown chooses the streams to end after one timer and one I/O poll, which it has already scheduled.
  await new Promise((resolve) => setTimeout(() => setImmediate(resolve), 0))
  finish.open()
  // The other two streams never end, so the node closes in time only if they get no drain time.
  await closed.opened
  await until('all responses have ended', () => viewers.every(({ text }) => text.endsWith('>')))
  expect(/"last".*event: end/s.test(viewers[0]!.text)).toBe(last)
})
