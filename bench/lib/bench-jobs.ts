/** Runs the simulation jobs of a suite on the worker pool, and reports progress and failures to the benchmark. */
import { describeJob, type Job, type JobResult } from './job.ts'
import { runJobs } from './pool.ts'
import type { Bench } from './suite.ts'

/** The results in job order. A job that failed, was skipped or did not finish has `undefined`. */
export type JobResults = readonly (JobResult | undefined)[]

export interface JobOptions {
  /** Records the results. It is called once when the suite ends, even if the run is interrupted. */
  readonly report: (results: JobResults) => void
  /** Default: the value of `--jobs`. */
  readonly processes?: number
  /** Selects the jobs that are skipped or aborted once the suite has used up its time budget. Default: none. */
  readonly isOptional?: (job: Job) => boolean
}

/** Resolves when all jobs have finished. A failed job is reported as a miss. */
export async function runBenchJobs(
  bench: Bench,
  jobs: readonly Job[],
  { report, processes = bench.options.jobs, isOptional = () => false }: JobOptions,
): Promise<void> {
  const results: (JobResult | undefined)[] = jobs.map(() => undefined)
  bench.atEnd(() => report(results))
  await runJobs(jobs, {
    file: await bench.program('sim'),
    processes,
    owner: bench.owner,
    onStart: (job) => {
      if (isOptional(job) && bench.isOverBudget()) return false
      bench.step(describeJob(job))
      return true
    },
    onResult: (index, result) => {
      results[index] = result
    },
    isOverdue: (job) => isOptional(job) && bench.isOverBudget(),
    onFailure: (job, reason) => bench.miss(`${describeJob(job)}: ${reason}`),
  })
}

/** Pairs the jobs of one kind with their results, omitting jobs that have no result. */
export function resultsOf<K extends JobResult['kind']>(
  jobs: readonly Job[],
  answers: JobResults,
  kind: K,
): { readonly job: Job & { readonly kind: K }; readonly answer: JobResult & { readonly kind: K } }[] {
  return jobs.flatMap((job, i) => {
    const answer = answers[i]
    if (answer?.kind !== kind || job.kind !== kind) return []
    return [{ job: job as Job & { readonly kind: K }, answer: answer as JobResult & { readonly kind: K } }]
  })
}
