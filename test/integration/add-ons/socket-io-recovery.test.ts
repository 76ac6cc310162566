/** Socket.IO's connection state recovery with the adapter, on two servers. */
import type { Server, Socket } from 'socket.io'
import type { Socket as Client } from 'socket.io-client'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { heard, RELEASES, SocketIoServers } from '../../support/add-ons/socket-io-servers.ts'
import { gate, until } from '../../support/until.ts'

describe.each(RELEASES)('with the %s Socket.IO', (_name, release) => {
  const all = new SocketIoServers(release)
  let net: TestNetwork
  let io: Server
  let other: Server
  let client: Client
  let socket: Socket

  beforeEach(async () => {
    net = createTestNetwork()
    io = all.serve(
      await net.node(),
      { name: 'chat' },
      { connectionStateRecovery: { maxDisconnectionDuration: 10_000 } },
    )
    other = all.serve(await net.node(), { name: 'chat' }, { connectionStateRecovery: {} })
    await net.settled()
    client = await all.connect(io)
    socket = io.sockets.sockets.get(client.id as string) as Socket
    await socket.join('red')
    socket.data = { user: 'ada' }
    socket.emit('welcome')
    await next(client, 'welcome') // Socket.IO recovers only a client that has received an event
  })
  afterEach(async () => {
    await net.close()
    await all.close()
  })

  const next = (from: Client, event: string): Promise<unknown> => new Promise((done) => from.once(event, done))

  async function breakConnection(): Promise<void> {
    client.io.engine.close()
    await until('both ends have noticed', () => !socket.connected && !client.connected)
  }

  /** The client loses its connection, while the server goes on writing to it as if nothing had happened. */
  async function breakUnnoticed(): Promise<void> {
    const { socket: webSocket } = socket.conn.transport as unknown as { socket: { pause(): void; resume(): void } }
    webSocket.pause()
    socket.conn.once('close', () => webSocket.resume())
    client.io.engine.close()
    await until('the client has noticed', () => !client.connected)
  }

  /** Lets five minutes pass, with one event a minute that is not for the client. */
  async function stayQuiet(): Promise<void> {
    for (let minute = 0; minute < 5; minute++) {
      io.to('blue').emit('news', 'other room')
      socket.to('red').emit('news', 'from the client itself')
      await net.advance(60_000)
    }
  }

  const texts = (events: unknown[][]): unknown[] => events.map(([text]) => text)

  async function reconnect(): Promise<void> {
    await next(client.connect(), 'connect')
    io.local.emit('mark')
    await next(client, 'mark')
  }

  it('a client recovers its ID, rooms and data, and the events that it missed from any server, in order', async () => {
    const news = heard(client, 'news')
    other.emit('news', 'before')
    await next(client, 'news')
    await breakConnection()
    io.to('red').emit('news', 'local')
    socket.emit('news', 'direct')
    other.to('red').emit('news', 'remote', Buffer.from('bytes'))
    other.to(socket.id).emit('news', 'remote direct')
    other.to('blue').emit('news', 'other room')
    other.except('red').emit('news', 'excluded')
    other.volatile.emit('news', 'volatile')
    await net.run(other.fetchSockets())
    await reconnect()
    const recovered = io.sockets.sockets.get(socket.id)
    expect([client.recovered, recovered?.data, recovered?.rooms.has('red')]).toEqual([true, { user: 'ada' }, true])
    // The last argument of each event is the offset that Socket.IO's client uses.
    expect(news.map((values) => values.slice(0, -1))).toEqual([
      ['before'],
      ['local'],
      ['direct'],
      ['remote', Buffer.from('bytes')],
      ['remote direct'],
    ])
  })

  it('a client recovers the other events if Socket.IO cannot encode a missed event', async () => {
    const news = heard(client, 'news')
    await breakConnection()
    expect(() => other.emit('news', 1n)).toThrow('BigInt')
    other.emit('news', 'valid')
    await net.run(other.fetchSockets())
    await reconnect()
    expect(texts(news)).toEqual(['valid'])
  })

  it.each([
    ['has noticed', breakConnection],
    ['has not noticed', breakUnnoticed],
  ])('a client recovers after a long quiet period, when the server %s the break', async (_, interrupt) => {
    const news = heard(client, 'news')
    await stayQuiet()
    await interrupt()
    io.to('red').emit('news', 'missed')
    await reconnect()
    expect([client.recovered, texts(news)]).toEqual([true, ['missed']])
  })

  it('a client starts a new session if an event that it missed has been discarded', async () => {
    await breakUnnoticed()
    io.to('red').emit('news', 'missed')
    await socket.leave('red')
    await stayQuiet()
    await reconnect()
    expect([client.recovered, socket.connected]).toEqual([false, false])
  })

  it.each([[[]], [['text']], [[new Date(0)]], [[7]]])(
    'a client recovers after a volatile event with the arguments %j',
    async (values) => {
      const news = heard(client, 'news')
      io.emit('news', 'before')
      await next(client, 'news')
      await until('the transport is writable', () => socket.conn.transport.writable)
      io.volatile.emit('tick', ...values)
      await next(client, 'tick')
      await breakConnection()
      io.emit('news', 'missed')
      await reconnect()
      expect([client.recovered, texts(news)]).toEqual([true, ['before', 'missed']])
    },
  )

  it('a volatile event that does not end in a string keeps its arguments', async () => {
    const ticks = heard(client, 'tick')
    await until('the transport is writable', () => socket.conn.transport.writable)
    io.volatile.emit('tick', 'a', Buffer.from('b'))
    await next(client, 'tick')
    expect(ticks).toEqual([['a', Buffer.from('b')]])
  })

  it('a client that returns before the server has noticed the break replaces its old socket', async () => {
    const [news, steps] = [heard(client, 'news'), [] as string[]]
    socket.on('disconnect', async (reason) => {
      await new Promise(setImmediate)
      steps.push(reason)
      io.to('red').emit('news', 'from the handler')
    })
    io.on('connection', () => steps.push('connection'))
    await breakUnnoticed()
    other.to('red').emit('news', 'remote')
    await net.run(other.fetchSockets())
    expect(socket.connected).toBe(true)
    await reconnect()
    expect([client.recovered, client.id, texts(news)]).toEqual([true, socket.id, ['remote', 'from the handler']])
    expect(steps).toEqual(['transport close', 'connection'])
    expect(socket.conn.readyState).not.toBe('open')
    expect([...(io.sockets.sockets.get(socket.id)?.rooms ?? [])]).toEqual([socket.id, 'red'])
  })

  it('a disconnect handler that hangs delays the recovery for only a second', async () => {
    socket.on('disconnect', () => gate().opened)
    await breakUnnoticed()
    const reconnected = reconnect()
    await until('the old socket is closed', () => !socket.connected)
    await net.advance(1_000)
    await reconnected
    expect(client.recovered).toBe(true)
  })

  it('replays the events of the rooms that the client was in when each event was emitted', async () => {
    const news = heard(client, 'news')
    await breakUnnoticed()
    io.to('red').emit('news', 'red, as a member')
    io.to('blue').emit('news', 'blue, before joining')
    await socket.leave('red')
    await socket.join('blue')
    io.to('red').emit('news', 'red, after leaving')
    io.to('blue').emit('news', 'blue, as a member')
    socket.conn.close(true)
    await reconnect()
    expect([client.recovered, texts(news)]).toEqual([true, ['red, as a member', 'blue, as a member']])
  })

  describe('with middleware that also runs for recovered clients', () => {
    function delayReturn(work: () => unknown): void {
      Object.assign(io._opts.connectionStateRecovery ?? {}, { skipMiddlewares: false })
      io.use(async (each, done) => {
        if (each.recovered) await work()
        done()
      })
    }

    it('replays the events that are emitted while the middleware runs', async () => {
      const news = heard(client, 'news')
      delayReturn(() => io.to('red').emit('news', 'during'))
      await breakConnection()
      io.to('red').emit('news', 'before')
      await reconnect()
      expect([client.recovered, texts(news)]).toEqual([true, ['before', 'during']])
    })

    it('closes the connection if a missed event is discarded while the middleware runs', async () => {
      delayReturn(stayQuiet)
      await breakConnection()
      io.to('red').emit('news', 'missed')
      const connects = heard(client, 'connect')
      await Promise.race([next(client.connect(), 'disconnect'), next(client, 'connect')])
      expect(connects).toEqual([])
      await reconnect()
      expect(client.recovered).toBe(false)
    })
  })

  it('a client does not recover on a server whose node has shut down, because that server misses events', async () => {
    const node = await net.node()
    io = all.serve(node, { name: 'chat' }, { connectionStateRecovery: {} })
    client = await all.connect(io)
    io.emit('welcome')
    await next(client, 'welcome')
    await Promise.all([net.run(node.shutdown()), next(client, 'disconnect')])
    await reconnect()
    expect(client.recovered).toBe(false)
  })

  it('a client that moves to another server before the break is noticed starts a new session', async () => {
    const { _pid: pid, _lastOffset: offset } = client as unknown as Record<string, string>
    await breakUnnoticed()
    const moved = await all.connect(other, '/', { auth: { pid, offset } })
    expect(other.sockets.sockets.get(moved.id as string)?.recovered).toBe(false)
  })

  it('a client that returns after maxDisconnectionDuration starts a new session', async () => {
    await breakConnection()
    await net.advance(10_001)
    await reconnect()
    expect(client.recovered).toBe(false)
  })

  it('socket.emit sends nothing to other servers, whether the socket is connected or not', async () => {
    const countPackets = async (): Promise<number> => {
      await net.advance(0)
      return net.stats().packets
    }
    const before = await countPackets()
    client.on('ask', (ack) => ack('answer'))
    socket.emit('news')
    expect(await socket.emitWithAck('ask')).toBe('answer')
    await breakConnection()
    socket.emit('news')
    expect(await countPackets()).toBe(before)
    io.to('red').emit('news')
    expect(await countPackets()).toBeGreaterThan(before)
  })

  it('the client of a server without recovery receives events without an offset', async () => {
    const plain = all.serve(await net.node())
    await net.settled()
    const plainClient = await all.connect(plain)
    const news = heard(plainClient, 'news')
    io.emit('news', 1)
    io.to(plainClient.id as string).emit('news', 2)
    await until('both events have arrived', () => news.length === 2)
    expect(news).toEqual([[1], [2]])
  })
})
