/**
 * Judges workloads with low-priority batches, and prints failures and latency for each priority. Beside quick batches,
 * 99 % of all normal calls must be answered, and each workload must finish within 1.5 times the time that the spare
 * capacity allows. On an idle service, no call may fail unless a batch has a cycle. The other groups are only
 * reported.
 *
 * Load shedding has known weak workloads, which `known-weaknesses.release.full.test.ts` reproduces. Normal calls can fail if
 * they are rare, if a batch is slow, or if a batch calls back into its own service. They can also fail beside a
 * quick batch. A batch that does not use the pool can time out beside a long batch that does.
 */

import { quantile } from '../quantile.ts'
import { type BatchWorkload, generateBatchWorkload } from './workload-batch-plan.ts'
import { type BatchResults, QUICK_MS_MAX, type Result, runBatchWorkload } from './workload-batch-run.ts'

const SLOWDOWN_MAX = 1.5
const GROUPS = ['quick batches', 'slow batches', 'batches without a pool', 'idle service'] as const

export function groupOf({ utilization, batches }: BatchWorkload): (typeof GROUPS)[number] {
  if (utilization === 0) return 'idle service'
  if (batches.some(({ usesPool, latencyMs }) => usesPool && latencyMs > QUICK_MS_MAX)) return 'slow batches'
  return batches.every(({ usesPool }) => usesPool) ? 'quick batches' : 'batches without a pool'
}

export const countFailed = (results: readonly Result[]): number => results.filter(({ error }) => error).length
const failsTooOften = (normal: readonly Result[]): boolean => 100 * countFailed(normal) > normal.length

function describe(results: readonly Result[]): string {
  const latencies = results.filter(({ error }) => error === undefined).map(({ tookMs }) => tookMs)
  const [median, p99] = [0.5, 0.99].map((share) => quantile(latencies, share).toFixed(0))
  return `${countFailed(results)} of ${results.length} failed, median ${median} ms, p99 ${p99} ms`
}

/** Returns whether the batches meet their targets. */
export async function judgeBatches(from: number, to: number, printsAll: boolean, length: number): Promise<boolean> {
  const runs: (BatchResults & { group: string })[] = []
  let failedWhileIdle = 0
  for (let seed = from; seed <= to; seed++) {
    const workload = generateBatchWorkload(seed, length)
    const run = { ...(await runBatchWorkload(workload)), group: groupOf(workload) }
    runs.push(run)
    const { group, normal, low, slowdown } = run
    if (group === 'idle service' && workload.batches.every(({ route }) => route !== 'cycle'))
      failedWhileIdle += countFailed(low)
    const isLate = group === 'quick batches' && slowdown > SLOWDOWN_MAX
    if (printsAll || isLate || failsTooOften(normal) || countFailed(low) > 0)
      console.log(
        `seed ${seed}, ${group}: normal ${describe(normal)}; low ${describe(low)}; slowdown ${slowdown.toFixed(2)}; ${JSON.stringify(workload)}`,
      )
  }
  for (const group of GROUPS) {
    const own = runs.filter((run) => run.group === group)
    const harmed = own.filter(({ normal }) => failsTooOften(normal)).length
    console.log(`${group}: ${own.length} workloads, of which ${harmed} fail over 1 % of their normal calls`)
    for (const priority of ['normal', 'low'] as const)
      console.log(`  ${priority}: ${describe(own.flatMap((run) => run[priority]))}`)
  }
  const quick = runs.filter(({ group }) => group === 'quick batches')
  const slowdowns = quick.map(({ slowdown }) => slowdown)
  const late = slowdowns.filter((slowdown) => slowdown > SLOWDOWN_MAX).length
  const [median, worst] = [quantile(slowdowns, 0.5), Math.max(0, ...slowdowns)].map((each) => each.toFixed(2))
  console.log(`slowdown of quick batches: median ${median}, worst ${worst}, ${late} over ${SLOWDOWN_MAX}`)
  if (late > 0 || failedWhileIdle > 0) return false
  return !failsTooOften(quick.flatMap(({ normal }) => normal)) && quick.every(({ low }) => !countFailed(low))
}
