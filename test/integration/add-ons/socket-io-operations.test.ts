/**
 * The operations of a Socket.IO adapter, with three servers and one client each, on the oldest and newest supported
 * release.
 */
import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { Server, type Socket } from 'socket.io'
import type { Socket as Client } from 'socket.io-client'
import { build } from 'tsup'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest'
import { createAdapter } from '../../../src/socket-io/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { heard, type Release, SocketIoServers } from '../../support/add-ons/socket-io-servers.ts'
import { gate, until } from '../../support/until.ts'

type Three<T> = [T, T, T]
const ROOT = resolve(import.meta.dirname, '../../..')
const require = createRequire(import.meta.url)
const releases: Record<string, Release> = { newest: { Server, createAdapter } }
let folder: string

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'shoal-socket-io-'))
  await mkdir(join(folder, 'node_modules'))
  await symlink(join(ROOT, 'node_modules/socket.io-adapter-oldest'), join(folder, 'node_modules/socket.io-adapter'))
  for (const name of ['@msgpack', 'debug', 'semver'])
    await symlink(join(ROOT, 'node_modules', name), join(folder, 'node_modules', name))
  const entry = { door: join(ROOT, 'src/socket-io/index.ts') }
  await build({ config: false, entry, outDir: folder, format: 'cjs', noExternal: ['p-retry'], silent: true })
  releases['oldest'] = { ...require(join(folder, 'door.cjs')), Server: require('socket.io-oldest').Server }
})
afterAll(() => rm(folder, { recursive: true, force: true }))

describe.each(['oldest', 'newest'])('with the %s Socket.IO', (release) => {
  let net: TestNetwork
  let all: SocketIoServers
  let ios: Three<Server>
  let clients: Three<Client>
  let sockets: Three<Socket>
  let io: Server

  beforeEach(async () => {
    net = createTestNetwork()
    all = new SocketIoServers(releases[release])
    ios = [all.serve(await net.node()), all.serve(await net.node()), all.serve(await net.node())]
    await net.settled()
    clients = (await Promise.all(ios.map((each) => all.connect(each)))) as Three<Client>
    sockets = ios.map((each) => [...each.sockets.sockets.values()][0]) as Three<Socket>
    io = ios[0]
  })
  afterEach(async () => {
    vi.useRealTimers()
    await net.close()
    await all.close()
  })

  /** Resolves when the clients have received everything that the first server has sent. */
  async function arrived(): Promise<void> {
    const marks = clients.map((client) => new Promise((done) => client.once('mark', done)))
    io.emit('mark')
    await Promise.all(marks)
  }

  async function whoGets(send: () => unknown): Promise<number[]> {
    const news = clients.map((client) => heard(client, 'news'))
    send()
    await arrived()
    return news.map(({ length }) => length)
  }

  const inRoom = (room: string): boolean[] => sockets.map(({ rooms }) => rooms.has(room))
  const answer = (...values: unknown[]): void => {
    for (const [at, value] of values.entries()) clients[at]?.on('ask', (ack) => ack(value))
  }

  it('the adapter extends the class of that release', () => {
    const { Adapter } = require(release === 'oldest' ? 'socket.io-adapter-oldest' : 'socket.io-adapter')
    expect(io.sockets.adapter).toBeInstanceOf(Adapter)
  })

  it('a broadcast reaches all clients once, with its binary data', async () => {
    const news = clients.map((client) => heard(client, 'news'))
    io.emit('news', 7, 'seven', Buffer.from('VII'))
    await arrived()
    expect(news).toEqual(Array(3).fill([[7, 'seven', Buffer.from('VII')]]))
  })

  it('a broadcast respects rooms, exclusions and flags', async () => {
    await sockets[1].join('red')
    expect(await whoGets(() => io.to('red').emit('news'))).toEqual([0, 1, 0])
    expect(await whoGets(() => io.except('red').emit('news'))).toEqual([1, 0, 1])
    expect(await whoGets(() => io.to(sockets[2].id).emit('news'))).toEqual([0, 0, 1])
    expect(await whoGets(() => sockets[0].broadcast.emit('news'))).toEqual([0, 1, 1])
    expect(await whoGets(() => io.local.emit('news'))).toEqual([1, 0, 0])
  })

  it('a broadcast stays in its namespace', async () => {
    for (const each of ios) each.of('/shop')
    const news = (await Promise.all(ios.map((each) => all.connect(each, '/shop')))).map((each) => heard(each, 'news'))
    expect(await whoGets(() => io.of('/shop').emit('news'))).toEqual([0, 0, 0])
    await until('the clients of the namespace have it', () => news.every(({ length }) => length === 1))
  })

  it('remote clients get exactly what local ones do, whatever the payload is', async () => {
    class Order {
      readonly id = 1
      readonly pay = (): void => {}
    }
    const payload = {
      at: new Date(5),
      never: new Date(Number.NaN),
      order: new Order(),
      price: { toJSON: () => '1.50' },
      user: {
        password: 'hunter2',
        toJSON() {
          return { ...this, password: undefined }
        },
      },
      list: [undefined, () => {}, Number.NaN, Symbol('s')],
      missing: undefined,
      map: new Map([[1, 2]]),
      error: Object.assign(new Error('no'), { code: 7 }),
      texts: ['\0', '\0u', '\0bAAAA', '\ud800', 'ü\n'],
      odd: JSON.parse('{"__proto__":{"admin":true},"\\u0000u":1}'),
    }
    const binary = { view: new Uint16Array([1, 2, 3]).subarray(1), whole: new ArrayBuffer(2), none: Buffer.alloc(0) }
    const news = clients.map((client) => heard(client, 'news'))
    io.emit('news', payload, undefined, 1)
    io.emit('news', binary)
    payload.texts.push('added later')
    await arrived()
    expect(news[0]?.[0]?.[0]).toMatchObject({ at: new Date(5).toJSON(), order: { id: 1 }, price: '1.50' })
    expect(JSON.stringify(news[1])).toBe(JSON.stringify(news[0]))
  })

  it('a broadcast collects the acknowledgements of all clients', async () => {
    answer('a', Buffer.from('b'), { c: 3 })
    const answers = await io.timeout(20_000).emitWithAck('ask')
    expect(answers).toHaveLength(3)
    expect(answers).toEqual(expect.arrayContaining(['a', Buffer.from('b'), { c: 3 }]))
    expect(await io.to('empty').timeout(20_000).emitWithAck('ask')).toEqual([])
    expect(await io.local.timeout(20_000).emitWithAck('ask')).toEqual(['a'])
  })

  it('an unresponsive client makes a broadcast time out, with the other acknowledgements attached', async () => {
    answer('a', 'b')
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    const asked = io
      .timeout(300)
      .emitWithAck('ask')
      .catch((error: unknown) => error)
    for (const each of sockets.slice(0, 2)) await io.to(each.id).timeout(300).emitWithAck('ask')
    vi.advanceTimersByTime(300)
    expect(await asked).toMatchObject({
      message: 'operation has timed out',
      responses: expect.arrayContaining(['a', 'b']),
    })
    // The pending acknowledgement must be released, because the client may stay connected for days.
    expect((sockets[2] as unknown as { acks: Map<number, unknown> }).acks.size).toBe(0)
  })

  it('a broadcast does not wait for the clients of a server that dies', async () => {
    answer('a', 'b')
    const reached = new Promise((done) => clients[2].on('ask', done))
    const asked = io.timeout(20_000).emitWithAck('ask')
    await reached
    net.crash('node-3')
    await net.advance(1_000)
    expect((await asked).sort()).toEqual(['a', 'b'])
  })

  it('socketsJoin and socketsLeave move all sockets, those of a room, or one', async () => {
    io.socketsJoin('all')
    io.in(sockets[1].id).socketsJoin(['red', 'blue'])
    io.except('red').socketsJoin('green')
    io.in('green').socketsJoin('yellow')
    await arrived()
    expect(['all', 'blue', 'yellow'].map(inRoom)).toEqual([
      [true, true, true],
      [false, true, false],
      [true, false, true],
    ])
    io.socketsLeave('yellow')
    io.in('red').socketsLeave('all')
    io.in(sockets[2].id).socketsLeave('green')
    await arrived()
    expect(['yellow', 'all', 'green'].map(inRoom)).toEqual([
      [false, false, false],
      [true, false, true],
      [true, false, false],
    ])
  })

  it('disconnectSockets disconnects all clients after earlier messages are delivered', async () => {
    const news = clients.map((client) => heard(client, 'news'))
    const reasons = clients.map((client) => new Promise((done) => client.on('disconnect', done)))
    io.emit('news')
    io.disconnectSockets(true)
    expect(await Promise.all(reasons)).toEqual(Array(3).fill('io server disconnect'))
    expect(news).toEqual([[[]], [[]], [[]]])
  })

  it('fetchSockets finds all sockets, those of a room, or the local ones', async () => {
    const ids = (found: { id: string }[]): string[] => found.map(({ id }) => id).sort()
    expect(ids(await io.fetchSockets())).toEqual(ids(sockets))
    expect(await io.local.fetchSockets()).toEqual([sockets[0]])
    io.in(sockets[2].id).socketsJoin('red')
    expect(ids(await io.in('red').fetchSockets())).toEqual([sockets[2].id])
  })

  it('a remote socket has its handshake, rooms and data, and supports emitWithAck', async () => {
    const data = { since: new Date(5), id: -(2n ** 70n), key: Buffer.from('k') }
    sockets[1].data = { ...data, greet: () => {} }
    const handshake = { ...sockets[1].handshake }
    Object.assign(sockets[1].handshake, { sessionStore: { socket: sockets[1] } })
    answer('a', 'b', 'c')
    const [remote] = await io.in(sockets[1].id).fetchSockets()
    expect(remote).toMatchObject({ id: sockets[1].id, rooms: new Set([sockets[1].id]) })
    expect([remote?.handshake, remote?.data]).toEqual([handshake, data])
    // The oldest Socket.IO replaces a single answer by null, with any adapter.
    expect(await remote?.timeout(20_000).emitWithAck('ask')).toBe(release === 'oldest' ? null : 'b')
    expect(await sockets[2].emitWithAck('ask')).toBe('c')
  })

  it('fetchSockets rejects with the reason if the data of a socket cannot be serialized', async () => {
    net.nodes()[1]?.on('fault', () => {})
    sockets[1].data.self = sockets[1].data
    await expect(io.fetchSockets()).rejects.toThrow(
      /'node-2' could not answer: .* the message contains a circular reference/,
    )
  })

  it('serverSideEmit reaches the other servers', async () => {
    const news = ios.map((each) => heard(each, 'news'))
    io.serverSideEmit('news', 'one', undefined, new Date(3))
    await arrived()
    expect(news).toEqual([[], ...Array(2).fill([['one', undefined, new Date(3)]])])
  })

  it('serverSideEmit collects one acknowledgement from each server', async () => {
    ios[1].on('ask', (ack) => [ack('b'), ack('again')])
    ios[2].on('ask', (ack) => setImmediate(ack, 'c'))
    expect((await io.serverSideEmitWithAck('ask')).sort()).toEqual(['b', 'c'])
  })

  it('serverSideEmit times out after 5 s, with the acknowledgements received so far', async () => {
    ios[1].on('ask', (ack) => ack('b'))
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    const asked = io.serverSideEmitWithAck('ask').catch((error: unknown) => error)
    await arrived()
    await io.fetchSockets()
    vi.advanceTimersByTime(5_000)
    expect(await asked).toMatchObject({ message: 'timeout reached: missing 1 responses', responses: ['b'] })
  })

  it.each(['closes its adapter', 'dies', 'leaves'])(
    'serverSideEmit does not wait for a server that %s',
    async (how) => {
      const reached = gate()
      ios[1].on('ask', (ack) => ack('b'))
      ios[2].on('ask', () => reached.open())
      const asked = io.serverSideEmitWithAck('ask')
      await reached.opened
      if (how === 'dies') net.crash('node-3')
      else void (how === 'leaves' ? net.nodes()[2]?.leave() : ios[2].sockets.adapter.close())
      expect(await net.run(asked, { timeout: 1_000 })).toEqual(['b'])
    },
  )
})
