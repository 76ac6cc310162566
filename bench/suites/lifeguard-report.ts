/**
 * Renders the results of the Lifeguard experiments next to those of the paper, and checks the paper's findings against
 * them.
 */
import { PAPER, PAPER_RUNS, type PaperRow } from '../lib/lifeguard-paper.js'
import { quantile } from '../lib/statistics.js'
import { formatNumber, renderTable } from '../lib/table.js'
import type { Detector, IntervalMetrics, ThresholdMetrics } from '../scenarios/lifeguard.js'

export interface DetectorMetrics {
  readonly detector: Detector
  readonly interval: readonly IntervalMetrics[]
  readonly threshold: readonly ThresholdMetrics[]
}

export interface Verdict {
  readonly relation: string
  readonly holds: boolean
  readonly detail: string
}

const QUANTILES = [0.5, 0.99, 0.999] as const

/** Renders the equivalent of the paper's Table IV, with the message counts of Table VI. */
export function renderInterval(all: readonly DetectorMetrics[]): string {
  const swim = totalsOf(all, 'SWIM')
  const swimRuns = all.find(({ detector }) => detector === 'SWIM')?.interval.length ?? 0
  const rows = all.map(({ detector, interval }) => {
    const ours = totalsOf(all, detector)
    const paper = PAPER[detector]
    const runs = interval.length
    // After an interrupt, the detectors may have finished different numbers of runs.
    const ofSwim = (field: keyof IntervalMetrics): string => percent(ours[field] * swimRuns, swim[field] * runs)
    return [
      detector,
      `${runs}`,
      formatNumber(ours.falseDeaths / runs),
      paper === undefined ? '-' : formatNumber(paper.falseDeaths / PAPER_RUNS),
      ofSwim('falseDeaths'),
      paper === undefined ? '-' : percent(paper.falseDeaths, PAPER['SWIM']?.falseDeaths ?? 0),
      formatNumber(ours.falseDeathsAtHealthy / runs),
      ofSwim('falseDeathsAtHealthy'),
      paper === undefined ? '-' : percent(paper.falseDeathsAtHealthy, PAPER['SWIM']?.falseDeathsAtHealthy ?? 0),
      `${ours.falselyDeadNodes}`,
      `${ours.trueDeaths}`,
      ofSwim('packets'),
    ]
  })
  const head = [
    '',
    'runs',
    'FP/run',
    'paper',
    'FP %',
    'paper',
    'FP-/run',
    'FP- %',
    'paper',
    'nodes',
    'true deaths',
    'packets %',
  ]
  return `\nInterval experiment; % of SWIM\n${renderTable(head, rows)}`
}

/** Renders the equivalent of the paper's Table V. */
export function renderThreshold(all: readonly DetectorMetrics[]): string {
  const rows = all.map(({ detector, threshold }) => {
    const seen = threshold.reduce((sum, run) => sum + run.firstMs.length, 0)
    const blocked = threshold.reduce((sum, run) => sum + run.blocked, 0)
    const paper = PAPER[detector]
    const first = latencies(all, detector, 'firstMs').join(' / ')
    const full = latencies(all, detector, 'fullMs').join(' / ')
    return [detector, first, paperLatencies(paper, 'first'), full, paperLatencies(paper, 'full'), `${seen}/${blocked}`]
  })
  const head = ['', 'first detection', 'paper', 'full dissemination', 'paper', 'detected']
  return `\nThreshold experiment, seconds: median / 99 % / 99.9 %\n${renderTable(head, rows)}`
}

/** Checks whether each finding of the paper holds for our results. */
export function judge(all: readonly DetectorMetrics[]): Verdict[] {
  const fp = (detector: Detector): number => totalsOf(all, detector).falseDeaths
  const falselyDead = (detector: Detector): number => totalsOf(all, detector).falselyDeadNodes
  const parts = ['LHA-Probe', 'LHA-Suspicion'] as const
  const counts = (of: (detector: Detector) => number): string =>
    (['SWIM', ...parts, 'Lifeguard'] as const).map((detector) => `${detector} ${of(detector)}`).join(', ')
  return [
    {
      relation: 'FP: LHA-Probe below SWIM',
      holds: fp('LHA-Probe') < fp('SWIM'),
      detail: `${fp('LHA-Probe')} of ${fp('SWIM')}`,
    },
    {
      relation: 'FP: LHA-Suspicion below a quarter of LHA-Probe',
      holds: fp('LHA-Suspicion') < fp('LHA-Probe') / 4,
      detail: `${fp('LHA-Suspicion')} of ${fp('LHA-Probe')}`,
    },
    {
      relation: 'FP: Lifeguard no more than any of its parts',
      holds: parts.every((part) => fp('Lifeguard') <= fp(part)),
      detail: counts(fp),
    },
    {
      relation:
        'FP-: Lifeguard declares no more nodes dead than any part, and each part no more than SWIM, within chance',
      holds: parts.every(
        (part) =>
          !isMore(falselyDead('Lifeguard'), falselyDead(part)) && !isMore(falselyDead(part), falselyDead('SWIM')),
      ),
      detail: counts(falselyDead),
    },
    ...(['firstMs', 'fullMs'] as const).map((which) => judgeMedians(all, which)),
  ]
}

/** Counts of rare events differ by chance, so the difference must exceed two standard deviations. */
function isMore(count: number, other: number): boolean {
  return count - other > 2 * Math.sqrt(count + other)
}

function judgeMedians(all: readonly DetectorMetrics[], which: 'firstMs' | 'fullMs'): Verdict {
  const measured = all.filter(({ detector }) => PAPER[detector] !== undefined)
  const medians = measured.map(({ detector }) => quantile(timesOf(all, detector, which), 0.5))
  const swim = medians[0] ?? Number.NaN
  return {
    relation: `latency: medians of ${which === 'firstMs' ? 'first detection' : 'full dissemination'} within 5 % of SWIM`,
    holds: medians.every((median) => Math.abs(median / swim - 1) <= 0.05),
    detail: medians.map((median) => `${formatNumber(median / 1_000)} s`).join(', '),
  }
}

function totalsOf(all: readonly DetectorMetrics[], detector: Detector): IntervalMetrics {
  const runs = all.find((each) => each.detector === detector)?.interval ?? []
  const sum = (of: (run: IntervalMetrics) => number): number => runs.reduce((total, run) => total + of(run), 0)
  return {
    falseDeaths: sum((run) => run.falseDeaths),
    falseDeathsAtHealthy: sum((run) => run.falseDeathsAtHealthy),
    falselyDeadNodes: sum((run) => run.falselyDeadNodes),
    trueDeaths: sum((run) => run.trueDeaths),
    packets: sum((run) => run.packets),
    bytes: sum((run) => run.bytes),
  }
}

function timesOf(all: readonly DetectorMetrics[], detector: Detector, which: 'firstMs' | 'fullMs'): number[] {
  const runs = all.find((each) => each.detector === detector)?.threshold ?? []
  return runs.flatMap((run) => run[which]).sort((a, b) => a - b)
}

function latencies(all: readonly DetectorMetrics[], detector: Detector, which: 'firstMs' | 'fullMs'): string[] {
  const times = timesOf(all, detector, which)
  return QUANTILES.map((q) => formatNumber(quantile(times, q) / 1_000))
}

function paperLatencies(paper: PaperRow | undefined, which: 'first' | 'full'): string {
  return paper === undefined ? '-' : paper[which].map((seconds) => seconds.toFixed(2)).join(' / ')
}

function percent(part: number, whole: number): string {
  return whole === 0 ? '-' : formatNumber((100 * part) / whole)
}
