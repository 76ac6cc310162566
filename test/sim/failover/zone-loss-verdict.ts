/** Judges one simulated zone loss against the guarantees, and sums up the results of many. */
import { isDisturbed, type ZoneLossPlan } from './zone-loss-plan.ts'
import type { ZoneLossResult } from './zone-loss-scenario.ts'

export interface ZoneLossRun {
  readonly plan: ZoneLossPlan
  readonly result: ZoneLossResult
}

/** Hosts that are lost for good must be dead everywhere within this time. */
const DETECTION_MS_MAX = 8_000

/** The guarantees apply to a network and to processes that are otherwise healthy. */
export function problemsOf({ plan, result }: ZoneLossRun): string[] {
  if (isDisturbed(plan)) return []
  const { agreedMs, failedIdempotent, falseDeaths, lostEvents } = result
  const isLate = Number.isFinite(plan.outageMs) ? !Number.isFinite(agreedMs) : agreedMs > DETECTION_MS_MAX
  return [
    ...(isLate ? [`the nodes agreed after ${Math.round(agreedMs)} ms`] : []),
    ...(lostEvents > 0 ? [`${lostEvents} events were lost`] : []),
    ...failedIdempotent,
    ...falseDeaths,
  ]
}

export function summarize(runs: readonly ZoneLossRun[]): Record<string, number> {
  const sum = (count: (result: ZoneLossResult) => number): number =>
    runs.reduce((total, { result }) => total + count(result), 0)
  const lasting = runs.filter(({ plan }) => !Number.isFinite(plan.outageMs)).map(({ result }) => result)
  const detectionMs = lasting.map(({ agreedMs }) => agreedMs)
  const mergeMs = runs.filter(({ plan }) => Number.isFinite(plan.outageMs)).map(({ result }) => result.agreedMs)
  const callMs = runs.flatMap(({ result }) => result.callMs)
  return {
    seeds: runs.length,
    calls: callMs.length,
    'failed idempotent calls': sum(({ failedIdempotent }) => failedIdempotent.length),
    'failed ordinary calls': sum(({ failedOrdinary }) => failedOrdinary),
    'p99 of calls, ms': percentile(callMs, 0.99),
    'lost events': sum(({ lostEvents }) => lostEvents),
    'false deaths': sum(({ falseDeaths }) => falseDeaths.length),
    'false suspicions': sum(({ falseSuspicions }) => falseSuspicions),
    'zones lost for good': lasting.length,
    'of those, not dead everywhere within 8 s': detectionMs.filter((ms) => ms > DETECTION_MS_MAX).length,
    'dead everywhere, median, ms': percentile(detectionMs, 0.5),
    'dead everywhere, maximum, ms': percentile(detectionMs, 1),
    'without a worker, maximum, ms': Math.round(Math.max(0, ...lasting.map(({ withoutWorkerMs }) => withoutWorkerMs))),
    'merged after a cut, median, ms': percentile(mergeMs, 0.5),
    'merged after a cut, maximum, ms': percentile(mergeMs, 1),
    'packets per node in 10 s': Math.round(sum(({ packetsPerNode }) => packetsPerNode) / runs.length),
    'idle packets per node and second': Number((sum((each) => each.idlePacketsPerSecond) / runs.length).toFixed(2)),
  }
}

function percentile(values: readonly number[], share: number): number {
  return Math.round(values.toSorted((a, b) => a - b)[Math.ceil(share * values.length) - 1] ?? 0)
}
