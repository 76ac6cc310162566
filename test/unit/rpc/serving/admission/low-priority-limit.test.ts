/** Low-priority batches that start at once, in virtual time. `npm run sim -- shedding --batches` runs many more. */
import { describe, expect, it, onTestFinished } from 'vitest'
import { createTestNetwork, type TestNetworkOptions } from '../../../../../src/testing/index.ts'
import type { Batch, BatchWorkload } from '../../../../sim/workloads/workload-batch-plan.ts'
import { countFailed } from '../../../../sim/workloads/workload-batch-report.ts'
import { runBatchWorkload } from '../../../../sim/workloads/workload-batch-run.ts'

/** By default, normal calls use half of a pool, and the batch needs the other half for 8 s. */
function run(batch: Partial<Batch>, workload: Partial<BatchWorkload> = {}) {
  const job = { method: 'job', usesPool: true, latencyMs: 100, calls: 160, atMs: 1_000, spreadMs: 0 }
  return runBatchWorkload({
    seed: 1,
    traffic: 'steady',
    checkEveryMs: 1_000,
    extra: 'none',
    instances: 1,
    slots: 4,
    latencyMs: 100,
    distribution: 'narrow',
    utilization: 0.5,
    timeoutMs: 2_000,
    batches: [{ ...job, timeoutMs: 60_000, callers: 1, route: 'direct', ...batch }],
    ...workload,
  })
}

describe('a low-priority batch that starts at once', () => {
  it.each<Partial<Batch>>([{ method: 'query' }, { callers: 'client' }, { callers: 3, route: 'cycle' }])(
    'uses the spare capacity of a pool, and fails no normal call: %o',
    async (batch) => {
      const { normal, low, slowdown } = await run(batch)
      expect([countFailed(normal), countFailed(low)]).toEqual([0, 0])
      expect(slowdown).toBeLessThan(1.5)
    },
  )

  it('is served in full if its slow calls share nothing with the normal calls and their long polls', async () => {
    const { low } = await run({ usesPool: false, latencyMs: 5_000, timeoutMs: 10_000 }, { extra: 'long polls' })
    expect(countFailed(low)).toBe(0)
  })

  it.each(['none', 'health check'] as const)('is not held back if the normal traffic is: %s', async (traffic) => {
    const batch = { usesPool: false, latencyMs: 1_000, timeoutMs: 1_200, atMs: 3_000 }
    expect(countFailed((await run(batch, { traffic, utilization: 0 })).low)).toBe(0)
  })
})

describe('a low-priority batch that shares nothing with the normal calls', () => {
  async function start(options: TestNetworkOptions = {}) {
    const net = createTestNetwork({ seed: 1, ...options })
    onTestFinished(() => net.close())
    const server = await net.node()
    await net.run(server.provide('shop', { work: (ms: number) => (ms > 0 ? net.sleep(ms) : undefined) }))
    const caller = await net.node()
    await net.settled()
    const callNormally = async (ms: number, pausesMs: readonly number[]): Promise<void> => {
      for (const pauseMs of pausesMs) await Promise.all([caller.remote('shop', 'work', [ms]), net.sleep(pauseMs)])
    }
    const countFailures = async (length: number, ms: number, timeout: number): Promise<number> => {
      const calls = Array.from({ length }, () => caller.remote('shop', 'work', [ms], { priority: 'low', timeout }))
      return (await Promise.allSettled(calls)).filter(({ status }) => status === 'rejected').length
    }
    return { net, callNormally, countFailures }
  }

  it('is not held back by the normal calls of its own setup', async () => {
    const { net, callNormally, countFailures } = await start()
    await net.run(callNormally(10, [0, 0, 0]))
    expect(await net.run(countFailures(20, 1_000, 1_200))).toBe(0)
  })

  it('is not held back by two health checks that arrive together', async () => {
    const { net, callNormally, countFailures } = await start()
    await net.run(callNormally(0, [30, 970, 30, 970, 30, 970]))
    expect(await net.run(countFailures(20, 1_000, 1_200))).toBe(0)
  })

  it('keeps its speed if its calls are much quicker than the round trip', async () => {
    const { net, callNormally, countFailures } = await start({ latencyMs: 40, jitterMs: 10 })
    await net.run(callNormally(20, [500, 500]))
    expect(await net.run(countFailures(1_500, 5, 4_000))).toBe(0)
  })
})

describe('a low-priority batch beside a web page whose normal calls run in parallel', () => {
  /** Starts a service without any shared resource, and lets the page call it for 5 s before the batch begins. */
  async function start(durationsMs: readonly number[], pauseMs: number) {
    const net = createTestNetwork({ seed: 1 })
    const state = { isPageOpen: true, extraLatencyMs: 0, running: 0 }
    onTestFinished(() => {
      state.isPageOpen = false
      return net.close()
    })
    const [server, caller] = [await net.node(), await net.node()]
    const show = (ms: number) => net.sleep(ms + state.extraLatencyMs)
    const resize = async (ms: number): Promise<void> => {
      state.running++
      await net.sleep(ms)
      state.running--
    }
    await net.run(server.provide('photos', { show, resize }))
    await net.settled()
    const reloadPage = async (): Promise<void> => {
      while (state.isPageOpen) {
        await Promise.all(durationsMs.map((ms) => caller.remote('photos', 'show', [ms])))
        await net.sleep(pauseMs)
      }
    }
    reloadPage().catch(() => {}) // The last calls fail when the network closes.
    await net.advance(5_000)
    const startBatch = (length: number, ms: number, timeout: number) => {
      const options = { priority: 'low', timeout } as const
      return Promise.allSettled(Array.from({ length }, () => caller.remote('photos', 'resize', [ms], options)))
    }
    return { net, state, startBatch }
  }

  it.each([
    { traffic: 'three calls without a pause', durationsMs: [30, 30, 30], pauseMs: 0 },
    { traffic: 'bursts of six slow calls', durationsMs: [400, 500, 600, 700, 800, 900], pauseMs: 300 },
  ])('is served in full if the page is not delayed: $traffic', async ({ durationsMs, pauseMs }) => {
    const { net, startBatch } = await start(durationsMs, pauseMs)
    const results = await net.run(startBatch(250, 1_000, 10_000))
    expect(results.filter(({ status }) => status === 'rejected').length).toBe(0)
  })

  it('is held back while the page is delayed, and speeds up again afterwards', async () => {
    const { net, state, startBatch } = await start([30, 30, 30], 0)
    void startBatch(400, 1_000, 60_000)
    await net.advance(2_500)
    expect(state.running).toBeGreaterThan(10)
    state.extraLatencyMs = 300
    await net.advance(11_000)
    expect(state.running).toBeLessThanOrEqual(2)
    state.extraLatencyMs = 0
    await net.advance(6_000)
    expect(state.running).toBeGreaterThan(10)
  })

  it('speeds up again if holding it back does not end the delay of the page', async () => {
    const { net, state, startBatch } = await start([30, 30, 30], 0)
    const batch = startBatch(400, 1_000, 30_000)
    await net.advance(1_000)
    state.extraLatencyMs = 300
    await net.advance(6_000)
    expect(state.running).toBeLessThanOrEqual(2)
    expect((await net.run(batch)).filter(({ status }) => status === 'rejected').length).toBe(0)
  })
})
