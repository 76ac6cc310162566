/** Compares the calls of a run with those of the same seed without the fault, and checks the targets over many seeds. */
import { quantile } from '../quantile.ts'
import type { Group } from './program.ts'
import type { Outcome } from './run.ts'

export const SUCCESS_TARGET = 0.999
export const QUICK_SEEDS_TARGET = 0.98
const SLOWDOWN_MAX = 2
/** This many calls keep the two slowest calls from deciding the p99. */
const UNRELATED_CALLS_MIN = 250

export interface SeedResult {
  readonly seed: number
  readonly withFault: readonly Outcome[]
  readonly withoutFault: readonly Outcome[]
}

export interface Comparison {
  readonly calls: number
  readonly failed: number
  readonly p99Ms: number
  readonly usualP99Ms: number
  readonly isQuick: boolean
}

export interface Totals {
  readonly calls: number
  readonly failed: number
  /** The number of seeds that have calls of the group. */
  readonly seeds: number
  readonly quickSeeds: number
}

/** Compares the calls of one group, or only those to one method. */
export function compare({ withFault, withoutFault }: SeedResult, group: Group, method?: string): Comparison {
  const isSelected = (each: Outcome): boolean => each.group === group && each.method === (method ?? each.method)
  const calls = withFault.filter(isSelected)
  const [p99Ms, usualP99Ms] = [p99Of(calls), p99Of(withoutFault.filter(isSelected))]
  const failed = calls.filter(hasFailed).length
  return { calls: calls.length, failed, p99Ms, usualP99Ms, isQuick: p99Ms <= SLOWDOWN_MAX * usualP99Ms }
}

export function totalsOf(results: readonly SeedResult[], group: Group): Totals {
  const comparisons = results.map((result) => compare(result, group)).filter(({ calls }) => calls > 0)
  return {
    calls: comparisons.reduce((sum, { calls }) => sum + calls, 0),
    failed: comparisons.reduce((sum, { failed }) => sum + failed, 0),
    seeds: comparisons.length,
    quickSeeds: comparisons.filter(({ isQuick }) => isQuick).length,
  }
}

export function missedTargets(results: readonly SeedResult[]): string[] {
  const { calls, failed, seeds, quickSeeds } = totalsOf(results, 'unrelated')
  const missed = []
  if ((calls - failed) / calls < SUCCESS_TARGET) missed.push(`${failed} of ${calls} unrelated calls failed`)
  if (quickSeeds / seeds < QUICK_SEEDS_TARGET)
    missed.push(`the p99 of unrelated calls more than doubled in ${seeds - quickSeeds} of ${seeds} seeds`)
  return missed
}

/** Returns the reasons why the comparison of a seed would prove nothing. */
export function invalidComparisons(result: SeedResult): string[] {
  const { seed, withFault, withoutFault } = result
  const requestsOf = (outcomes: readonly Outcome[]): string => outcomes.map(({ request }) => request).join()
  const failed = withoutFault.filter(hasFailed).length
  const { calls } = compare(result, 'unrelated')
  const reasons = []
  if (failed > 0) reasons.push(`${failed} calls failed without the fault`)
  if (calls < UNRELATED_CALLS_MIN) reasons.push(`${calls} unrelated calls are too few for a p99`)
  if (requestsOf(withFault) !== requestsOf(withoutFault)) reasons.push('the two runs made different calls')
  return reasons.map((reason) => `seed ${seed}: ${reason}`)
}

function hasFailed({ error }: Outcome): boolean {
  return error !== undefined
}

/** A failed call counts as infinitely slow, so that quick failures cannot improve the result. */
function p99Of(outcomes: readonly Outcome[]): number {
  const latencies = outcomes.map((each) => (hasFailed(each) ? Number.POSITIVE_INFINITY : each.latencyMs))
  return quantile(latencies, 0.99)
}
