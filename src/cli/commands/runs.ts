/**
 * The `runs` command shows the latest run and the latest success of each `shoal/once` job. Each node knows only some
 * runs, so their answers are merged.
 */

import { splitBy } from '../../base/group-by.ts'
import type { ClusterClient } from '../../client/cluster-client.ts'
import { type JobStatus, type LastRun, noOutcomes } from '../../once/job-log.ts'
import { ONCE_SERVICE, OUTCOMES } from '../../once/lease.ts'
import { CliError } from '../cli-error.ts'
import type { Screen } from '../screen.ts'
import { formatDuration, jsonLine, printTable } from '../text.ts'
import type { ListingOptions } from './members.ts'

/** How far the clock of the machine that runs the command may be behind the clocks of the nodes. */
const CLOCK_SKEW_MS_MAX = 60_000
const HEADER = ['JOB', 'STATE', 'AGO', 'NODE', 'LAST-SUCCESS', 'FAILED', 'MISSED', 'ID']

/** Throws a CliError if nodes use `shoal/once` and none of them answers. */
export async function showRuns(
  client: ClusterClient,
  screen: Screen,
  { json, now, timeoutMs }: ListingOptions & { readonly timeoutMs: number },
): Promise<void> {
  const rpc = await client.rpc()
  const answers = await rpc.calls.callCbAll(ONCE_SERVICE, 'jobs', [], { timeout: timeoutMs, signal: screen.signal })
  const refusals = answers.flatMap((answer) => ('error' in answer ? [`${answer.node}: ${answer.error.message}`] : []))
  if (answers.length > 0 && refusals.length === answers.length)
    throw new CliError('failed', `no node reported its runs; ${refusals[0]}`)
  const reported = answers.flatMap((answer) => ('value' in answer && Array.isArray(answer.value) ? answer.value : []))
  const jobs = mergeJobs(reported, now)
  if (json) screen.print(jsonLine(jobs))
  else if (jobs.length === 0) screen.note(answers.length === 0 ? 'no node uses shoal/once' : 'nothing has run yet')
  else printTable(screen, [HEADER, ...jobs.map((job) => formatRow(job, now))], screen.columns())
  if (refusals.length > 0) screen.note(`${refusals.length} of ${answers.length} nodes did not respond; ${refusals[0]}`)
}

function formatRow({ job, last, missed, lastSuccessAt, outcomes }: JobStatus, now: number): string[] {
  const ago = (at: number | null): string => (at === null ? '' : formatDuration(now - at))
  const totals = [ago(lastSuccessAt), `${outcomes.failed}`, `${missed}`]
  if (last === null) return [job, 'never', '', '', ...totals, '']
  return [job, last.isOver ? (last.outcome ?? 'ended') : 'running', ago(last.at), last.node, ...totals, last.id]
}

/** Merges the answers of all nodes into one status per job. Drops invalid values. */
export function mergeJobs(reported: readonly unknown[], now: number): JobStatus[] {
  const byJob = splitBy(reported.filter(isJobStatus), ({ job }) => job)
  return byJob.map((reports) => mergeJob(reports[0].job, reports, now)).sort((a, b) => (a.job < b.job ? -1 : 1))
}

function mergeJob(job: string, reports: readonly JobStatus[], now: number): JobStatus {
  // A time in the future comes from a wrong clock, and is used only if no node reports a plausible time.
  const isInFuture = (at: number): number => Number(at > now + CLOCK_SKEW_MS_MAX)
  const newestFirst = (a: number, b: number): number => isInFuture(a) - isInFuture(b) || b - a
  const newest = (field: 'lastSuccessAt' | 'lastFailureAt'): number | null =>
    reports
      .map((report) => report[field])
      .filter(isNumber)
      .sort(newestFirst)[0] ?? null
  const sum = (select: (report: JobStatus) => unknown): number =>
    reports
      .map(select)
      .filter(isNumber)
      .reduce((total, count) => total + count, 0)

  const detail = ({ isOver, outcome }: LastRun): number => Number(isOver === true) + Number(outcome !== null)
  const [last = null] = reports
    .flatMap(({ last }) => (last === null ? [] : [last]))
    .map((run) => ({ ...run, outcome: OUTCOMES.find((outcome) => outcome === run.outcome) ?? null }))
    .sort((a, b) => newestFirst(a.at, b.at) || detail(b) - detail(a))
  const outcomes = noOutcomes()
  for (const outcome of OUTCOMES) outcomes[outcome] = sum((report) => report.outcomes?.[outcome])
  const missed = sum((report) => report.missed)
  return { job, last, missed, lastSuccessAt: newest('lastSuccessAt'), lastFailureAt: newest('lastFailureAt'), outcomes }
}

function isNumber(value: unknown): value is number {
  return Number.isFinite(value)
}

function isJobStatus(value: unknown): value is JobStatus {
  const { job, last, missed } = (value ?? {}) as Partial<JobStatus>
  const isRun = typeof last?.id === 'string' && typeof last.node === 'string' && isNumber(last.at)
  return typeof job === 'string' && isNumber(missed) && (last === null || isRun)
}
