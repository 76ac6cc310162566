/**
 * The `lifeguard` suite. It runs the experiments of the Lifeguard paper over a parameter grid, and compares the results
 * with the paper.
 */

import { type JobResults, resultsOf, runBenchJobs } from '../lib/bench-jobs.js'
import type { Job } from '../lib/job.js'
import { type BenchOptions, type GridName, seedsOr } from '../lib/options.js'
import type { Bench, Suite } from '../lib/suite.js'
import type { Line } from '../report/result.js'
import {
  DETECTORS,
  type Detector,
  type IntervalMetrics,
  type LifeguardRun,
  type ThresholdMetrics,
} from '../scenarios/lifeguard.js'
import { type DetectorMetrics, judge, renderInterval, renderThreshold } from './lifeguard-report.js'

interface Grid {
  readonly concurrent: readonly number[]
  readonly durationsMs: readonly number[]
  readonly intervalsMs: readonly number[]
  readonly repeats: number
  /** The grid of the threshold experiment. A block is detected only if it outlasts the suspicion timeout. */
  readonly threshold: { readonly durationsMs: readonly number[]; readonly repeats: number }
}

/** The duration of one run on an idle core. */
const SECONDS_PER_RUN = 3
const PAPER_DURATIONS_MS = [128, 512, 2_048, 8_192, 16_384, 32_768]
const PAPER_INTERVALS_MS = [1, 4, 16, 64, 256, 1_024, 4_096, 16_384]
const PAPER_CONCURRENT = [1, 4, 8, 12, 16, 20, 24, 28, 32]

const GRIDS: Readonly<Record<GridName, Grid>> = {
  // This grid only shows that the detectors differ. The paper's findings are checked on the larger grids.
  small: {
    concurrent: [8],
    durationsMs: [8_192],
    intervalsMs: [64],
    repeats: 1,
    threshold: { durationsMs: [], repeats: 0 },
  },
  '24': {
    concurrent: [16],
    durationsMs: [2_048, 8_192, 32_768],
    intervalsMs: PAPER_INTERVALS_MS,
    repeats: 1,
    threshold: { durationsMs: [32_768], repeats: 4 },
  },
  '96': {
    concurrent: [8, 32],
    durationsMs: PAPER_DURATIONS_MS,
    intervalsMs: PAPER_INTERVALS_MS,
    repeats: 1,
    threshold: { durationsMs: [8_192, 16_384, 32_768], repeats: 2 },
  },
  full: {
    concurrent: PAPER_CONCURRENT,
    durationsMs: PAPER_DURATIONS_MS,
    intervalsMs: PAPER_INTERVALS_MS,
    repeats: 10,
    threshold: { durationsMs: PAPER_DURATIONS_MS, repeats: 10 },
  },
}

export const lifeguardSuite: Suite = {
  name: 'lifeguard',
  description: 'simulated: false deaths in the experiments of the Lifeguard paper',
  plan: (options) => {
    const steps = jobsOf(options).length
    return { steps, seconds: (steps * SECONDS_PER_RUN) / Math.min(options.jobs, steps) }
  },
  run: runLifeguard,
  ownTables: true,
}

async function runLifeguard(bench: Bench): Promise<void> {
  // Mixing slow and fast runs keeps the estimate of the time left accurate.
  const isSmall = bench.options.grid === 'small'
  const jobs = jobsOf(bench.options)
    .map((job, index) => ({ job, rank: isSmall ? urgencyOf(job) : scramble(index) }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ job }) => job)
  await runBenchJobs(bench, jobs, { isOptional: () => isSmall, report: (answers) => report(bench, jobs, answers) })
}

function report(bench: Bench, jobs: readonly Job[], answers: JobResults): void {
  const all = DETECTORS.map((detector): DetectorMetrics => {
    const mine = <T>(found: readonly { job: { run: LifeguardRun }; answer: { metrics: T } }[]): T[] =>
      found.filter(({ job }) => job.run.detector === detector).map(({ answer }) => answer.metrics)
    return {
      detector,
      interval: mine<IntervalMetrics>(resultsOf(jobs, answers, 'interval')),
      threshold: mine<ThresholdMetrics>(resultsOf(jobs, answers, 'threshold')),
    }
  })
  const measured = all.filter(({ interval }) => interval.length > 0)
  for (const { detector } of all.filter(({ interval }) => interval.length === 0))
    bench.note(`\nNOT MEASURED before the suite ended (see --patient): ${detector}`)
  if (measured.length === 0) return
  for (const one of measured) recordDetector(bench, one)
  const bars = (name: string, of: (run: IntervalMetrics) => number): Line => ({
    name,
    points: measured.map(({ interval }, i) => [i, interval.reduce((sum, run) => sum + of(run), 0) / interval.length]),
  })
  bench.chart({
    title: 'Lifeguard: false positives in a run of 128 nodes, by detector',
    kind: 'bars',
    x: { title: '', scale: 'linear' },
    y: { title: 'per run', scale: 'linear' },
    groups: measured.map(({ detector }) => detector),
    lines: [bars('FP', (run) => run.falseDeaths), bars('FP-', (run) => run.falseDeathsAtHealthy)],
  })
  bench.note(renderInterval(measured))
  if (bench.options.grid === 'small') return
  if (answers.includes(undefined)) {
    bench.note('\nThe findings of the paper are not checked, because runs are missing.')
    return
  }
  const verdicts = judge(measured)
  bench.note(renderThreshold(measured))
  bench.note('\nFindings of the paper')
  for (const { relation, holds, detail } of verdicts) {
    bench.note(`  ${holds ? 'holds' : 'FAILS'}  ${relation}: ${detail}`)
    if (!holds) bench.miss(relation)
  }
}

/** Each run of the grid is recorded as a repeat, so only results of the same grid are comparable. */
function recordDetector({ record }: Bench, { detector, interval, threshold }: DetectorMetrics): void {
  const add = (column: string, unit: string, value: number): void =>
    record({ table: 'Detectors', row: detector, column, unit, better: 'lower', value })
  for (const run of interval) {
    add('false positives', '', run.falseDeaths)
    add('false positives at healthy', '', run.falseDeathsAtHealthy)
    add('packets', '', run.packets)
  }
  for (const { firstMs, fullMs } of threshold) {
    for (const value of firstMs) add('first detection', 'ms', value)
    for (const value of fullMs) add('full dissemination', 'ms', value)
  }
}

function jobsOf(options: BenchOptions): Job[] {
  return DETECTORS.flatMap((detector) => [...intervalJobs(detector, options), ...thresholdJobs(detector, options)])
}

function intervalJobs(detector: Detector, options: BenchOptions): Job[] {
  const grid = GRIDS[options.grid]
  return seedsOr(options, grid.repeats).flatMap((seed) =>
    grid.concurrent.flatMap((concurrent) =>
      grid.durationsMs.flatMap((durationMs) =>
        grid.intervalsMs.map((intervalMs): Job => {
          const run: LifeguardRun = { detector, concurrent, durationMs, intervalMs, seed }
          return { kind: 'interval', run }
        }),
      ),
    ),
  )
}

function thresholdJobs(detector: Detector, options: BenchOptions): Job[] {
  const { concurrent: counts, threshold } = GRIDS[options.grid]
  return seedsOr(options, threshold.repeats).flatMap((seed) =>
    counts.flatMap((concurrent) =>
      threshold.durationsMs.map((durationMs): Job => {
        const run: LifeguardRun = { detector, concurrent, durationMs, intervalMs: 0, seed }
        return { kind: 'threshold', run }
      }),
    ),
  )
}

/** Orders the jobs of the small grid, which may run out of time: the baseline, shoal and full Lifeguard come first. */
function urgencyOf(job: Job | undefined): number {
  const first: readonly Detector[] = ['SWIM', 'shoal', 'Lifeguard']
  const index = job !== undefined && 'run' in job && 'detector' in job.run ? first.indexOf(job.run.detector) : -1
  return index < 0 ? first.length : index
}

function scramble(index: number): number {
  return Math.imul(index + 1, 0x9e37_79b1) >>> 0
}
