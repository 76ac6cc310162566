/** Prints the results of a load test, and judges them. */
import type { Screen } from '../screen.js'
import { formatNumber, printTable, sanitize } from '../text.js'
import type { LoadOptions } from './load-options.js'
import type { Latencies, LoadSummary } from './load-results.js'

export interface LoadReport extends LoadSummary {
  readonly seconds: number
  readonly callsPerSecond: number
  readonly lateCalls: number
}

const BAR_WIDTH = 40
/** A longer timeline shows only the seconds with a failure, a change of instances, or a call of over twice the p99. */
const FULL_TIMELINE_SECONDS = 60

export function printReport(screen: Screen, { service, method }: LoadOptions, report: LoadReport): void {
  const { calls, failed, seconds, callsPerSecond, histogram, failures, instances, timeline, p99Ms } = report
  const print = (header: readonly string[], rows: readonly (readonly string[])[]): void => {
    if (rows.length === 0) return
    screen.print('')
    printTable(screen, [header, ...rows])
  }
  const rate = `${formatNumber(callsPerSecond)} calls/s`
  screen.print(sanitize(`${service}.${method}: ${calls} calls in ${seconds.toFixed(1)} s, ${rate}, ${failed} failed`))
  print(
    ['INSTANCE', 'CALLS', 'FAILED', 'P50ms', 'P90ms', 'P99ms', 'MAXms'],
    [...instances.map((each) => latencyRow(each.node, each)), latencyRow('(all)', report)],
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
  print(
    ['FAILURE', 'EXECUTED', 'CALLS', 'FIRST MESSAGE'],
    failures.map((each) => [each.code, each.executed, String(each.calls), each.message]),
  )
  const notable = timeline.filter((each) => each.failed + each.changes.length > 0 || each.maxMs > 2 * (p99Ms ?? 0))
  const shown = timeline.length > FULL_TIMELINE_SECONDS ? notable : timeline
  print(
    ['SECOND', 'CALLS', 'FAILED', 'MAXms', 'INSTANCES'],
    shown.map((each) => [
      ...[each.second, each.calls, each.failed, each.maxMs].map(formatNumber),
      each.changes.join(', '),
    ]),
  )
  if (shown !== timeline) screen.note('the timeline leaves out the uneventful seconds; --json has every second')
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
