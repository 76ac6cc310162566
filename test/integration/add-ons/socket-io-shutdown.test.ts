/**
 * The clients of a Socket.IO server whose node shuts down. The drain time and the heartbeat interval are ten minutes,
 * so a test would time out if a client were released by either of them.
 */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import type { Server } from 'socket.io'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { closeOnSignal, type ShoalNode } from '../../../src/index.ts'
import { heard, RELEASES, SocketIoServers } from '../../support/add-ons/socket-io-servers.ts'
import { onFault, TestNodes } from '../../support/nodes/test-nodes.ts'
import { gate, until } from '../../support/until.ts'

const TEN_MINUTES = 600_000
const TRANSPORTS = [['polling'], ['websocket'], ['polling', 'websocket']]

describe.each(RELEASES)('with the %s Socket.IO', (_name, release) => {
  const nodes = new TestNodes()
  const all = new SocketIoServers(release)
  let node: ShoalNode
  let io: Server
  let other: Server

  beforeEach(async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    node = a
    io = all.serve(a, { name: 'chat' }, { pingInterval: TEN_MINUTES })
    other = all.serve(b)
    for (const each of [a, b]) await each.waitForServices(['shoal.socket.io.chat'], { min: 2 })
  })
  afterEach(async () => {
    await nodes.close()
    await all.close()
  })

  function signal(options: Parameters<typeof closeOnSignal>[2] = {}): void {
    closeOnSignal(node, ['SIGUSR2'], { exit: false, drain: TEN_MINUTES, ...options })
    process.emit('SIGUSR2', 'SIGUSR2')
  }
  const closed = (): Promise<unknown> => until('the node is closed', () => !node.health().live)

  it.each<[string, () => () => unknown]>([
    [
      'closeOnSignal with the HTTP server',
      () => {
        closeOnSignal(node, ['SIGUSR2'], { server: all.httpOf(io), exit: false, drain: TEN_MINUTES })
        return () => process.emit('SIGUSR2', 'SIGUSR2')
      },
    ],
    ['closeOnSignal without the HTTP server', () => signal],
    ['node.shutdown()', () => () => node.shutdown({ drain: TEN_MINUTES })],
  ])('%s releases all clients, and what their disconnect handlers emit arrives', async (_how, prepare) => {
    const shutDown = prepare()
    for (const nsp of ['/', '/shop'])
      io.of(nsp).on('connection', (socket) => socket.on('disconnect', (reason) => io.emit('bye', nsp, reason)))
    const byes = heard(await all.connect(other), 'bye')
    const clients = await Promise.all([
      ...TRANSPORTS.map((transports) => all.connect(io, '/', { transports })),
      all.connect(io, '/shop', { transports: ['polling'] }),
    ])
    const localByes = clients.map((client) => heard(client, 'bye'))
    shutDown()
    await closed()
    await until('all clients are released', () => clients.every(({ connected }) => !connected))
    await until('all messages have arrived', () => byes.length === 4)
    expect(byes).toEqual(['/', '/', '/', '/shop'].map((nsp) => [nsp, 'server shutting down']))
    expect(localByes.flat()).toEqual([]) // the work would grow with the square of the number of clients
  })

  it('clients are released while an HTTP request is still running, and reconnect by themselves', async () => {
    const http = all.httpOf(io)
    closeOnSignal(node, ['SIGUSR2'], { server: http, exit: false, drain: TEN_MINUTES })
    const options = { reconnection: true, reconnectionDelay: 10, reconnectionDelayMax: 50 }
    const clients = await Promise.all(TRANSPORTS.map((transports) => all.connect(io, '/', { ...options, transports })))
    const { port } = http.address() as AddressInfo
    const requested = gate<() => void>()
    http.on('request', ({ url }, response) => url === '/slow' && requested.open(() => response.end('done')))
    const slow = fetch(`http://127.0.0.1:${port}/slow`)
    const respond = await requested.opened
    await once(all.httpOf(other).listen(0, '127.0.0.1'), 'listening')

    process.emit('SIGUSR2', 'SIGUSR2')
    // The new port stands in for a load balancer that has taken the first server out of rotation.
    const uri = `http://127.0.0.1:${(all.httpOf(other).address() as AddressInfo).port}`
    for (const client of clients) Object.assign(client.io, { uri })
    await until('the clients are on the other server', () => other.sockets.sockets.size === clients.length)
    expect([io.sockets.sockets.size, node.health().live]).toEqual([0, true])
    respond()
    expect(await (await slow).text()).toBe('done')
    await closed()
  })

  it('the node waits for an async disconnect handler, turns new clients away meanwhile, and reports a handler that throws', async () => {
    const faults: Error[] = []
    onFault(node, (fault) => faults.push(fault))
    const saved = gate()
    const byes = heard(other, 'bye')
    let connections = 0
    io.on('connection', (socket) => {
      if (++connections > 1) return
      socket.on('disconnecting', () => {
        throw new Error('a bug')
      })
      socket.on('disconnect', async () => {
        await saved.opened
        io.serverSideEmit('bye')
      })
    })
    const client = await all.connect(io, '/', { reconnection: true, reconnectionDelay: 10, reconnectionDelayMax: 50 })
    const attempts = heard(client.io as never, 'reconnect_attempt')
    const shutdown = node.shutdown({ drain: TEN_MINUTES })
    await until('the client has tried again several times', () => attempts.length >= 20)
    client.disconnect()
    expect([connections, node.health().live]).toEqual([1, true])
    saved.open()
    await shutdown
    expect(byes).toEqual([[]])
    expect(faults).toMatchObject([{ message: 'a bug' }])
  })

  it('a WebSocket client receives the events that were emitted just before the shutdown', async () => {
    const client = await all.connect(io)
    const news = heard(client, 'news')
    for (const n of [0, 1, 2]) io.emit('news', n)
    await node.shutdown()
    await until('the client is released', () => !client.connected)
    expect(news).toEqual([[0], [1], [2]])
  })

  it('a second shutdown() does not emit the shutdown event again', async () => {
    const events = heard(node as never, 'shutdown')
    await Promise.all([node.shutdown(), node.shutdown()])
    expect(events).toHaveLength(1)
  })

  it('leave() alone keeps the clients connected, because the node may rejoin', async () => {
    const client = await all.connect(io)
    client.on('ask', (ack) => ack('here'))
    await node.leave()
    expect(await io.local.timeout(60_000).emitWithAck('ask')).toEqual(['here'])
  })
})
