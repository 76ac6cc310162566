/** What happened to the jobs of one `shoal/once` simulation, and the checks that this history must pass. */
import type { Outcome } from '../../../src/once/lease.ts'

export interface Job {
  readonly id: string
  readonly retry: boolean
  /** Whether the job throws when its signal is aborted, runs to its end, or throws by itself at its end. */
  readonly behaviour: 'obeys' | 'ignores' | 'throws'
  readonly durationMs: number
  readonly runs: JobRun[]
}

export interface JobRun {
  readonly node: string
  readonly startedAt: number
  /** Undefined while the work is running. */
  outcome?: Outcome
  endedAt?: number
}

export interface Fault {
  readonly code: string
  readonly message: string
}

export interface Period {
  readonly from: number
  to: number
}

export function hasOutcome({ runs }: Job, ...outcomes: Outcome[]): boolean {
  return runs.some(({ outcome }) => outcome !== undefined && outcomes.includes(outcome))
}

/** Returns a sentence for each promise that was broken for this job. */
export function checkJob(
  job: Job,
  allFaults: readonly Fault[],
  partitions: readonly Period[],
  hasQuorum: boolean,
): string[] {
  const { id, retry, runs } = job
  const faults = allFaults.filter(({ message }) => message.startsWith(`'${id}'`))
  const isReported = ({ node }: JobRun, code: string): boolean =>
    faults.some((fault) => fault.code === code && fault.message.includes(`node '${node}'`))
  const isInPartition = ({ startedAt, endedAt = Number.POSITIVE_INFINITY }: JobRun): boolean =>
    partitions.some(({ from, to }) => startedAt <= to && endedAt >= from)

  const problems: string[] = []
  if (retry && !hasOutcome(job, 'succeeded', 'failed')) problems.push('neither succeeded nor failed')
  // A process can crash after its lease was confirmed and before the work starts. Without `retry`, that run is lost.
  const isReportedLost = faults.some(
    ({ code, message }) => code === 'NOT_RUN' && message.includes('may not have finished'),
  )
  if (runs.length === 0 && !isReportedLost) problems.push('never ran')
  // Each side of a partition may run the job once, and each reported takeover allows one more run. With a quorum, only
  // a job with `retry` may run again, because its first run can end where the majority does not learn of that.
  const takeovers = runs.slice(0, -1).filter((run) => retry && isReported(run, 'RUN_INTERRUPTED')).length
  const sides =
    1 + partitions.filter(({ from, to }) => runs.some((run) => run.startedAt >= from && run.startedAt <= to)).length
  if (runs.length > (hasQuorum && !retry ? 1 : sides + takeovers)) problems.push('ran too often')
  for (const run of runs) {
    // A run that only one side of a partition knows can be lost together with that side's only arbiter.
    const mustBeReported = run.outcome === 'aborted' || (run.outcome === 'lost' && !isInPartition(run))
    if (mustBeReported && !isReported(run, retry ? 'RUN_INTERRUPTED' : 'NOT_RUN'))
      problems.push(`was ${run.outcome} on ${run.node} without a report`)
  }
  const history = runs
    .map(({ node, startedAt, outcome }) => `${node} at ${Math.round(startedAt)} ${outcome}`)
    .join(', ')
  return problems.map((problem) => `${id} ${problem} (retry: ${retry}; runs: ${history})`)
}
