/** Failover from a node that stops responding without closing its connections, in virtual time. */
import { afterEach, describe, expect, it, vi } from 'vitest'
import { type CallOptions, detached, type ShoalNode } from '../../../src/index.ts'
import { Peer } from '../../../src/rpc/channel/caller/peer.ts'
import { Channel } from '../../../src/rpc/channel/channel.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { MemoryFlow } from '../../../src/testing/memory-flow.ts'
import { cases, IS_FULL_SUITE, itInFullSuite } from '../../support/suite-size.ts'

interface Result {
  readonly startedAt: number
  readonly ms: number
  readonly isOk: boolean
}

let net: TestNetwork
let web: ShoalNode
/** The nodes on which each call has run, by call ID. */
let runs: Map<number, string[]>
let lastId = 0
/** What the handler does on the given node. */
let work: (node: string, id: number) => Promise<void>

afterEach(async () => {
  vi.restoreAllMocks()
  await net.close()
})

async function start(instances = 3, seed = 1, latencyMs = 1): Promise<void> {
  net = createTestNetwork({ seed, latencyMs })
  runs = new Map()
  work = () => net.sleep(5)
  web = await net.node({ name: 'web' })
  for (const name of [...'abcdef'].slice(0, instances)) {
    const node = await net.node({ name })
    const get = async (id: number): Promise<string> => {
      runs.set(id, [...(runs.get(id) ?? []), name])
      await work(name, id)
      return name
    }
    await net.run(node.provide('app', { get }))
  }
  await net.settled()
}

async function call(options: CallOptions = { idempotent: true }, value = ''): Promise<Result> {
  const startedAt = net.now()
  const isOk = await web.callCb('app', 'get', [++lastId, value], options).then(
    () => true,
    () => false,
  )
  return { startedAt, ms: net.now() - startedAt, isOk }
}

/** Starts calls at a steady rate, and waits for all of them. */
async function load(perSecond: number, ms: number, options?: CallOptions): Promise<Result[]> {
  const calls: Promise<Result>[] = []
  for (let i = 0; i < (perSecond * ms) / 1_000; i++) {
    calls.push(call(options))
    await net.advance(1_000 / perSecond)
  }
  return net.run(Promise.all(calls))
}

const slowestOf = (results: readonly Result[]): number => Math.max(...results.map(({ ms }) => ms))
const failuresOf = (results: readonly Result[]): Result[] => results.filter(({ isOk }) => !isOk)
const duplicates = (): number => [...runs.values()].filter((nodes) => nodes.length > 1).length

/** Like a router that loses its state: the connections that carry the calls of `use` drop everything from then on. */
async function forgetConnectionsOf(use: () => Promise<unknown>): Promise<void> {
  const { send } = MemoryFlow.prototype
  const spy = vi.spyOn(MemoryFlow.prototype, 'send')
  await use()
  const forgotten = new Set(spy.mock.contexts)
  spy.mockImplementation(function (this: MemoryFlow, segment) {
    if (!forgotten.has(this)) send.call(this, segment)
  })
}

/** Blocks the event loop of a node. The sleep is detached, because a handler's own sleep would be frozen too. */
async function block(node: string, ms: number): Promise<void> {
  const over = detached(() => net.sleep(ms))
  net.freeze(node)
  await over
  net.thaw(node)
}

const FAULTS: Readonly<Record<string, () => void>> = {
  'a freeze': () => net.freeze('a'),
  'a lost host': () => net.partition(['a']),
  'lost replies': () => net.cut('a', 'web'),
  'one lost link': () => {
    net.cut('a', 'web')
    net.cut('web', 'a')
  },
}

const RATES = cases([5], [100])

describe.each(IS_FULL_SUITE ? Object.entries(FAULTS) : Object.entries(FAULTS).slice(0, 1))('after %s', (_, fault) => {
  it.each(RATES)('no idempotent call takes over 1 s, at %i calls a second', async (perSecond) => {
    await start(3, perSecond)
    await load(perSecond, 3_000)
    fault()
    const results = await load(perSecond, 14_000)
    expect(failuresOf(results)).toEqual([])
    expect(slowestOf(results)).toBeLessThanOrEqual(1_000)
    const delayed = results.filter(({ ms }) => ms > 100)
    expect((delayed.at(-1)?.startedAt ?? Number.NaN) - (delayed[0]?.startedAt ?? 0)).toBeLessThan(1_000)
  })

  it.each(RATES)('other calls are lost for at most 1 s and never repeated, at %i calls a second', async (perSecond) => {
    await start(3, perSecond)
    await load(perSecond, 3_000, {})
    fault()
    const lost = failuresOf(await load(perSecond, 14_000, {}))
    expect((lost.at(-1)?.startedAt ?? Number.NaN) - (lost[0]?.startedAt ?? 0)).toBeLessThanOrEqual(1_000)
    expect(duplicates()).toBe(0)
  })

  it('calls that wait for a connection go to another instance within 1 s', async () => {
    await start()
    await load(20, 2_000, {})
    await net.advance(70_000)
    fault()
    const results = await load(20, 3_000, {})
    expect(failuresOf(results)).toEqual([])
    expect(slowestOf(results)).toBeGreaterThan(100)
    expect(slowestOf(results)).toBeLessThanOrEqual(1_000)
  })
})

describe('an unreachable node', () => {
  itInFullSuite('gets calls again after it answers, and no call is used to find that out', async () => {
    await start()
    await load(20, 2_000)
    FAULTS['one lost link']?.()
    await load(20, 2_000)
    expect(slowestOf(await load(20, 25_000))).toBeLessThan(100)
    net.heal()
    await load(20, 8_000)
    runs.clear()
    await load(20, 5_000)
    expect([...runs.values()].flat()).toContain('a')
  })

  it.each([{ key: 'k' }, { nodes: ['a', 'b'] }])('keeps a call with %o for seconds', async (options) => {
    await start()
    await load(20, 2_000)
    await net.run(call(options))
    net.freeze(runs.get(lastId)?.[0] ?? '')
    const tied = call({ ...options, idempotent: true })
    expect(slowestOf(await load(20, 2_000))).toBeLessThanOrEqual(1_000)
    expect((await net.run(tied)).ms).toBeGreaterThan(7_000)
  })

  it('keeps an idempotent stream for seconds', async () => {
    await start(0)
    for (const name of ['a', 'b']) {
      async function* follow() {
        yield name
      }
      await net.run((await net.node({ name })).provide('feed', { follow }))
    }
    await net.settled()
    const firstItemMs = async (): Promise<number> => {
      const startedAt = net.now()
      for await (const _ of web.streamCb('feed', 'follow', [], { idempotent: true, timeout: 8_000 }));
      return net.now() - startedAt
    }
    for (let i = 0; i < 10; i++) await net.run(firstItemMs())
    net.freeze('a')
    expect(Math.max(...(await net.run(Promise.all([firstItemMs(), firstItemMs()]))))).toBeGreaterThan(2_000)
  })

  itInFullSuite('gets duplicates only within the retry budget, and the other calls fail over later', async () => {
    await start(2)
    await load(100, 2_000)
    net.freeze('a')
    const results = await net.run(Promise.all(Array.from({ length: 600 }, () => call())))
    expect(failuresOf(results)).toEqual([])
    expect(results.filter(({ ms }) => ms > 300 && ms < 1_000).length).toBeGreaterThanOrEqual(100)
    expect(results.filter(({ ms }) => ms > 300 && ms < 1_000).length).toBeLessThanOrEqual(110)
    expect(slowestOf(results)).toBeGreaterThan(7_000)
  })
})

describe('when five of six hosts are lost', () => {
  it.each(
    cases<{ options: CallOptions; withinMs: number }>(
      [{ options: {}, withinMs: 4_000 }],
      [
        { options: { nodes: [...'abcdef'] }, withinMs: 15_000 },
        { options: { key: 'k' }, withinMs: 15_000 },
      ],
    ),
  )('every idempotent call with $options reaches the last one within $withinMs ms', async ({ options, withinMs }) => {
    await start(6)
    for (const name of ['db', 'cache', 'queue', 'search']) await net.node({ name })
    await load(50, 2_000)
    const [owner] = await net.run(call({ ...options }).then(() => runs.get(lastId) ?? []))
    const survivor = owner === 'f' ? 'a' : 'f'
    net.partition([...'abcdef'].filter((name) => name !== survivor))
    const results = await load(50, 3_000, { ...options, idempotent: true, timeout: 15_000 })
    expect(failuresOf(results)).toEqual([])
    expect(slowestOf(results)).toBeGreaterThan(400)
    expect(slowestOf(results)).toBeLessThanOrEqual(withinMs)
  })
})

describe('a call that fails over from a frozen process', () => {
  // The call fails over after half of its timeout, which is just before the lost host is declared dead.
  it.each([10, 400_000])('passes a lost host and reaches a third instance, with %i bytes', async (bytes) => {
    await start()
    await load(20, 2_000)
    net.freeze('a')
    const result = call({ nodes: [...'abc'], idempotent: true, timeout: 8_000 }, 'x'.repeat(bytes))
    await net.advance(1_250)
    net.partition(['b'])
    expect((await net.run(result)).isOk).toBe(true)
    expect(runs.get(lastId)).toEqual(['c'])
  })
})

describe('the last responsive instance', () => {
  /** Makes one call that blocks its instance for 3 s, amid 100 calls a second that take `usualMs`. */
  async function blockAmidLoad(usualMs: number): Promise<{ ranOn: string[] | undefined; late: Result[] }> {
    const heavyId = lastId + 150
    work = (node, id) => (id === heavyId ? block(node, 3_000) : net.sleep(usualMs))
    const results = await load(100, 3_000)
    expect(failuresOf(results)).toEqual([])
    return { ranOn: runs.get(heavyId), late: results.slice(150).filter(({ ms }) => ms > 1_000) }
  }

  // With the slower method, the blocking call is not the oldest in flight, and the next call could be the cause too.
  it.each([
    [5, 0],
    [80, 1],
  ])('does not get a blocking call among %i ms calls, and %i later calls take over 1 s', async (usualMs, lateCount) => {
    await start(2)
    const { ranOn, late } = await blockAmidLoad(usualMs)
    expect(ranOn).toHaveLength(1)
    expect(late).toHaveLength(lateCount)
  })

  it('does not get a blocking call if a third instance is frozen', async () => {
    await start(3)
    net.freeze('c')
    await load(20, 3_000)
    expect((await blockAmidLoad(5)).ranOn).toHaveLength(1)
  })

  it('gets every call of a lost host within 1 s', async () => {
    await start(2)
    await load(20, 2_000)
    net.partition(['a'])
    const results = await load(20, 2_000)
    expect(failuresOf(results)).toEqual([])
    expect(slowestOf(results)).toBeGreaterThan(100)
    expect(slowestOf(results)).toBeLessThanOrEqual(1_000)
  })

  it('gets the oldest call of a process that stays frozen after half of the timeout', async () => {
    await start(2)
    await load(20, 2_000)
    net.freeze('a')
    const results = await load(20, 2_000, { idempotent: true, timeout: 8_000 })
    expect(failuresOf(results)).toEqual([])
    expect(results.filter(({ ms }) => ms > 1_000).map(({ ms }) => Math.round(ms / 1_000))).toEqual([4])
  })

  it('gets every hedged call of a frozen process after the hedge delay', async () => {
    await start(2)
    await load(20, 2_000)
    net.freeze('a')
    const results = await load(20, 2_000, { idempotent: true, timeout: 8_000, hedge: 200 })
    expect(failuresOf(results)).toEqual([])
    expect(slowestOf(results)).toBeGreaterThan(200)
    expect(slowestOf(results)).toBeLessThan(300)
  })
})

describe('behind a router that has forgotten the connections', () => {
  it('idempotent calls to a lone instance take at most 1 s', async () => {
    await start(1)
    await forgetConnectionsOf(() => load(20, 2_000))
    const results = await load(20, 4_000)
    expect(failuresOf(results)).toEqual([])
    expect(slowestOf(results)).toBeGreaterThan(100)
    expect(slowestOf(results)).toBeLessThanOrEqual(1_000)
  })

  it('other calls to a lone instance are lost for at most 1 s', async () => {
    await start(1)
    await forgetConnectionsOf(() => load(20, 2_000, {}))
    const lost = failuresOf(await load(20, 4_000, {}))
    expect((lost.at(-1)?.startedAt ?? Number.NaN) - (lost[0]?.startedAt ?? 0)).toBeLessThanOrEqual(1_000)
  })

  it('a call with a key still leaves the old connection after about 3 s', async () => {
    await start(1)
    await forgetConnectionsOf(() => load(20, 2_000))
    const [keyed] = await net.run(Promise.all([call({ key: 'k', idempotent: true }), call()]))
    expect(keyed.isOk).toBe(true)
    expect(keyed.ms).toBeGreaterThan(2_900)
    expect(keyed.ms).toBeLessThan(4_000)
  })

  it('a call that has tried two forgotten connections succeeds on a new one', async () => {
    await start()
    await forgetConnectionsOf(() => load(20, 2_000))
    const { isOk, ms } = await net.run(call())
    expect(isOk).toBe(true)
    expect(ms).toBeLessThan(2_000)
  })
})

describe('early failover does no harm', () => {
  it.each([5, 700])('a method that always takes %i ms causes no ping and no duplicate', async (ms) => {
    await start()
    work = () => net.sleep(ms)
    const ping = vi.spyOn(Channel.prototype, 'ping')
    await load(2, 20_000)
    expect(ping).not.toHaveBeenCalled()
    expect(duplicates()).toBe(0)
  })

  it('one slow call on a healthy node causes one extra ping and no duplicate', async () => {
    await start()
    await load(20, 2_000)
    work = () => net.sleep(1_200)
    const ping = vi.spyOn(Channel.prototype, 'ping')
    await net.run(call())
    expect(ping).toHaveBeenCalledTimes(1)
    expect(duplicates()).toBe(0)
  })

  it('a handler that always blocks the event loop for seconds runs once for each call', async () => {
    await start()
    work = (node) => block(node, 2_500)
    const results = await load(0.25, 60_000)
    expect(Math.min(...results.map(({ ms }) => ms))).toBeGreaterThanOrEqual(2_500)
    expect(duplicates()).toBe(0)
  })

  itInFullSuite('nodes that other work keeps blocking soon cause no more duplicates', async () => {
    await start()
    await load(20, 2_000)
    const blockEach = async (): Promise<void> => {
      for (const node of ['a', 'b', 'c']) {
        void block(node, 1_500)
        await load(20, 2_000)
      }
    }
    for (let round = 0; round < 3; round++) await blockEach()
    const sent = (): number => web.inspect().rpc.peers.peers.reduce((sum, { calls }) => sum + calls, 0)
    const [sentBefore, idBefore] = [sent(), lastId]
    for (let round = 0; round < 3; round++) await blockEach()
    expect(sent() - sentBefore).toBe(lastId - idBefore)
  })

  it('a request that blocks every instance goes to two of them', async () => {
    await start()
    await load(20, 2_000)
    work = (node) => block(node, 12_000)
    await net.run(call())
    await net.advance(13_000)
    expect(runs.get(lastId)).toHaveLength(2)
  })

  it.each([0, 1])(
    'a blocking call on a retired connection reaches two instances, after %i new calls',
    async (count) => {
      await start()
      const ready = vi.spyOn(Peer.prototype, 'connectionReady')
      await load(20, 2_000)
      const heavyId = lastId + 1
      work = (node, id) => (id === heavyId ? net.sleep(1_500).then(() => block(node, 120_000)) : net.sleep(5))
      const result = call({ nodes: [...'abc'], idempotent: true, timeout: 60_000 })
      await net.advance(100)
      // A new key or certificate retires the connections. The next call opens a connection, which then stays idle.
      for (const peer of ready.mock.contexts as Peer[]) peer.renew()
      await load(20, count * 50, { nodes: ['a'] })
      await net.run(result)
      expect(runs.get(heavyId)).toEqual(['a', 'b'])
    },
  )

  it.each([
    { options: { nodes: [...'abcde'], timeout: 10_000 }, latencyMs: 100 },
    { options: { key: 'k', timeout: 6_000 }, latencyMs: 80 },
  ])(
    'a blocking call with $options goes to two instances that are $latencyMs ms away',
    async ({ options, latencyMs }) => {
      await start(5, 1, latencyMs)
      await load(20, 2_000)
      work = (node) => block(node, 12_000)
      await net.run(call({ ...options, idempotent: true }))
      await net.advance(13_000)
      expect(runs.get(lastId)).toHaveLength(2)
    },
  )

  itInFullSuite('a pause of the caller causes no duplicate', async () => {
    await start()
    await load(20, 2_000)
    work = () => net.sleep(400)
    for (let startMs = 0; startMs < 400; startMs += 25) {
      const result = call()
      await net.advance(startMs)
      net.freeze(web)
      await net.advance(900)
      net.thaw(web)
      expect((await net.run(result)).isOk).toBe(true)
      work = () => net.sleep(5)
      await load(50, 1_000)
      work = () => net.sleep(400)
    }
    expect(duplicates()).toBe(0)
  })

  it('a large value on a slow link is sent once', async () => {
    await start()
    await load(20, 2_000)
    // The test network has no bandwidth limit, so the value and the ping behind it are delayed instead.
    net.setLatency(700)
    expect((await net.run(call({ idempotent: true }, 'x'.repeat(200_000)))).isOk).toBe(true)
    await net.advance(2_000)
    expect(duplicates()).toBe(0)
  })

  it('a link whose latency rises to 800 ms causes no lasting duplicates', async () => {
    await start()
    await load(20, 2_000)
    net.setLatency(400)
    await load(1, 20_000)
    runs.clear()
    expect(failuresOf(await load(1, 20_000))).toEqual([])
    expect(duplicates()).toBe(0)
  })
})
