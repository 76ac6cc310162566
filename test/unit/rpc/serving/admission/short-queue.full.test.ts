/** Lasting overloads and calls with low priority, in virtual time. */
import { afterEach, describe, expect, it } from 'vitest'
import { seededRandom } from '../../../../../src/base/random.ts'
import type { CallCbOptions, ShoalNode } from '../../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../../src/testing/index.ts'
import {
  type CallResult,
  goodput,
  type OpenLoad,
  pool,
  sendLoad,
  shareOf,
} from '../../../../support/rpc/overload-scene.ts'

const LOW = { priority: 'low' } as const
let net: TestNetwork
let shop: ShoalNode
let web: ShoalNode
let batch: ShoalNode
afterEach(() => net.close())

/** By default, the service has a capacity of 10 calls a second. */
async function start({ size = 1, meanMs = 100, maxInFlight = 1_000 } = {}, handler?: () => unknown): Promise<void> {
  net = createTestNetwork({ latencyMs: 1 })
  shop = await net.node({ name: 'shop' })
  shop.on('fault', () => {})
  web = await net.node({ name: 'web' })
  batch = await net.node({ name: 'batch' })
  const random = seededRandom(1)
  const work = handler ?? pool(net, size, () => meanMs * (0.5 + random()))
  await net.run(shop.provide('shop', { work }, { maxInFlight }))
  await net.settled()
}

const run = <Result>(work: Promise<Result>): Promise<Result> => net.run(work, { timeout: 600_000 })
const send = (load: OpenLoad): Promise<CallResult[]> => run(sendLoad(net, [web], { timeout: 15_000, ...load }))

function latencyMs(results: readonly CallResult[], quantile: number): number | undefined {
  const sorted = results.flatMap(({ outcome, ms }) => (outcome === 'ok' ? ms : [])).sort((a, b) => a - b)
  return sorted[Math.floor(quantile * sorted.length)]
}

/** Each worker sends one call at a time. Resolves with the times at which calls were answered and failed. */
async function work(node: ShoalNode, count: number, forMs: number, options: () => CallCbOptions = () => LOW) {
  const from = net.now()
  const times = { answered: [] as number[], failed: [] as number[] }
  const worker = async (): Promise<void> => {
    while (net.now() - from < forMs) {
      const list = await node.callCb('shop', 'work', [], options()).then(
        () => times.answered,
        () => times.failed,
      )
      list.push(net.now() - from)
      if (list === times.failed) await net.sleep(100)
    }
  }
  await Promise.all(Array.from({ length: count }, worker))
  return times
}

describe('a lasting overload', () => {
  it.each([13, 30])('of %i calls a second for five minutes has a median latency below 1.5 s', async (perSecond) => {
    await start()
    const results = await send({ perSecond, forMs: 300_000 })
    expect(latencyMs(results, 0.5)).toBeLessThan(1_500)
    expect(goodput(results, 0, 300_000)).toBeGreaterThan(9.3)
  })

  it('uses the whole capacity of a method that is slower than a short queue', async () => {
    await start({ size: 10, meanMs: 1_000 })
    expect(goodput(await send({ perSecond: 20, forMs: 70_000, timeout: 8_000 }), 40_000, 70_000)).toBeGreaterThan(9)
  })

  it('answers users who leave long before the timeout', async () => {
    await start()
    const leaving = (): CallCbOptions => {
      const user = new AbortController()
      void net.sleep(2_000).then(() => user.abort())
      return { signal: user.signal, timeout: 6_000 }
    }
    const { answered } = await run(work(web, 60, 50_000, leaving))
    expect(answered.filter((at) => at > 30_000).length).toBeGreaterThan(170)
  })

  it('stops failing the calls of fixed workers within eight timeouts of its end', async () => {
    await start()
    const workers = work(batch, 15, 60_000, () => ({ timeout: 3_000 }))
    await send({ perSecond: 20, forMs: 12_000, timeout: 3_000 })
    expect((await run(workers)).failed.at(-1)).toBeLessThan(12_000 + 8 * 3_000)
  })

  it('leaves no capacity to calls with low priority', async () => {
    await start()
    const workers = work(batch, 20, 30_000)
    expect(goodput(await send({ perSecond: 15, forMs: 30_000, timeout: 3_000 }), 15_000, 30_000)).toBeGreaterThan(9.3)
    await run(workers)
  })

  it('does not spend the capacity on the hedges of inner calls', async () => {
    await start({}, () => shop.remote('stock', 'get', [], { idempotent: true, hedge: 150 }))
    for (const node of [web, batch]) await net.run(node.provide('stock', { get: pool(net, 1, () => 100) }))
    await net.settled()
    expect(goodput(await send({ perSecond: 40, forMs: 15_000, timeout: 2_000 }), 8_000, 15_000)).toBeGreaterThan(16)
  })
})

describe('100 workers with low priority', () => {
  it.each([
    { isSameCaller: false, maxInFlight: 1_000 },
    { isSameCaller: true, maxInFlight: 1_000 },
    { isSameCaller: false, maxInFlight: 2 },
    { isSameCaller: true, maxInFlight: 2 },
  ])('use the spare capacity and keep other calls quick: %o', async ({ isSameCaller, maxInFlight }) => {
    await start({ size: 2, maxInFlight })
    const workers = work(isSameCaller ? web : batch, 100, 50_000, () => ({ priority: 'low', timeout: 60_000 }))
    // Load shedding learns from finished calls, so it admits the first call of every worker.
    await net.advance(6_000)
    const results = await send({ perSecond: 12, forMs: 44_000 })
    const { answered, failed } = await run(workers)
    expect(shareOf(results, /ok/)).toBe(1)
    expect(latencyMs(results, 0.99)).toBeLessThan(1_500)
    expect(answered.filter((at) => at > 6_000 && at < 50_000).length).toBeGreaterThan(150)
    expect(failed).toEqual([])
  })

  it('are held back if a handler runs them, and do not shorten the queue for a burst of other calls', async () => {
    let started = 0
    await start({}, () => {
      started++
      return query()
    })
    const query = pool(net, 2, () => 100)
    await net.run(batch.provide('jobs', { run: () => work(batch, 100, 30_000, () => ({ timeout: 8_000 })) }))
    const job = batch.remote('jobs', 'run', [], { priority: 'low', timeout: 60_000 })
    await net.advance(20_000)
    started = 0
    const burst = sendLoad(net, [web], { perSecond: 1_000, forMs: 50, timeout: 8_000 })
    await net.advance(100)
    expect(started).toBeGreaterThanOrEqual((await run(burst)).length)
    expect(latencyMs(await burst, 0)).toBeLessThan(1_000)
    expect(shareOf(await burst, /ok/)).toBe(1)
    await run(job)
  })

  it('leave an eighth of maxInFlight free', async () => {
    await start({ maxInFlight: 8 }, () => net.sleep(1_000))
    const workers = work(web, 100, 1)
    await net.advance(100)
    expect(latencyMs(await send({ perSecond: 0.01, forMs: 1 }), 0)).toBeLessThan(1_050)
    await run(workers)
  })
})

it('gives a free slot to a normal call before queued one-way calls with low priority, and runs them all', async () => {
  let runs = 0
  await start({ maxInFlight: 1 }, () => net.sleep(100).then(() => runs++))
  for (let count = 0; count < 50; count++) void batch.remote('shop', 'work', [], { ...LOW, oneWay: true })
  await net.advance(100)
  expect(latencyMs(await send({ perSecond: 0.01, forMs: 1 }), 0)).toBeLessThan(400)
  await net.advance(6_000)
  expect(runs).toBe(51)
})
