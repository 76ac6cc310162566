/**
 * The `sim` suite. It measures the simulator's CPU time per node and second when idle, and for a cold start. Jobs run
 * one at a time.
 */

import { type JobResults, resultsOf, runBenchJobs } from '../lib/bench-jobs.js'
import type { Job } from '../lib/job.js'
import { type BenchOptions, seedsOr } from '../lib/options.js'
import type { Bench, Suite } from '../lib/suite.js'
import { SLICE_MS } from '../scenarios/sim.js'

/** The report shows how long it takes to simulate this many seconds. */
const SIMULATED_SECONDS = 60
/** The slices together cover a whole push/pull interval, which is 180 s for 1,000 nodes. */
const SLICES = 18
const LOSS_RATES = [0, 0.2]

export const simSuite: Suite = {
  name: 'sim',
  description: 'CPU cost of the simulator: 100 and 1,000 idle nodes, and their cold start',
  plan: (options) => ({ steps: jobsFor(options).length, seconds: options.quick ? 20 : options.patient ? 1_200 : 600 }),
  run: runSim,
}

/** A cold start of a thousand nodes with packet loss takes ten minutes, so it requires `--patient`. */
function jobsFor(options: BenchOptions): Job[] {
  const { quick, patient, explicit } = options
  const usualSizes = quick ? [100] : [100, 1_000]
  const sizes = explicit.simulated === undefined ? usualSizes : [explicit.simulated]
  return seedsOr(options, 1).flatMap((seed) =>
    sizes.flatMap((nodes): Job[] => [
      ...LOSS_RATES.filter((lossRate) => patient || lossRate === 0 || nodes <= 100).map(
        (lossRate): Job => ({ kind: 'boot', nodes, lossRate, seed }),
      ),
      { kind: 'quiet', nodes, slices: SLICES, seed },
    ]),
  )
}

async function runSim(bench: Bench): Promise<void> {
  const jobs = jobsFor(bench.options)
  await runBenchJobs(bench, jobs, { processes: 1, report: (answers) => report(bench, jobs, answers) })
}

function report(bench: Bench, jobs: readonly Job[], answers: JobResults): void {
  const { record } = bench
  for (const { job, answer } of resultsOf(jobs, answers, 'quiet')) {
    const { nodes } = job
    const { metrics } = answer
    const rest = { table: 'At rest: membership, registry, two services a node', row: `${nodes} nodes` }
    for (const value of metrics.usPerNodeSecond) {
      record({ ...rest, column: 'processor for a node-second', unit: 'us', better: 'lower', value })
    }
    // The mean includes the cost of push/pull. A median would omit that cost, because most slices contain little of it.
    const mean = metrics.usPerNodeSecond.reduce((sum, us) => sum + us, 0) / metrics.usPerNodeSecond.length
    const took = (mean * nodes * SIMULATED_SECONDS) / 1e6
    record({ ...rest, column: `${SIMULATED_SECONDS} s take`, unit: 's', better: 'lower', value: took })
    record({ ...rest, column: 'packets', unit: '/s', better: 'lower', value: metrics.packetsPerNodeSecond })
    record({ ...rest, column: 'memory', unit: 'MB', better: 'lower', value: metrics.rssBytes / 1e6 })
  }
  for (const { job, answer } of resultsOf(jobs, answers, 'boot')) {
    const { nodes, lossRate } = job
    const { metrics } = answer
    const cold = {
      table: 'Cold start within 2 s from one seed, until all see all',
      row: `${nodes} nodes, ${lossRate * 100} % loss`,
    }
    record({ ...cold, column: 'virtual time', unit: 's', better: 'lower', value: metrics.virtualMs / 1_000 })
    record({ ...cold, column: 'processor', unit: 's', better: 'lower', value: metrics.cpuSeconds })
    record({ ...cold, column: 'packets', unit: '', better: 'lower', value: metrics.packets })
    record({ ...cold, column: 'streams', unit: '', better: 'lower', value: metrics.streams })
    record({ ...cold, column: 'false deaths', unit: '', better: 'lower', value: metrics.falseDeaths })
  }
  bench.note(`\nCPU time of one process, measured in slices of ${SLICE_MS / 1_000} virtual seconds.`)
}
