/** The longer load shedding scenarios, in virtual time. `load-shedding.test.ts` has the small cases. */
import { afterEach, describe, expect, it } from 'vitest'
import { seededRandom } from '../../../../../src/base/random.ts'
import type { ShoalNode } from '../../../../../src/index.ts'
import { goodput, pool, sendLoad, shareOf } from '../../../../support/rpc/overload-scene.ts'
import { callers, net, provide, run, send, shedCount, shop, smallPool, start, web } from './load-shedding-scene.ts'

afterEach(() => net.close())

describe('a service whose handlers wait for a pool with a capacity of 40 calls a second', () => {
  it.each([
    { load: 1.3, callerCount: 2, obeysSignal: false },
    { load: 10, callerCount: 2, obeysSignal: false },
    { load: 3, callerCount: 12, obeysSignal: false },
  ])('answers at capacity, refuses the rest as not executed, and recovers: %o', async (given) => {
    await start(given.callerCount)
    await provide({ work: smallPool(given.obeysSignal) })
    const forMs = given.load < 2 ? 10_000 : 5_000
    const during = await send({ perSecond: 40 * given.load, forMs })
    expect(goodput(during, 3_000, forMs)).toBeGreaterThanOrEqual(36)
    expect(shareOf(during, /^(ok|OVERLOADED no)$/)).toBeGreaterThan(0.93)
    expect(shareOf(await send({ perSecond: 20, forMs: 2_000 }), /ok/)).toBe(1)
  })

  it('refuses calls as not executed with a long timeout too', async () => {
    await start(1)
    await provide({ work: smallPool() })
    const results = await run(sendLoad(net, callers, { perSecond: 52, forMs: 120_000, timeout: 15_000 }))
    expect(goodput(results, 60_000, 120_000)).toBeGreaterThan(38)
    expect(shareOf(results, /maybe/)).toBeLessThan(0.02)
  })

  it('stops shedding after a burst although a fixed set of workers keeps a standing queue', async () => {
    await start(5)
    await provide({ work: smallPool() })
    const from = net.now()
    const failedAt: number[] = []
    const call = (caller: ShoalNode): Promise<unknown> =>
      caller.callCb('shop', 'work', [], { timeout: 5_000 }).catch(() => {
        failedAt.push(net.now() - from)
        return net.sleep(1_000)
      })
    const work = async (_: unknown, index: number): Promise<void> => {
      await net.sleep(20 * index)
      while (net.now() < from + 50_000) await call(callers[index % callers.length] as ShoalNode)
    }
    const burst = net.sleep(10_000).then(() => Promise.all(Array.from({ length: 250 }, () => call(web))))
    await run(Promise.all([burst, ...Array.from({ length: 80 }, work)]))
    expect(shedCount()).toBeGreaterThan(0)
    expect(failedAt.filter((at) => at > 30_000)).toEqual([])
  })

  it('spends its capacity on whole requests if each request fans out into ten calls', async () => {
    await start(1)
    const items = await net.node({ name: 'items' })
    await run(items.provide('items', { get: smallPool(true) }))
    await provide({ work: () => Promise.all(Array.from({ length: 10 }, () => shop.callCb('items', 'get', []))) })
    const results = await send({ perSecond: 8, forMs: 30_000, timeout: 2_000 }, [web])
    expect(goodput(results, 10_000, 30_000)).toBeGreaterThan(2.8)
  })

  it('still answers another method at once, and most calls of a quiet caller', async () => {
    await start()
    await provide({ work: smallPool(), get: () => net.sleep(1) })
    const load = { forMs: 5_000, timeout: 1_500 }
    const [, gets, quiet] = await run(
      Promise.all([
        sendLoad(net, [web], { ...load, perSecond: 200 }),
        sendLoad(net, [web], { ...load, perSecond: 20, method: 'get' }),
        sendLoad(net, callers.slice(1), { ...load, perSecond: 5 }),
      ]),
    )
    expect(Math.max(...gets.map(({ ms }) => ms))).toBeLessThan(20)
    expect(
      shareOf(
        quiet.filter(({ startedAt }) => startedAt > 2_000),
        /ok/,
      ),
    ).toBeGreaterThan(0.9)
  })

  it('keeps answering from its cache if half of its calls do not need the pool', async () => {
    await start()
    const [query, random] = [smallPool(), seededRandom(1)]
    await provide({ work: () => (random() < 0.5 ? net.sleep(1) : query()) })
    const results = await send({ perSecond: 240, forMs: 5_000 })
    expect(goodput(results, 3_000, 5_000)).toBeGreaterThan(100)
  })

  it('is protected although a fifth of its calls are answered from a cache', async () => {
    await start()
    const [query, random] = [smallPool(), seededRandom(1)]
    await provide({ work: () => (random() < 0.2 ? net.sleep(1) : query()) })
    const results = await send({ perSecond: 100, forMs: 10_000 })
    expect(goodput(results, 5_000, 10_000)).toBeGreaterThan(40)
    expect(shareOf(results, /maybe/)).toBeLessThan(0.1)
  })
})

it('does not shed the inner calls of a cycle during a burst that fits into the timeout', async () => {
  await start(2)
  const [query, relay] = [pool(net, 3, () => 15), callers[1] as ShoalNode]
  await run(relay.provide('relay', { get: () => relay.callCb('shop', 'work', [true]) }))
  await provide({ work: (isInner?: boolean) => query().then(() => isInner ?? shop.callCb('relay', 'get', [])) })
  await send({ perSecond: 30, forMs: 2_000, timeout: 1_000 }, [web])
  const results = await send({ perSecond: 400, forMs: 280, timeout: 1_000 }, [web])
  expect(shareOf(results, /REMOTE/)).toBe(0)
  expect(shareOf(results, /ok/)).toBeGreaterThan(0.9)
})

it('protects a service whose calls all come from a handler that does not shed', async () => {
  await start(1, { loadShedding: false })
  const items = await net.node({ name: 'items' })
  await run(items.provide('items', { get: smallPool() }))
  await provide({ work: () => shop.callCb('items', 'get', []) })
  expect(goodput(await send({ perSecond: 120, forMs: 7_000 }), 4_000, 7_000)).toBeGreaterThan(36)
})

describe('a dependency that slows down', () => {
  it('is kept busy at its new capacity if it has a pool', async () => {
    await start()
    const slowAt = net.now() + 2_000
    await provide({ work: pool(net, 30, () => (net.now() < slowAt ? 20 : 300)) })
    expect(goodput(await send({ perSecond: 150, forMs: 12_000 }), 9_000, 12_000)).toBeGreaterThan(90)
  })

  it.each([1_000, 1_200])('fails no call for long if it slowed gradually to %i ms and has no queue', async (toMs) => {
    await start()
    const [from, random] = [net.now(), seededRandom(toMs)]
    await provide({ work: () => net.sleep(Math.min(toMs, 20 + (net.now() - from) / 8) * (0.8 + 0.4 * random())) })
    const results = await send({ perSecond: 50, forMs: 25_000 })
    expect(shareOf(results, /ok/)).toBeGreaterThan(0.99)
  })

  it('fails no call while a cold cache warms up, if the backlog clears within the timeout', async () => {
    await start()
    let served = 0
    await provide({ work: pool(net, 20, () => 20 + 400 * Math.exp(-served++ / 150)) })
    const results = await send({ perSecond: 200, forMs: 5_000, timeout: 2_000 })
    expect(shareOf(results, /ok/)).toBe(1)
  })

  it.each([11, 12, 13, 14, 15])('fails no call while a dependency warms up over time (seed %i)', async (seed) => {
    await start()
    const [from, random] = [net.now(), seededRandom(seed)]
    await provide({ work: pool(net, 10, () => (20 + 600 * Math.exp((from - net.now()) / 1_500)) * (0.5 + random())) })
    const results = await send({ perSecond: 87 + seed, forMs: 5_000, timeout: 2_000 })
    expect(shareOf(results, /ok/)).toBe(1)
  })
})

it('does not shed the calls for other keys because the calls for one key queue behind a lock', async () => {
  await start()
  const [lock, random] = [pool(net, 1, () => 100), seededRandom(1)]
  await provide({ work: () => (random() < 0.2 ? lock() : net.sleep(5)) })
  const results = await send({ perSecond: 100, forMs: 10_000 })
  expect(shareOf(results, /OVERLOADED/)).toBe(0)
})

describe('a healthy service is never throttled', () => {
  const random = seededRandom(7)
  const exponential = (meanMs: number): number => -Math.log(1 - random()) * meanMs

  it.each<[string, () => number]>([
    ['reports that take 15 to 25 s', () => 15_000 + random() * 10_000],
    ['long polls that rarely get an event', () => Math.min(28_000, exponential(60_000))],
    ['long polls of which some return at once', () => (random() < 0.3 ? 1 : 25_000)],
    ['long polls that all end together', () => 25_000 - (net.now() % 25_000)],
    ['long polls that end by their timeout', () => (random() < 0.1 ? 500 : 30_001)],
    ['calls that suddenly take 25 s instead of 200 ms', () => (net.now() < 10_000 ? 200 : 25_000)],
  ])('with a timeout of 30 s: %s', async (_what, latencyMs) => {
    await start(1)
    await provide({ work: () => net.sleep(latencyMs()) })
    const results = await send({ perSecond: 10, forMs: 60_000, timeout: 30_000 })
    expect(shareOf(results, /OVERLOADED/)).toBe(0)
    expect(shedCount()).toBe(0)
  })

  it('by a burst of 10,000 quick calls after a light load', async () => {
    await start(1)
    await provide({ work: () => net.sleep(1 + exponential(20)) })
    await send({ perSecond: 400, forMs: 500 })
    await run(Promise.all(Array.from({ length: 10_000 }, () => web.callCb('shop', 'work', [], { timeout: 1_500 }))))
    expect(shedCount()).toBe(0)
  })

  it.each([0, 2_000])('by workers that queue for jobs with long polls, and start %i ms apart', async (apartMs) => {
    await start(1)
    const pollers = new Set<() => void>()
    const poll = (): Promise<void> =>
      new Promise((resolve) => {
        pollers.add(resolve)
        void net.sleep(25_000).then(() => pollers.delete(resolve) && resolve(), resolve)
      })
    await provide({ poll })
    const until = net.now() + 120_000
    const work = async (_: unknown, index: number): Promise<void> => {
      await net.sleep(index * apartMs)
      while (net.now() < until) await web.callCb('shop', 'poll', [])
    }
    const addJobs = async (): Promise<void> => {
      for (; net.now() < until; await net.sleep(1_000)) {
        const [first] = pollers
        if (first !== undefined && pollers.delete(first)) first()
      }
    }
    await run(Promise.all([addJobs(), ...Array.from({ length: 40 }, work)]))
    expect(shedCount()).toBe(0)
  })
})
