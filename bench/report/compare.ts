/**
 * Compares two results. For each metric it computes the ratio of the medians with a bootstrap confidence interval. A
 * metric has regressed only if the whole interval lies beyond the margin. The margin allows for what repeats within one
 * run cannot show: the speed of a machine varies from minute to minute.
 */
import { type Random, randomInt, seededRandom } from '../../src/base/random.ts'
import { quantile } from '../lib/statistics.ts'
import { formatNumber, renderTable } from '../lib/table.ts'
import { type Better, type Metric, metricId, type Result } from './result.ts'

export interface CompareOptions {
  /** The confidence level of each interval. */
  readonly confidence: number
  /** The relative difference that still counts as no change. 0.1 means 10 %. */
  readonly margin: number
  readonly seed: number
}

export const COMPARE_DEFAULTS: CompareOptions = { confidence: 0.99, margin: 0.1, seed: 1 }

export type Verdict = 'regression' | 'improvement' | 'no change' | 'uncertain' | 'too few to tell' | 'changed'

export interface Comparison {
  readonly id: string
  /** `table` names the suite and the table. `cell` names the row and the column. */
  readonly table: string
  readonly cell: string
  readonly unit: string
  readonly before: number
  readonly after: number
  readonly ratio: number
  readonly low: number
  readonly high: number
  readonly verdict: Verdict
}

/**
 * Two samples of five values separate completely by chance once in 252 times. Fewer values cannot support a 99 %
 * interval.
 */
const REPEATS_MIN = 5
const RESAMPLES = 2_000

export function compareResults(before: Result, after: Result, options: CompareOptions): Comparison[] {
  const earlier = new Map(before.figures.map((one) => [metricId(one), one]))
  return after.figures.flatMap((later) => {
    const former = earlier.get(metricId(later))
    return former === undefined ? [] : [compareMetrics(former, later, options)]
  })
}

export function compareMetrics(before: Metric, after: Metric, options: CompareOptions): Comparison {
  const [a, b] = [medianOf(before.values), medianOf(after.values)]
  const count = Math.min(before.values.length, after.values.length)
  const { suite, table, row, column, unit } = after
  const location = { id: metricId(after), table: `${suite}: ${table}`, cell: `${row}: ${column}` }
  const medians = { ...location, unit, before: a, after: b, ratio: ratioOf(b, a) }
  if (count < REPEATS_MIN) return { ...medians, low: Number.NaN, high: Number.NaN, verdict: 'too few to tell' }
  const [low, high] = interval(before.values, after.values, options)
  return { ...medians, low, high, verdict: judge(after.better, low, high, options.margin) }
}

function judge(better: Better, low: number, high: number, margin: number): Verdict {
  const [above, below] = [1 + margin, 1 / (1 + margin)]
  if (low > above) return better === 'neither' ? 'changed' : better === 'lower' ? 'regression' : 'improvement'
  if (high < below) return better === 'neither' ? 'changed' : better === 'lower' ? 'improvement' : 'regression'
  return low >= below && high <= above ? 'no change' : 'uncertain'
}

/** Computes a percentile bootstrap interval for the ratio of medians, by resampling the repeats of both runs. */
function interval(a: readonly number[], b: readonly number[], { confidence, seed }: CompareOptions): [number, number] {
  const random = seededRandom(seed)
  const ratios = Array.from({ length: RESAMPLES }, () =>
    ratioOf(resampledMedian(b, random), resampledMedian(a, random)),
  )
  ratios.sort((x, y) => x - y)
  const tail = (1 - confidence) / 2
  return [quantile(ratios, tail), quantile(ratios, 1 - tail)]
}

function resampledMedian(values: readonly number[], random: Random): number {
  return medianOf(values.map(() => values[randomInt(random, values.length)] as number))
}

function medianOf(values: readonly number[]): number {
  return quantile(
    [...values].sort((x, y) => x - y),
    0.5,
  )
}

/** Defines 0 / 0 as 1, because error counts are normally zero in both runs. */
function ratioOf(later: number, former: number): number {
  return later === former ? 1 : later / former
}

function tablesIn(all: readonly Comparison[]): string[] {
  return [...new Set(all.map(({ table }) => table))]
}

function renderRows(table: string, all: readonly Comparison[], percent: string): string {
  const rows = all
    .filter((one) => one.table === table)
    .map(({ cell, unit, before, after, ratio, low, high, verdict }) => [
      unit === '' ? cell : `${cell}, ${unit}`,
      ...[before, after, ratio].map(formatNumber),
      Number.isNaN(low) ? '-' : `${formatNumber(low)}-${formatNumber(high)}`,
      verdict,
    ])
  return `\n${table}\n${renderTable(['', 'before', 'after', 'ratio', `${percent} interval`, 'verdict'], rows)}`
}

export function renderComparison(before: Result, after: Result, options: CompareOptions): string {
  const all = compareResults(before, after, options)
  const of = (verdict: Verdict): Comparison[] => all.filter((one) => one.verdict === verdict)
  const percent = `${(options.confidence * 100).toFixed(1)} %`
  const beyond = `by more than ${(options.margin * 100).toFixed(0)} %`
  const counted = (['improvement', 'changed', 'no change', 'uncertain', 'too few to tell'] as const)
    .map((verdict) => `${of(verdict).length} ${verdict}`)
    .join(', ')
  const judged = all.length - of('too few to tell').length
  return [
    ...caveats(before, after),
    ...tablesIn(all).map((table) => renderRows(table, all, percent)),
    '',
    ...missing('earlier', after, all),
    ...missing('later', before, all),
    ...(all.length === 0 ? ['The results have no metric in common. Run the same suites with the same options.'] : []),
    `${judged} of ${all.length} metrics were compared. A metric has changed if its whole ${percent} interval differs ${beyond}.`,
    `By chance alone, about ${formatNumber(judged * (1 - options.confidence))} of them would lie outside their interval.`,
    `${counted}.`,
    of('regression').length === 0 ? 'REGRESSIONS: none' : `REGRESSIONS (${beyond}):`,
    ...of('regression').map(
      (one) => `  ${one.id}: ${formatNumber(one.ratio)} (${formatNumber(one.low)}-${formatNumber(one.high)})`,
    ),
  ].join('\n')
}

/** Lists the metrics that only the other run has. */
function missing(run: 'earlier' | 'later', other: Result, all: readonly Comparison[]): string[] {
  const compared = new Set(all.map(({ id }) => id))
  const ids = other.figures.map(metricId).filter((id) => !compared.has(id))
  return ids.length === 0 ? [] : [`MISSING from the ${run} run, so not compared:`, ...ids.map((id) => `  ${id}`)]
}

/** Lists the differences between two runs that can change results even if the code is the same. */
function caveats({ environment: a, options: x, complete }: Result, after: Result): string[] {
  const { environment: b, options: y } = after
  const differences = (what: string, one: unknown, other: unknown): string[] =>
    JSON.stringify(one) === JSON.stringify(other)
      ? []
      : [`NOTE: ${what}: ${JSON.stringify(one)} and ${JSON.stringify(other)}`]
  const speed = Math.abs(Math.log(b.unitMs / a.unitMs)) > Math.log(1.05)
  return [
    `before: ${a.commit}, ${a.at}; after: ${b.commit}, ${b.at}`,
    ...differences('different machines', `${a.cores} x ${a.cpu}`, `${b.cores} x ${b.cpu}`),
    ...differences('different Node.js versions', a.node, b.node),
    ...differences('different options', x, y),
    ...(speed
      ? [`NOTE: a fixed loop took ${formatNumber(a.unitMs)} ms before and ${formatNumber(b.unitMs)} ms after`]
      : []),
    ...(a.loadBefore > 1 || b.loadBefore > 1
      ? [`NOTE: load averages of ${a.loadBefore} and ${b.loadBefore} before the runs`]
      : []),
    ...(complete && after.complete ? [] : ['NOTE: one of the runs was interrupted']),
    '',
  ]
}
