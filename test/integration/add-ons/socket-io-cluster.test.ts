/** The Socket.IO adapter in a cluster whose nodes join, leave and fail. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import type { Server } from 'socket.io'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { budgetOf } from '../../../src/base/memory-budget.ts'
import { currentCall, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { createAdapter } from '../../../src/socket-io/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { dropped, heard, SocketIoServers } from '../../support/add-ons/socket-io-servers.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

interface TestServer {
  readonly node: ShoalNode
  readonly io: Server
  /** The arguments of each `news` event received from another server. */
  readonly news: unknown[][]
  readonly faults: Error[]
}

const SERVICE = 'shoal.socket.io.chat'
const all = new SocketIoServers()
const real = new TestNodes()
let net: TestNetwork

/** The adapter waits this long for acknowledgements, in real time, which a busy machine could exceed in the large tests. */
const ACK_TIMEOUT_MS = 5_000
const realSetTimeout = setTimeout

beforeEach(() => {
  vi.stubGlobal('setTimeout', (callback: () => void, ms?: number, ...args: []) =>
    realSetTimeout(callback, ms === ACK_TIMEOUT_MS ? 100_000 : ms, ...args),
  )
  net = createTestNetwork({ seed: 1, latencyMs: 1, jitterMs: 2 })
})
afterEach(async () => {
  vi.unstubAllGlobals()
  await Promise.all([net.close(), real.close()])
  await all.close()
})

function startServer(node: ShoalNode, name = 'chat'): TestServer {
  const io = all.serve(node, { name })
  io.on('who', (ack) => ack(node.name))
  return { node, io, news: heard(io, 'news'), faults: faultsOf(node) }
}

function faultsOf(node: ShoalNode): Error[] {
  const faults: Error[] = []
  node.on('fault', (fault) => faults.push(fault))
  return faults
}

async function pair(options: Pick<NodeOptions, 'authorize' | 'use'> = {}): Promise<[TestServer, TestServer]> {
  const servers: [TestServer, TestServer] = [
    startServer(await net.node({ name: 'a' })),
    startServer(await net.node({ name: 'b', ...options })),
  ]
  await net.settled()
  return servers
}

const who = async ({ io }: TestServer): Promise<unknown[]> => (await net.run(io.serverSideEmitWithAck('who'))).sort()
const numbers = (count: number): number[][] => Array.from({ length: count }, (_, n) => [n])

describe('participating servers', () => {
  it('a server can send messages and get acknowledgements in the tick in which it starts', async () => {
    const [a] = await pair()
    const c = startServer(await net.node({ name: 'c' }))
    for (let n = 0; n < 500; n++) c.io.serverSideEmit('news', n)
    expect(await who(c)).toEqual(['a', 'b'])
    expect(a.news).toEqual(numbers(500))
  })

  it('no call waits for a server that lacks the namespace', async () => {
    const [a] = await pair()
    const lonely = a.io.of('/lonely')
    const calls = [lonely.fetchSockets(), lonely.serverSideEmitWithAck('who'), lonely.timeout(9_000).emitWithAck('ask')]
    expect(await net.run(Promise.all(calls), { timeout: 100 })).toEqual([[], [], []])
  })

  it('a dynamic namespace takes part from its first client to its last', async () => {
    const a = startServer(await net.node())
    const io = all.serve(await net.node(), { name: 'chat' }, { cleanupEmptyChildNamespaces: true })
    io.of(/^\/team-\d+$/)
    await net.settled()
    for (let round = 0; round < 2; round++) {
      const client = await all.connect(io, '/team-7')
      expect(await net.run(a.io.of('/team-7').fetchSockets())).toMatchObject([{ id: client.id }])
      client.disconnect()
      await until('the namespace is gone', () => !io._nsps.has('/team-7'))
      expect(await net.run(a.io.of('/team-7').serverSideEmitWithAck('who'))).toEqual([])
    }
  })

  it("two servers on one node receive each other's messages and those of other nodes, but not their own", async () => {
    const [a, b] = await pair()
    const twin = startServer(a.node)
    a.io.serverSideEmit('news', 0)
    expect([await who(a), await who(b)]).toEqual([
      ['a', 'b'],
      ['a', 'a'],
    ])
    expect([a.news, twin.news, b.news]).toEqual([[], [[0]], [[0]]])
    await net.run(twin.io.close())
    expect([await who(a), await who(b)]).toEqual([['b'], ['a']])
  })

  it('an adapter that io.adapter() has replaced receives no more messages', async () => {
    const [a, b] = await pair()
    b.io.adapter(createAdapter(b.node, { name: 'chat' }))
    a.io.serverSideEmit('news', 0)
    b.io.serverSideEmit('news', 1)
    expect([await who(a), await who(b)]).toEqual([['b'], ['a']])
    expect([a.news, b.news]).toEqual([[[1]], [[0]]])
  })

  it('applications with different names are isolated from each other', async () => {
    const [a, b] = await pair()
    const [chatA, chatB] = [startServer(a.node, 'staff'), startServer(b.node, 'staff')]
    await net.settled()
    chatA.io.serverSideEmit('news', 0)
    expect([await who(chatA), await who(a)]).toEqual([['b'], ['b']])
    expect([a.news, b.news, chatB.news]).toEqual([[], [], [[0]]])
  })

  it.each([undefined, {}])('createAdapter refuses the options %o, and asks for a name', async (options) => {
    const node = await net.node()
    expect(() => createAdapter(node, options as never)).toThrow(
      /needs the option 'name'.*\{ name: 'shop' \}.*authorize and waitForServices/,
    )
  })

  it('createAdapter rejects invalid arguments by name', async () => {
    const node = await net.node()
    expect(() => createAdapter(Promise.resolve(node) as never, { name: 'chat' })).toThrow(
      /node must be a node.*await createNode/,
    )
    expect(() => createAdapter(node, { name: '' })).toThrow(/name must be 1 to 64 characters/)
    expect(() => createAdapter(node, { key: 'x' } as never)).toThrow(/unknown option of createAdapter: 'key'/)
  })
})

describe('shutdown and restart', () => {
  it('io.close() delivers pending messages and delists the server, and a new server can replace it', async () => {
    const [a, b] = await pair()
    for (let n = 0; n < 3_000; n++) a.io.serverSideEmit('news', n)
    await net.run(a.io.close())
    expect(b.news).toEqual(numbers(3_000))
    await net.settled()
    expect(b.node.getNodes(SERVICE)).toEqual(['b'])
    startServer(a.node)
    await net.settled()
    expect(await who(b)).toEqual(['a'])
  })

  it('a server that starts while its predecessor on the node closes loses no message or acknowledgement', async () => {
    const [a, b] = await pair()
    await who(a)
    const closed = a.io.close()
    await net.advance(1)
    const next = startServer(a.node)
    const asked: Promise<unknown>[] = []
    for (let n = 0; n < 100; n++) {
      next.io.serverSideEmit('news', n)
      asked.push(next.io.serverSideEmitWithAck('who'))
      await net.advance(1)
    }
    await net.run(closed)
    expect(await net.run(Promise.all(asked))).toEqual(Array(100).fill(['b']))
    expect(b.news).toEqual(numbers(100))
  })

  it('adapter streams do not delay a leave, and messages from handlers that are still draining arrive', async () => {
    const [a, b] = await pair()
    await a.node.provide('slow', {
      async work() {
        await net.sleep(300)
        const others = await a.io.serverSideEmitWithAck('who')
        for (let n = 0; n < 3_000; n++) a.io.serverSideEmit('news', n)
        return others
      },
    })
    await Promise.all([who(a), who(b), net.settled()])
    const working = b.node.callCb('slow', 'work', [])
    await net.advance(50)
    await net.run(a.node.leave({ drain: 60_000 }), { timeout: 3_000 })
    await net.run(a.node.close())
    expect(await working).toEqual(['b'])
    expect(b.news).toEqual(numbers(3_000))
    expect([a.faults, b.faults]).toEqual([[], []])
  })

  it.each<[string, (server: TestServer) => Promise<unknown>]>([
    ['leave()', ({ node }) => node.leave()],
    ['shutdown() without drain time', ({ node }) => node.shutdown({ drain: 0 })],
    ['io.close()', ({ io }) => io.close()],
  ])('a process that starts a server, emits and calls %s in one tick loses no message', async (_name, end) => {
    const [a, b] = await pair()
    const job = startServer(await net.node())
    const padding = 'x'.repeat(2_000)
    for (let n = 0; n < 2_000; n++) job.io.serverSideEmit('news', n, padding)
    await net.run(end(job).then(() => job.node.close()))
    for (const { news } of [a, b]) expect(news.map(([n]) => [n])).toEqual(numbers(2_000))
    expect(await who(a)).toEqual(['b'])
    expect([a.faults, job.faults]).toEqual([[], []])
  })

  it('an unresponsive server delays io.close() by at most 5 s', async () => {
    const [a] = await pair()
    await who(a)
    net.partition(['b'])
    await net.run(a.io.close(), { timeout: 5_200 })
  })

  it('servers that shut down concurrently do not wait for each other', async () => {
    const servers = [...(await pair()), startServer(await net.node()), startServer(await net.node())]
    await net.settled()
    await Promise.all(servers.map(who))
    const ends = servers.map(async ({ node }, at) => {
      await net.sleep(at)
      await node.leave()
      await node.close()
    })
    await net.run(Promise.all(ends), { timeout: 3_000 })
  })

  it('a node that rejoins exchanges messages again', async () => {
    const [a, b] = await pair()
    await Promise.all([who(a), who(b)])
    await net.run(a.node.leave())
    expect(await who(b)).toEqual([])
    await net.run(a.node.join([]))
    await net.settled()
    expect([await who(a), await who(b)]).toEqual([['b'], ['a']])
  })

  it.each([0, 10_000])(
    'a server that restarts under the same name after %i ms sends and receives messages',
    async (ms) => {
      const [a, b] = await pair()
      for (const { io } of [a, b]) io.serverSideEmit('news', 'before')
      await Promise.all([who(a), who(b)])
      a.io.serverSideEmit('unanswered', () => a.news.push(['released']))
      net.crash('b')
      if (ms > 0) await net.advance(ms)
      const next = startServer(await net.node({ name: 'b' }))
      await net.advance(1_000)
      for (const { io } of [a, next]) io.serverSideEmit('news', 'after')
      expect([await who(a), await who(next)]).toEqual([['b'], ['a']])
      expect([a.news.flat(), next.news.flat()]).toEqual([['before', 'released', 'after'], ['after']])
    },
  )

  it('a server whose node is closed still serves its own clients', async () => {
    const [a] = await pair()
    const news = heard(await all.connect(a.io), 'news')
    await net.run(a.node.close())
    a.io.emit('news')
    expect(await a.io.fetchSockets()).toHaveLength(1)
    await until('the client has it', () => news.length === 1)
  })
})

describe('failures', () => {
  it('repeated connection resets do not lose, duplicate or reorder messages', async () => {
    const connections: Socket[] = []
    const keep = (message: unknown): void => void connections.push((message as { socket: Socket }).socket)
    subscribe('net.client.socket', keep)
    try {
      const [a, b] = (await real.startAll('a', 'b')).map((node) => startServer(node)) as [TestServer, TestServer]
      await a.node.waitForServices([SERVICE], { min: 2 })
      let breaks = 0
      const toB = ({ remotePort, destroyed }: Socket) => !destroyed && b.node.rpcAddress.endsWith(`:${remotePort}`)
      b.io.on('news', (n, _padding, ack) => {
        ack(n)
        if (n % 1_000 !== 500) return
        for (const connection of connections.filter(toB)) breaks += Number(connection.resetAndDestroy().destroyed)
      })
      const padding = 'x'.repeat(500)
      const asked = numbers(4_000).map(([n]) => a.io.serverSideEmitWithAck('news', n, padding))
      expect(await Promise.all(asked)).toEqual(numbers(4_000))
      expect(b.news.map(([n]) => [n])).toEqual(numbers(4_000))
      expect(breaks).toBeGreaterThan(2)
    } finally {
      unsubscribe('net.client.socket', keep)
    }
  })

  /** Call this before the server sends its first message. */
  function setHeapLimit({ node }: TestServer, heapLimitBytes: number): void {
    Object.assign(budgetOf(node), { heapLimitBytes })
  }

  it('stalled servers share an eighth of the heap limit, and a healthy server gets everything', async () => {
    const [a, b] = await pair()
    const stalled = ['c', 'd', 'e', 'f']
    for (const name of stalled) startServer(await net.node({ name }))
    await net.settled()
    setHeapLimit(a, 128 * 1_048_576)
    await who(a)
    for (const name of stalled) net.cut('a', name)
    for (let n = 0; n < 8; n++) {
      a.io.serverSideEmit('news', n, 'x'.repeat(1_048_576))
      await net.until(() => b.news.length > n)
      if (n === 0) await net.advance(1_100)
    }
    expect(dropped(a.node, 'full')).toBe(4 * 8 - 16)
  })

  it('with a heap limit of 2 GB, 64 MiB are queued for an unreachable server, the rest is dropped and counted, and other servers get everything', async () => {
    const [a, b] = await pair()
    setHeapLimit(a, 2e9)
    const c = startServer(await net.node({ name: 'c' }))
    await net.settled()
    await who(a)
    net.cut('a', 'b')
    const mebibyte = 'x'.repeat(1_048_576)
    for (let n = 0; n < 70; n++) {
      a.io.serverSideEmit('news', n, mebibyte)
      await net.until(() => c.news.length > n)
      if (n === 0) await net.advance(1_100) // From now on, the server counts as stalled.
    }
    expect(dropped(a.node, 'full')).toBe(6)
    expect(a.faults).toMatchObject([
      { code: 'EVENT_LOST', message: expect.stringContaining("the queue for 'b' is full") },
    ])
    await expect(a.io.fetchSockets()).rejects.toThrow("the queue for 'b' is full")
    net.heal()
    await net.until(() => b.news.length === 64)
    await net.advance(100)
    expect(await who(a)).toEqual(['b', 'c'])
    expect(b.news.map(([n]) => [n])).toEqual(numbers(64))
  })

  it('messages queued for a server that dies are counted as dropped', async () => {
    const [a] = await pair()
    net.crash('b')
    for (let n = 0; n < 3; n++) a.io.serverSideEmit('news')
    await net.settled()
    expect(dropped(a.node, 'gone')).toBe(3)
  })

  it('servers exchange messages again after a partition, without duplicates', async () => {
    const [a, b] = await pair()
    a.io.serverSideEmit('news', 0)
    await who(a)
    net.partition(['b'])
    await net.advance(90_000)
    expect(await who(a)).toEqual([])
    net.heal()
    await net.settled()
    a.io.serverSideEmit('news', 1)
    expect([await who(a), await who(b)]).toEqual([['b'], ['a']])
    expect(b.news).toEqual(numbers(2))
  })

  it('10 MiB of binary data arrive; a message above the limit is counted, and the next ones arrive', async () => {
    const [a, b] = await pair()
    const large = Buffer.alloc(10 * 1_048_576, 'shoal')
    a.io.serverSideEmit('news', large)
    a.io.emit('news', 'ü'.repeat(8 * 1_048_576))
    expect(await who(a)).toEqual(['b'])
    expect(large.equals(b.news[0]?.[0] as Buffer)).toBe(true)
    expect(dropped(a.node, 'unsendable')).toBe(1)
    expect(a.faults).toMatchObject([{ code: 'EVENT_LOST', message: expect.stringContaining('the limit is 15728640') }])
  })

  it('a listener that throws causes a fault, and later messages still arrive', async () => {
    const [a, b] = await pair()
    b.io.on('bad', () => {
      throw new Error('a bug')
    })
    a.io.serverSideEmit('bad')
    expect(await who(a)).toEqual(['b'])
    expect(b.faults).toMatchObject([{ message: 'a bug' }])
  })

  it('while authorize refuses the adapter, a fault is emitted and messages are queued', async () => {
    let isAllowed = false
    const [a, b] = await pair({ authorize: ({ service }) => service !== SERVICE || isAllowed || 'ask the chat team' })
    a.io.serverSideEmit('news', 0)
    await net.advance(10_000)
    expect(b.news).toEqual([])
    expect(a.faults).toMatchObject([{ code: 'SERVICE_FAILED', message: expect.stringContaining('ask the chat team') }])
    isAllowed = true
    await net.until(() => b.news.length === 1, { timeout: 1_100 })
  })

  it('an adapter stream opened inside a handler inherits neither its deadline nor its headers, and listeners have no call context', async () => {
    const streams: unknown[] = []
    const [a, b] = await pair({ use: [({ headers }, next) => (streams.push(headers['tenant']) ? next() : undefined)] })
    const calls: unknown[] = []
    b.io.on('news', () => calls.push(currentCall()))
    await a.node.provide('orders', {
      async place() {
        a.io.serverSideEmit('news', 0)
        await net.sleep(1_000)
      },
    })
    await net.run(a.node.callCb('orders', 'place', [], { timeout: 100, headers: { tenant: 'acme' } }).catch(() => {}))
    await net.advance(13_000)
    a.io.serverSideEmit('news', 1)
    await who(a)
    expect([streams, calls]).toEqual([[undefined], [undefined, undefined]])
  })
})

describe('a peer that is not the adapter', () => {
  const order = { kind: 'serverEmit', nsp: '/', from: 1, rooms: [], except: [], flags: {} }
  const news = (n: number): string => JSON.stringify({ ...order, values: ['news', n] })

  async function carry(from: ShoalNode, [id, sent]: readonly unknown[], ...frames: unknown[]): Promise<void> {
    async function* items(): AsyncGenerator<unknown> {
      yield* frames
    }
    const stream = from.streamCb(SERVICE, 'carry', [id, sent, 0, items()], { nodes: ['b'] })
    await net.run(async () => {
      for await (const _ of stream);
    })
  }

  it('malformed frames and messages are counted and dropped', async () => {
    const [a, b] = await pair()
    const wrong = [{ kind: 'explode' }, { rooms: 7 }, { flags: null }, { values: 'x' }, { values: ['\0nx'] }]
    const texts = ['{', 'null', '7', ...wrong.map((each) => JSON.stringify({ ...order, values: [], ...each }))]
    await carry(a.node, [1, 0], null, [0, 'x', []], [0, 0, [7]], [99, 0, [...texts, news(0)]])
    expect([dropped(b.node, 'malformed'), b.news, b.faults]).toEqual([11, [[0]], []])
    await expect(carry(a.node, [1, 'x'])).rejects.toThrow('only shoal/socket.io may call')
  })

  it('malformed replies are counted and dropped', async () => {
    const a = startServer(await net.node())
    await (await net.node()).provide(SERVICE, {
      async *carry(
        _id: unknown,
        _sent: unknown,
        _received: unknown,
        frames: AsyncIterable<[number, number, string[]]>,
      ) {
        for await (const [, , [text = '']] of frames) {
          const { id } = JSON.parse(text)
          yield 'no frame'
          yield [0, 0, ['null', '{"id":999}', `{"id":${id},"answer":null}`, `{"id":${id},"done":true}`]]
        }
      },
    })
    await net.settled()
    expect(await net.run(a.io.fetchSockets())).toEqual([])
    expect(dropped(a.node, 'malformed')).toBe(2)
  })

  it('retransmitted messages are dropped, even after the receiver has forgotten the stream position', async () => {
    const [a, b] = await pair()
    await carry(a.node, [1, 0], [0, 0, [news(0), news(1)]])
    await carry(a.node, [1, 3], [0, 0, [news(0), news(1), news(2)]])
    await net.advance(61_000)
    await carry(a.node, [1, 4], [0, 0, [news(0), news(1), news(2), news(-1), news(3)]])
    expect(b.news).toEqual(numbers(4))
  })
})
