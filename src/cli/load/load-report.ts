/** Creates the report of a load test, prints it, and judges it. */
import type { Screen } from '../screen.ts'
import { formatNumber, printTable, sanitize } from '../text.ts'
import { type Capacity, capacityOf } from './capacity.ts'
import type { LoadGenerator } from './load-generator.ts'
import type { LoadOptions } from './load-options.ts'
import type { Latencies, LoadResults, LoadSummary, Succeeded } from './load-results.ts'

export interface LoadReport extends LoadSummary, Partial<Capacity> {
  readonly seconds: number
  readonly callsPerSecond: number
  readonly offeredPerSecond: number
  readonly succeeded: Succeeded
  readonly lateCalls: number
}

const BAR_WIDTH = 40
/** A longer timeline shows only the seconds with a failure, a change of instances, or a call of over twice the p99. */
const FULL_TIMELINE_SECONDS = 60
const LIMITS: Record<Capacity['limitedBy'], string> = {
  range: 'Every step held, so the range was the limit: raise --rate.',
  tool: 'This tool could not send the calls of the last step on time, so the service may take more.',
  stopped: 'The run was stopped, so the service may take more.',
  'max-failed': 'In the last step, more calls failed than --max-failed allows.',
  'max-p99': 'In the last step, the p99 was higher than --max-p99 allows.',
  'rising-latency': 'In the last step, the latency kept rising.',
}

/** Summarizes a run that has just ended or has just been stopped. */
export function createReport(generator: LoadGenerator, results: LoadResults): LoadReport {
  const { elapsedMs, sendingMs, lateCalls, steps } = generator
  const summary = results.summary()
  const seconds = Math.max(elapsedMs, sendingMs) / 1_000
  const ended = summary.histogram.reduce((sum, { calls }) => sum + calls, 0)
  const offeredPerSecond = (1_000 * (ended + generator.unansweredAges().length)) / sendingMs
  const succeeded = results.succeeded(sendingMs)
  generator.judgeSteps()
  const search = steps.length > 1 ? capacityOf(steps, seconds * 1_000) : {}
  return { seconds, callsPerSecond: ended / seconds, offeredPerSecond, lateCalls, ...summary, succeeded, ...search }
}

export function printReport(screen: Screen, { service, method }: LoadOptions, report: LoadReport): void {
  const { calls, failed, seconds, succeeded, histogram, failures, instances, timeline, p99Ms } = report
  const print = (header: readonly string[], rows: readonly (readonly string[])[]): void => {
    if (rows.length === 0) return
    screen.print('')
    printTable(screen, [header, ...rows])
  }
  const rate = `${formatNumber(report.offeredPerSecond)} offered/s, ${formatNumber(succeeded.callsPerSecond)} succeeded/s`
  screen.print(sanitize(`${service}.${method}: ${calls} calls in ${seconds.toFixed(1)} s, ${rate}, ${failed} failed`))
  print(
    ['INSTANCE', 'CALLS', 'FAILED', 'P50ms', 'P90ms', 'P99ms', 'MAXms'],
    [
      ...instances.map((each) => latencyRow(each.node, each)),
      latencyRow('(all)', report),
      latencyRow('(succeeded)', { ...succeeded, failed: 0 }),
    ],
  )
  const bar = (count: number): string => '#'.repeat(Math.ceil((BAR_WIDTH * count) / calls))
  print(
    ['LATENCY', 'CALLS', 'SHARE'],
    histogram.map((bin) => [
      bin.belowMs === null ? 'longer' : `< ${bin.belowMs} ms`,
      String(bin.calls),
      bar(bin.calls),
    ]),
  )
  const thrown = report.handlerErrors.map((each) => ({
    ...each,
    code: each.code === null ? 'REMOTE' : `REMOTE:${each.code}`,
    executed: 'yes',
  }))
  const errors = [...failures.filter(({ code }) => code !== 'REMOTE'), ...thrown].sort((a, b) => b.calls - a.calls)
  print(
    ['FAILURE', 'EXECUTED', 'CALLS', 'FIRST MESSAGE'],
    errors.map((each) => [each.code, each.executed, String(each.calls), each.message]),
  )
  const notable = timeline.filter((each) => each.failed + each.changes.length > 0 || each.maxMs > 2 * (p99Ms ?? 0))
  const shown = timeline.length > FULL_TIMELINE_SECONDS ? notable : timeline
  const hasChanges = timeline.some(({ changes }) => changes.length > 0)
  const changesColumn = (cell: string): string[] => (hasChanges ? [cell] : [])
  print(
    ['SECOND', 'CALLS', 'FAILED', 'MAXms', ...changesColumn('CHANGES')],
    shown.map((each) => [
      ...[each.second, each.calls, each.failed, each.maxMs].map(formatNumber),
      ...changesColumn(each.changes.join(', ')),
    ]),
  )
  if (shown !== timeline) screen.note('the timeline leaves out the uneventful seconds; --json has every second')
  const { steps, capacity, limitedBy } = report
  if (steps === undefined || limitedBy === undefined) return
  print(
    ['RATE', 'CALLS', 'FAILED', 'P50ms', 'P90ms', 'P99ms', 'MAXms', 'SUCCEEDED/S', 'RESULT'],
    steps.map(({ rate, calls, failed, succeeded, verdict }) => [
      ...latencyRow(formatNumber(rate), { ...succeeded, calls, failed }),
      formatNumber(succeeded.callsPerSecond),
      verdict,
    ]),
  )
  screen.print('')
  screen.print(`${capacity ? `Capacity: ${formatNumber(capacity)} calls/s` : 'No step held'}. ${LIMITS[limitedBy]}`)
}

function latencyRow(name: string, { calls, failed, p50Ms, p90Ms, p99Ms, maxMs }: Latencies): string[] {
  const values = [calls, failed, p50Ms, p90Ms, p99Ms, p50Ms === null ? null : maxMs]
  return [name, ...values.map((value) => (value === null ? '' : formatNumber(value)))]
}

/** Returns a sentence for each limit that the run has exceeded. */
export function exceededLimits({ maxFailedPercent, maxP99Ms }: LoadOptions, report: Latencies): string[] {
  const { calls, failed, p99Ms } = report
  const problems: string[] = []
  if (calls === 0) problems.push('no call has ended')
  if (100 * failed > maxFailedPercent * calls)
    problems.push(`${failed} of ${calls} calls failed, and --max-failed allows ${maxFailedPercent}%`)
  if (p99Ms !== null && maxP99Ms !== undefined && p99Ms > maxP99Ms)
    problems.push(`the p99 is ${formatNumber(p99Ms)} ms, and --max-p99 allows ${maxP99Ms} ms`)
  return problems
}
