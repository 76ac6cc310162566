/** Adds up traffic rows from any number of nodes and seconds, and compares the totals with thresholds. */
import { Percentiles } from '../../node/diagnostics/percentiles.ts'
import { FAILING_SHARE } from '../thresholds.ts'
import type { TrafficRow } from './traffic-samples.ts'

/** A row with the node that reported it. */
export interface Measured {
  readonly row: TrafficRow
  readonly node: string
  /** The time that all samples of the node cover together. */
  readonly windowMs: number
}

export interface Summary {
  /** Includes the failed and the refused calls. */
  readonly calls: number
  readonly perSecond: number
  readonly failed: number
  readonly passedOn: number
  readonly refused: number
  /** The most frequent error code of the failed and refused calls, or '' if it is unknown. */
  readonly code: string
  /** Undefined if no call was timed. */
  readonly latency: Timing | undefined
  readonly own: Timing | undefined
}

interface Timing {
  readonly count: number
  readonly meanMs: number
  readonly p50Ms: number
  readonly p99Ms: number
  /** The duration that the slowest tenth of the calls, and at least three calls, have reached. Otherwise it is 0. */
  readonly tailMs: number
  /** Whether calls that are still running are included. */
  readonly isLowerBound: boolean
}

/** The thresholds are absolute, because the trouble may have begun before the command started. */
const SLOW_TAIL_MS = 250
const SLOW_MEDIAN_MS = 500
/** Fewer calls than this may be chance, such as one pause of the garbage collector. */
export const CALLS_MIN = 3

export function summarize(measured: readonly Measured[]): Summary {
  const sum = (read: (each: Measured) => number): number => measured.reduce((total, each) => total + read(each), 0)
  const rows = measured.map(({ row }) => row)
  const errors = new Map<string, number>()
  for (const { code = '', failed, refused } of rows) errors.set(code, (errors.get(code) ?? 0) + failed + refused)
  return {
    calls: sum(({ row }) => row.count + row.refused),
    perSecond: sum(({ row, windowMs }) => (1_000 * (row.count + row.refused)) / windowMs),
    failed: sum(({ row }) => row.failed),
    passedOn: sum(({ row }) => row.passedOn),
    refused: sum(({ row }) => row.refused),
    code: [...errors].sort(([, a], [, b]) => b - a)[0]?.[0] ?? '',
    latency: timingOf(rows, 'latency'),
    own: timingOf(rows, 'own'),
  }
}

export function hasEnded({ count, refused }: TrafficRow): boolean {
  return count + refused > 0
}

/** Returns how long the slow calls take, or undefined if too few calls are slow. */
export function slowMsOf(timing: Timing | undefined): number | undefined {
  if (timing === undefined || (timing.tailMs < SLOW_TAIL_MS && timing.p50Ms < SLOW_MEDIAN_MS)) return undefined
  return timing.p50Ms >= SLOW_TAIL_MS ? timing.meanMs : timing.tailMs
}

/** Whether `count` failures among `calls` are more than chance. */
export function isSignificant(count: number, calls: number, share: number = FAILING_SHARE): boolean {
  return count >= CALLS_MIN ? count >= share * calls : isOutage(count, calls)
}

/** Whether all calls have failed. A single failed call may be chance. */
export function isOutage(failed: number, calls: number): boolean {
  return failed > 1 && failed === calls
}

const histogram = new Percentiles()

/** Running calls understate their duration, so they are left out once the calls that have ended are slow. */
function timingOf(rows: readonly TrafficRow[], key: 'latency' | 'own'): Timing | undefined {
  const isLowerBound = !rows.every(hasEnded)
  const ended = isLowerBound ? timingOf(rows.filter(hasEnded), key) : undefined
  if (slowMsOf(ended) !== undefined) return ended
  let [count, sumMs] = [0, 0]
  histogram.clear()
  for (const { [key]: durations } of rows) {
    sumMs += durations.sumMs
    for (let at = 0; at < durations.buckets.length; at += 2) {
      const bucket = [durations.buckets[at] ?? 0, durations.buckets[at + 1] ?? 0] as const
      histogram.merge([bucket])
      count += bucket[1]
    }
  }
  if (count === 0) return undefined
  const at = (fraction: number): number => histogram.quantile(fraction) ?? 0
  const tailMs = count < CALLS_MIN ? 0 : at(1 - (Math.max(CALLS_MIN, Math.ceil(count / 10)) - 0.5) / count)
  return { count, meanMs: sumMs / count, p50Ms: at(0.5), p99Ms: at(0.99), tailMs, isLowerBound }
}
