/**
 * The `mass-start` suite. It simulates many nodes that start, resume, merge or leave at once, and
 * measures whether slower CPUs increase the traffic.
 */

import { MASS_EVENTS } from '../../harness/sim/mass-start.js'
import { type JobResults, resultsOf, runBenchJobs } from '../lib/bench-jobs.js'
import type { Job } from '../lib/job.js'
import { type BenchOptions, seedsOr } from '../lib/options.js'
import type { Bench, Suite } from '../lib/suite.js'

const SLOWEST = 1 / 10
const SPEEDS = [SLOWEST, 1 / 4, 1 / 2, 1]
/** At the slowest speed, a start of more nodes may not converge, because the oldest member cannot send all the records. */
const CONVERGING_NODES_MAX = 50

export const massStartSuite: Suite = {
  name: 'mass-start',
  alias: 'crowd',
  description: 'simulated: many nodes start, resume, merge or leave at once, on slow and fast CPUs',
  plan: (options) => ({ steps: jobsFor(options).length, seconds: options.quick ? 40 : 540 }),
  run: runMassStarts,
}

/** The slowest jobs come first, so that the workers finish at about the same time. */
function jobsFor(options: BenchOptions): Job[] {
  const { quick, simulated: nodes, repeats } = options
  return seedsOr(options, quick ? 1 : repeats).flatMap((each) =>
    SPEEDS.flatMap((speed) =>
      MASS_EVENTS.map(
        (event): Job => ({ kind: 'mass-start', run: { event, nodes, speed, seed: each, isRealistic: true } }),
      ),
    ),
  )
}

async function runMassStarts(bench: Bench): Promise<void> {
  const jobs = jobsFor(bench.options)
  await runBenchJobs(bench, jobs, { isOptional: () => true, report: (answers) => report(bench, jobs, answers) })
}

function report(bench: Bench, jobs: readonly Job[], answers: JobResults): void {
  for (const { job, answer } of resultsOf(jobs, answers, 'mass-start')) {
    const { event, nodes, speed, seed } = job.run
    const { settledMs, packets, processorMs, falseDeaths } = answer.metrics
    const row = {
      table: `${nodes} nodes, until convergence`,
      row: `${event}, speed ${speed}`,
      better: 'lower',
    } as const
    const timeout = `${row.row}, seed ${seed}: did not converge within 200 s`
    if (settledMs !== undefined) bench.record({ ...row, column: 'after', unit: 's', value: settledMs / 1_000 })
    else if (event === 'start' && speed === SLOWEST && nodes > CONVERGING_NODES_MAX)
      bench.note(`KNOWN LIMIT: ${timeout}`)
    else bench.miss(timeout)
    bench.record({ ...row, column: 'packets each', unit: '', value: packets })
    bench.record({ ...row, column: 'processor each', unit: 'ms', value: processorMs })
    bench.record({ ...row, column: 'false deaths', unit: '', value: falseDeaths })
  }
  bench.note(
    '\nEvery node provides one minimal service. Up to 100 nodes, every node also has 1 to 15 services of up to 80 methods. In larger clusters, 20 nodes have such services.',
  )
  bench.note(
    'Virtual time. There is one core per 50 nodes, and at least two. A message costs 0.1 ms plus 0.25 ms per kilobyte, and a start costs 100 ms. On TCP streams between members that know each other, a kilobyte costs 0.05 ms. All costs are divided by the speed.',
  )
}
