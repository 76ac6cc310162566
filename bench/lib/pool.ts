/**
 * A pool of worker processes that take simulation jobs from a shared queue. A failed job is reported and the other jobs
 * continue, on a new process if necessary. `runJobs` always ends the processes that it started.
 */
import { totalmem } from 'node:os'
import type { ManagedProcess, ProcessOwner } from '../../harness/process.ts'
import type { Job, JobResult, SimRequests } from './job.ts'

export interface PoolOptions {
  /** The path of the bundled worker program. */
  readonly file: string
  readonly processes: number
  readonly owner: ProcessOwner
  /** Called before each job. Returning false skips the job. */
  readonly onStart: (job: Job) => boolean
  readonly onResult: (index: number, result: JobResult) => void
  readonly onFailure: (job: Job, reason: string) => void
  /** Polled while a job runs. Returning true aborts the job without reporting a failure. */
  readonly isOverdue: (job: Job) => boolean
}

/** A thousand simulated nodes need more than the default heap. */
const HEAP_MIB = Math.floor((0.9 * totalmem()) / 2 ** 20)

const OVERDUE_POLL_MS = 1_000

export async function runJobs(jobs: readonly Job[], options: PoolOptions): Promise<void> {
  const queue = [...jobs.entries()]
  const lane = async (): Promise<void> => {
    let worker: ManagedProcess<SimRequests> | undefined
    try {
      for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
        const [index, job] = next
        if (!options.onStart(job)) continue
        if (worker?.isRunning !== true) worker = startWorker(options)
        const result = await runJob(worker, job, options)
        if (result !== undefined) options.onResult(index, result)
      }
    } finally {
      await worker?.kill()
    }
  }
  await Promise.all(Array.from({ length: Math.min(options.processes, jobs.length) }, lane))
}

async function runJob(
  worker: ManagedProcess<SimRequests>,
  job: Job,
  options: PoolOptions,
): Promise<JobResult | undefined> {
  let isAborted = false
  const watch = setInterval(() => {
    isAborted ||= options.isOverdue(job)
    if (isAborted) worker.signal('SIGKILL')
  }, OVERDUE_POLL_MS)
  try {
    return await worker.requestWithin(Number.POSITIVE_INFINITY, 'run', job)
  } catch (error) {
    if (!isAborted) options.onFailure(job, error instanceof Error ? error.message : String(error))
    return undefined
  } finally {
    clearInterval(watch)
  }
}

function startWorker({ file, owner }: PoolOptions): ManagedProcess<SimRequests> {
  const execArgv = [`--max-old-space-size=${HEAP_MIB}`]
  return owner.fork(file, { name: 'simulation worker', execArgv, stderr: 'inherit' })
}
