/**
 * Reproduces the weaknesses that docs/tested.md and the guide to overload describe. If one of these tests fails, either
 * the weakness is gone, and those pages need an update, or the timing has changed, and the test needs another seed.
 */
import { expect, it } from 'vitest'
import { planZoneLoss } from './failover/zone-loss-plan.ts'
import { simulateZoneLoss } from './failover/zone-loss-scenario.ts'
import { generateBatchWorkload } from './workloads/workload-batch-plan.ts'
import { countFailed } from './workloads/workload-batch-report.ts'
import { runBatchWorkload } from './workloads/workload-batch-run.ts'

it.each([
  { priority: 'normal', condition: 'if they are rare', seed: 3272, length: 1 },
  { priority: 'normal', condition: 'beside a long, slow batch', seed: 3013, length: 10 },
  { priority: 'normal', condition: 'beside a batch that calls its own service', seed: 5124, length: 1 },
  { priority: 'normal', condition: 'beside a quick batch', seed: 3131, length: 1 },
  { priority: 'low', condition: 'beside a long batch whose pool they do not use', seed: 3034, length: 10 },
] as const)('calls with priority $priority can fail $condition', async ({ priority, seed, length }) => {
  const results = await runBatchWorkload(generateBatchWorkload(seed, length))
  expect(countFailed(results[priority])).toBeGreaterThan(0)
})

it('a suspected live node can be declared dead after a partition with packet loss and stalls', async () => {
  expect((await simulateZoneLoss(planZoneLoss(1123))).falseDeaths).not.toEqual([])
})
