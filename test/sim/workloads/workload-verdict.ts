/** Decides from the outcomes of two runs of a workload whether a policy did harm, compared with a baseline policy. */

import { quantile } from '../quantile.ts'
import { EMPTY } from './workload-fleet.ts'
import { disturbedUntilMs, type Workload } from './workload-plan.ts'
import type { Outcome } from './workload-run.ts'

/** A system should have recovered this many timeouts after the last disturbance. */
const RECOVERY_TIMEOUTS = 10

export interface Tally {
  readonly answered: number
  readonly failed: number
  /** Failed requests that started ten timeouts or more after the last disturbance. */
  readonly failedLate: number
  /** The late failures that were refusals. A late timeout can be the chance result of a long latency tail. */
  readonly refusedLate: number
  /** The latency of the answered requests, or 0 if there are none. */
  readonly medianMs: number
  readonly p99Ms: number
}

export type Verdict = 'harmed for good' | 'harmed' | 'helped' | 'neutral'

/** Counts the outcomes of one run. */
export function tally(workload: Workload, outcomes: readonly Outcome[]): Tally {
  const lateMs = disturbedUntilMs(workload) + RECOVERY_TIMEOUTS * workload.timeoutMs
  const failures = outcomes.filter(({ error }) => error !== undefined)
  const late = failures.filter(({ atMs }) => atMs >= lateMs)
  const latencies = outcomes.filter(({ error }) => error === undefined).map(({ tookMs }) => tookMs)
  return {
    answered: outcomes.length - failures.length,
    failed: failures.length,
    failedLate: late.length,
    refusedLate: late.filter(({ error }) => error?.includes('OVERLOADED')).length,
    medianMs: quantile(latencies, 0.5),
    p99Ms: quantile(latencies, 0.99),
  }
}

/**
 * A workload is harmed for good if the policy refuses late requests and none fails under the baseline. It is harmed
 * if the policy's share of failed requests is more than one percentage point higher, unless the policy answers at least
 * 5 % more requests. It is helped if the same is true with the two runs swapped.
 */
export function judge(policy: Tally, baseline: Tally): Verdict {
  if (policy.refusedLate > 0 && baseline.failedLate === 0) return 'harmed for good'
  if (isWorse(policy, baseline)) return 'harmed'
  return isWorse(baseline, policy) ? 'helped' : 'neutral'
}

export interface BalancingTally {
  readonly calls: number
  readonly failed: number
  /** Answers for which no work was done. No balancer can recognize them, so they do not count as failed. */
  readonly empty: number
  /** Calls whose handler ran more than once. */
  readonly duplicated: number
  /** Calls that reached an instance outside their caller's zone. */
  readonly leftZone: number
}

/** Counts the outcomes of one run with a fleet. */
export function tallyBalancing(outcomes: readonly Outcome[]): BalancingTally {
  const empty = outcomes.filter(({ error }) => error === EMPTY).length
  return {
    calls: outcomes.length,
    failed: outcomes.filter(({ error }) => error !== undefined).length - empty,
    empty,
    duplicated: outcomes.filter(({ ranOn = [] }) => ranOn.length > 1).length,
    leftZone: outcomes.filter(({ leftZone }) => leftZone).length,
  }
}

/** Whether the share of failed or empty calls is more than one percentage point higher in the first run. */
export function exceedsByOnePoint(field: 'failed' | 'empty', one: BalancingTally, other: BalancingTally): boolean {
  return 100 * (one[field] * other.calls - other[field] * one.calls) > one.calls * other.calls
}

/** Compares whole numbers, so that rounding cannot decide a result at either boundary. */
function isWorse(one: Tally, other: Tally): boolean {
  const [all, otherAll] = [one.answered + one.failed, other.answered + other.failed]
  const failsMore = 100 * (one.failed * otherAll - other.failed * all) > all * otherAll
  return failsMore && 100 * one.answered < 105 * other.answered
}
