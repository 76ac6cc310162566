/**
 * The `mass-start` suite. It simulates many nodes that start, resume, merge or leave at once on a shared machine, and
 * pods with a CPU limit that start, scale up or are replaced. It measures the convergence time and the traffic.
 */

import { MASS_EVENTS, type MassEventRun } from '../../harness/sim/mass-start.ts'
import { POD_EVENTS, type PodEventRun } from '../../harness/sim/pod-events.ts'
import { type JobResults, resultsOf, runBenchJobs } from '../lib/bench-jobs.ts'
import { describeMassEvent, type Job } from '../lib/job.ts'
import { type BenchOptions, seedsOr } from '../lib/options.ts'
import type { Bench, Suite } from '../lib/suite.ts'

const MACHINE_NOTE = `
Rows with a speed: virtual time on one machine, which has one core per 50 nodes, and at least two. Every node provides one minimal service. Up to 100 nodes, every node also has 1 to 15 services of up to 80 methods. In larger clusters, 20 nodes have such services.
A message costs 0.1 ms plus 0.25 ms per kilobyte, and a start costs 100 ms. On TCP streams between members that know each other, a kilobyte costs 0.05 ms. All costs are divided by the speed.`
const POD_NOTE = `
Rows with a CPU limit: virtual time, counted from the last start. Every pod has 1 to 15 services of up to 80 methods. A scale-up begins with a tenth of the pods. A pool replacement replaces all pods but the first, in four batches that are 30 s apart.
A packet costs 0.1 ms plus 0.25 ms per kilobyte. A TCP message costs 0.4 ms, plus 0.07 ms per kilobyte to write and 0.15 ms to read. Listing an instance costs 0.09 ms, and the first join of a pod costs 350 ms.`

export const massStartSuite: Suite = {
  name: 'mass-start',
  description: 'simulated: many nodes start, resume, merge or leave at once, on slow CPUs and in small pods',
  plan: (options) => ({ steps: jobsFor(options).length, seconds: options.quick ? 40 : 540 }),
  run: runMassStarts,
}

function jobsFor(options: BenchOptions): Job[] {
  return seedsOr(options, options.quick ? 1 : options.repeats)
    .flatMap((seed) => [...machineRuns(options, seed), ...podRuns(options, seed)])
    .map((run) => ({ kind: 'mass-start', run }))
}

function machineRuns({ simulated: nodes, massStart }: BenchOptions, seed: number): MassEventRun[] {
  const events = MASS_EVENTS.filter((event) => massStart.events.includes(event))
  return massStart.speeds.flatMap((speed) => events.map((event) => ({ event, nodes, speed, seed, isRealistic: true })))
}

function podRuns({ simulated: nodes, massStart }: BenchOptions, seed: number): PodEventRun[] {
  const { quotas, discoveries } = massStart
  return POD_EVENTS.filter((event) => massStart.events.includes(event)).flatMap((event) =>
    quotas.flatMap((millicores) => discoveries.map((discovery) => ({ event, nodes, millicores, discovery, seed }))),
  )
}

async function runMassStarts(bench: Bench): Promise<void> {
  const jobs = jobsFor(bench.options)
  await runBenchJobs(bench, jobs, { isOptional: () => true, report: (answers) => report(bench, jobs, answers) })
}

function report(bench: Bench, jobs: readonly Job[], answers: JobResults): void {
  for (const { job, answer } of resultsOf(jobs, answers, 'mass-start')) {
    const { nodes, seed } = job.run
    const { settledMs, packets, processorMs, falseDeaths } = answer.metrics
    const row = {
      table: `${nodes} nodes, until convergence`,
      row: describeMassEvent(job.run),
      better: 'lower',
    } as const
    const timeout = `${row.row}, seed ${seed}: did not converge within 200 s`
    if (settledMs !== undefined) bench.record({ ...row, column: 'after', unit: 's', value: settledMs / 1_000 })
    else bench.miss(timeout)
    bench.record({ ...row, column: 'packets each', unit: '', value: packets })
    bench.record({ ...row, column: 'processor each', unit: 'ms', value: processorMs })
    bench.record({ ...row, column: 'false deaths', unit: '', value: falseDeaths })
  }
  const { speeds, quotas } = bench.options.massStart
  if (speeds.length > 0) bench.note(MACHINE_NOTE)
  if (quotas.length > 0) bench.note(POD_NOTE)
}
