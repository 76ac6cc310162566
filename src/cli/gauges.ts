/**
 * Derives the gauges that `top` and `ui` display from the stats of a node, compares them with thresholds, and ranks
 * nodes by health.
 */
import type { NodeStats } from '../node/diagnostics/node-stats.ts'
import type { NodeRow } from './stats-board.ts'
import { formatNumber } from './text.ts'
import type { Gauge, GaugeValues, Mark } from './ui/page-view.ts'

/** A failed service, or a gauge that is above its threshold. */
interface NodeProblem {
  readonly mark: 'odd' | 'bad'
  /** A label of at most seven letters, to fit the STATE column of `top`. */
  readonly label: string
  readonly text: string
}

interface Threshold {
  readonly warning: number
  readonly critical: number
  readonly label: string
  readonly text: (shown: string) => string
}

/** Warning (`odd`) and critical (`bad`) thresholds. Likely causes are listed before their symptoms. */
const THRESHOLDS: ReadonlyMap<Gauge, Threshold> = new Map<Gauge, Threshold>([
  ['failed', { warning: 1, critical: 5, label: 'failing', text: (shown) => `${shown}% fail` }],
  ['memoryUsed', { warning: 80, critical: 90, label: 'memory', text: (shown) => `memory ${shown}%` }],
  ['busy', { warning: 75, critical: 90, label: 'busy', text: (shown) => `${shown}% busy` }],
  ['lag', { warning: 250, critical: 1_000, label: 'stalls', text: (shown) => `stalled ${shown} ms` }],
  ['refused', { warning: 0.01, critical: 10, label: 'full', text: (shown) => `refuses ${shown}/s` }],
  ['p99', { warning: 500, critical: 2_000, label: 'slow', text: (shown) => `p99 ${shown} ms` }],
  ['madeFailed', { warning: 1, critical: 5, label: 'errors', text: (shown) => `outgoing: ${shown}% fail` }],
  ['madeP99', { warning: 500, critical: 2_000, label: 'waits', text: (shown) => `waits ${shown} ms` }],
])

/**
 * A node is assessed over this window, so that a stall stays visible long enough to be read and rows do not jump
 * around.
 */
const RECENT_WINDOW_MS = 10_000

const STATUS_LABELS: ReadonlyMap<string, string> = new Map([
  ['UNAUTHORIZED', 'refuses'],
  ['SILENT', 'silent'],
  ['SKIPPED', 'skipped'],
  ['LEAVING', 'leaving'],
  ['GARBLED', 'garbled'],
])

/**
 * Aggregates several samples: rates are averaged, p99 latencies and lag take the maximum, and other values are the
 * latest.
 */
export function readGauges(samples: readonly NodeStats[]): GaugeValues {
  type Key = Exclude<keyof NodeStats, 'version'>
  const aggregate = (key: Key, join: (values: number[]) => number): number | null => {
    const values = samples.map((stats) => stats[key]).filter((value) => typeof value === 'number')
    return values.length === 0 ? null : join(values)
  }
  const latest = (key: Key): number | null => aggregate(key, (values) => values.at(-1) ?? 0)
  const peak = (key: Key): number | null => aggregate(key, (values) => Math.max(...values))
  const mean = (key: Key): number | null => aggregate(key, (values) => values.reduce((a, b) => a + b) / values.length)
  const percent = (part: number | null, whole: number | null = 1): number | null =>
    part === null || whole === null ? null : part === 0 ? 0 : Math.min(100, (100 * part) / whole)
  const madeFailed = mean('madeFailedPerSecond')
  const streamsFailed = mean('madeStreamsFailedPerSecond') ?? 0
  return {
    calls: mean('callsPerSecond'),
    failed: percent(mean('failedPerSecond'), mean('callsPerSecond')),
    refused: mean('refusedPerSecond'),
    p50: latest('p50Ms'),
    p99: peak('p99Ms'),
    running: latest('inFlight'),
    made: mean('madePerSecond'),
    madeFailed: percent(madeFailed === null ? null : madeFailed + streamsFailed, mean('madePerSecond')),
    madeP99: peak('madeP99Ms'),
    busy: percent(mean('loopBusy')),
    lag: peak('loopLagMs'),
    memory: latest('memoryBytes'),
    memoryUsed: percent(latest('memoryUsed')),
  }
}

/** Returns the gauges of the last ten seconds. All are `null` if the node currently reports no stats. */
export function recentGauges({ stats, samples = [] }: NodeRow): GaugeValues {
  if (stats === undefined) return readGauges([])
  const recent = samples.filter(({ ageMs }) => ageMs < RECENT_WINDOW_MS).map((each) => each.stats)
  return readGauges(recent.length > 0 ? recent : [stats])
}

/** Returns the severity of each gauge that has reached a threshold. */
export function marksOf(gauges: GaugeValues): Partial<Record<Gauge, NodeProblem['mark']>> {
  const marks: Partial<Record<Gauge, NodeProblem['mark']>> = {}
  for (const [gauge, { warning, critical }] of THRESHOLDS) {
    const value = gauges[gauge] ?? 0
    if (value >= warning) marks[gauge] = value >= critical ? 'bad' : 'odd'
  }
  return marks
}

/** Returns a one-word status: the member state, or the reason why a live node reports no stats. */
export function statusLabel({ state, missing }: NodeRow): string {
  if (state !== 'alive' || missing === undefined) return state
  return STATUS_LABELS.get(missing) ?? 'lost'
}

export interface Assessment {
  readonly mark: Mark
  /** Sorted with the most severe first. */
  readonly problems: readonly NodeProblem[]
  /** The sort key. A lower rank is more urgent, and dead nodes come last. */
  readonly rank: number
  /** Recent incoming and outgoing calls per second. */
  readonly load: number
}

/** Assesses the health of a node. `failedServices` names the node's services whose status is `failed`. */
export function assessNode(row: NodeRow, failedServices: readonly string[] = [], restarts?: string): Assessment {
  const label = statusLabel(row)
  if (label === 'dead') return { mark: 'bad', problems: [], rank: 9, load: 0 }
  const gauges = recentGauges(row)
  const marks = marksOf(gauges)
  const problems = [...THRESHOLDS]
    .flatMap(([gauge, threshold]): NodeProblem | [] => {
      const [mark, value] = [marks[gauge], gauges[gauge] ?? 0]
      if (mark === undefined) return []
      const text = threshold.text(formatNumber(value >= 1 ? Math.round(value) : value))
      return { mark: isSlowness(threshold) ? 'odd' : mark, label: threshold.label, text }
    })
    .concat(restarts === undefined ? [] : { mark: 'odd', label: 'restart', text: restarts })
    .sort(
      (a, b) => Number(b.mark === 'bad') - Number(a.mark === 'bad') || Number(isSlowness(a)) - Number(isSlowness(b)),
    )
  problems.unshift(
    ...failedServices.map((name): NodeProblem => ({ mark: 'bad', label: 'failed', text: `${name} failed` })),
  )
  const load = (gauges.calls ?? 0) + (gauges.made ?? 0)
  if (label === 'suspect' || label === 'silent' || label === 'lost') return { mark: 'bad', problems, rank: 0, load }
  const [worst] = problems
  if (worst === undefined && label === 'garbled') return { mark: 'odd', problems, rank: 3, load }
  // A node that does not authorize this CLI or was skipped may well be healthy.
  if (worst === undefined)
    return { mark: label === 'alive' ? 'good' : 'off', problems, rank: label === 'alive' ? 8 : 7, load }
  // A node whose outgoing calls fail or are slow ranks after the callee that causes the problem.
  const isCaller = worst.label === 'errors' || worst.label === 'waits'
  return {
    mark: worst.mark,
    problems,
    rank: (worst.mark === 'bad' ? 1 : isSlowness(worst) ? 5 : 3) + Number(isCaller),
    load,
  }
}

/** Slowness is at most a warning, and ranks after every failure. */
function isSlowness({ label }: { readonly label: string }): boolean {
  return label === 'slow' || label === 'waits'
}
