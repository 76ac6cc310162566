/** Turns the calls of one cell of the suite `overload` into its results, and compares the results with the targets. */
import { summarize } from '../lib/statistics.ts'
import type { Timing } from './grid.ts'

/** Times are in milliseconds from the start of the overload. */
export interface CallRecord {
  /** When the arrival schedule wanted the call to begin. Latency counts from this time. */
  readonly dueAt: number
  readonly sentAt: number
  readonly endedAt: number
  /** Absent if the call was answered. */
  readonly failure?: Failure
}

export interface Failure {
  readonly code: string
  readonly executed: string
}

export interface Score {
  /** Answers that arrived in time between one timeout after the start and the drop, in percent of the capacity. */
  readonly goodput: number
  /** The goodput in the last two seconds before the drop. */
  readonly finalGoodput: number
  /** Calls that ended as `executed: 'maybe'`, in percent of all calls. */
  readonly maybe: number
  /** Calls answered in time, in percent of the calls that were due after the recovery period. */
  readonly recovered: number
  /** The latency of the calls that were answered in time. It is NaN if there were none. */
  readonly medianMs: number
  readonly p99Ms: number
  /** The 99th percentile of how late the calls were sent. A high value means that the callers lacked processor time. */
  readonly sendDelayMs: number
  /** The number of calls by outcome: `answered`, `answered late`, or an error code with its `executed` value. */
  readonly outcomes: ReadonlyMap<string, number>
}

/** In percent. */
export const TARGETS = { goodput: 80, maybe: 5, recovered: 95 } as const
export const FINAL_WINDOW_MS = 2_000

/** `capacity` is in calls per second, for all instances together. */
export function scoreCalls(calls: readonly CallRecord[], capacity: number, timing: Timing): Score {
  const { timeoutMs, dropAt, recoveredAt } = timing
  const outcomeOf = ({ dueAt, endedAt, failure }: CallRecord): string => {
    if (failure !== undefined) return `${failure.code} (${failure.executed})`
    return endedAt - dueAt <= timeoutMs ? 'answered' : 'answered late'
  }
  const outcomes = new Map<string, number>()
  for (const outcome of calls.map(outcomeOf)) outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1)

  const answered = calls.filter((call) => outcomeOf(call) === 'answered')
  // Answers count when they arrive. Counting by the start of the call would credit work done after the drop.
  const goodputFrom = (fromAt: number): number => {
    const count = answered.filter(({ endedAt }) => endedAt >= fromAt && endedAt < dropAt).length
    return (100 * count) / ((capacity * (dropAt - fromAt)) / 1_000)
  }
  const isAfterRecovery = ({ dueAt }: CallRecord): boolean => dueAt >= recoveredAt
  const latency = summarize(answered.map(({ dueAt, endedAt }) => endedAt - dueAt))
  return {
    goodput: goodputFrom(timeoutMs),
    finalGoodput: goodputFrom(dropAt - FINAL_WINDOW_MS),
    maybe: (100 * calls.filter(({ failure }) => failure?.executed === 'maybe').length) / calls.length,
    recovered: (100 * answered.filter(isAfterRecovery).length) / calls.filter(isAfterRecovery).length,
    medianMs: latency.median,
    p99Ms: latency.p99,
    sendDelayMs: summarize(calls.map(({ dueAt, sentAt }) => sentAt - dueAt)).p99,
    outcomes,
  }
}

/** Describes each target that the score misses. A result that could not be computed misses its target. */
export function missedTargets({ goodput, maybe, recovered }: Pick<Score, keyof typeof TARGETS>): string[] {
  const missed: string[] = []
  if (!(goodput >= TARGETS.goodput)) missed.push(`goodput is ${goodput.toFixed(1)} % (target ${TARGETS.goodput} %)`)
  if (!(maybe < TARGETS.maybe)) missed.push(`${maybe.toFixed(1)} % ended as 'maybe' (target under ${TARGETS.maybe} %)`)
  if (!(recovered >= TARGETS.recovered)) {
    missed.push(`${recovered.toFixed(1)} % were answered after the drop (target ${TARGETS.recovered} %)`)
  }
  return missed
}

/** Beyond these limits the machine was too busy for the result to be trusted. */
const SEND_DELAY_MS_MAX = 100
const CAPACITY_DRIFT_MAX = 0.15

/** Describes each sign that a result reflects the machine's load instead of the system under test. */
export function doubtsAbout(result: Readonly<Record<'sendDelayMs' | 'capacity' | 'idleCapacity', number>>): string[] {
  const { sendDelayMs, capacity, idleCapacity } = result
  const doubts: string[] = []
  if (sendDelayMs > SEND_DELAY_MS_MAX) {
    doubts.push(`the callers sent 1 % of the calls over ${sendDelayMs.toFixed(0)} ms late`)
  }
  if (Math.abs(capacity / idleCapacity - 1) > CAPACITY_DRIFT_MAX) {
    doubts.push(
      `the capacity was ${idleCapacity.toFixed(0)} calls/s before the cell and ${capacity.toFixed(0)} during it`,
    )
  }
  return doubts
}
