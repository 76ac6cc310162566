/** Low-priority batches that start at once, in virtual time. `npm run sim:shedding -- --batches` runs many more. */
import { describe, expect, it } from 'vitest'
import type { Batch, BatchWorkload } from '../../../sim/workload-batch-plan.js'
import { countFailed } from '../../../sim/workload-batch-report.js'
import { runBatchWorkload } from '../../../sim/workload-batch-run.js'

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
