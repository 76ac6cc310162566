/**
 * Finds calls that fail or are refused, for the `calls` check of `doctor`. The callee's report is preferred. Reports of
 * callers add what a callee cannot see, such as calls that never arrive.
 */
import type { FailingCalls } from '../../node/diagnostics/stats-history.js'
import { isBuiltIn } from '../../node/services/built-in.js'
import { formatSpan, groupBy, type Problem, percent, quoteNames } from './finding.js'
import type { Snapshot } from './snapshot.js'

/** Below this count or this fraction of calls, failures produce only a note. */
const COUNT_MIN = 2
const SHARE_MIN = 0.05
/**
 * A problem counts as resolved if this many more calls would have failed since the last failure, at the earlier failure
 * rate.
 */
const MISSED_FAILURES = 10
const QUIET_MS = 3_000

/**
 * The codes that are taken from the callee's report. Other codes result from a deployment or from one caller's mistake,
 * and matter only if the caller reports that the call finally failed.
 */
const CALLEE_CODES: ReadonlySet<string> = new Set(['REMOTE', 'DEADLINE_EXCEEDED', 'OVERLOADED', 'UNAUTHORIZED'])

const FIXES: Readonly<Record<string, string>> = {
  REMOTE: "Check the log of that node; list errors that are thrown on purpose under 'errors' in the contract",
  DEADLINE_EXCEEDED: 'Check what the handlers are waiting for, or raise the timeout of the callers',
  OVERLOADED:
    "The service is overloaded: start more instances or reduce the load. If 'maxInFlight' refused the calls and the instances have CPU to spare, raise it",
  UNAUTHORIZED: "Check the caller's name and headers against the 'authorize' hook of that node",
  NO_INSTANCES: 'Start an instance, or correct the name, version or zone that callers ask for',
  NOT_PROVIDED: 'Call a node that provides the service',
  NO_METHOD: 'Deploy a version that has the method, or correct its name',
  UNAVAILABLE: 'Fix the cause given in the message, or start another instance',
  DRAINING: 'Start another instance, or resume the drained node',
  UNREACHABLE: 'Check that the called node is running, and that its RPC port is open to this caller',
  CONNECTION_LOST: 'Check whether the called node crashed or stalled, and check the network between the nodes',
  TOO_LARGE: 'Send less data per call, or use a stream',
}

interface ReportedFailure extends FailingCalls {
  readonly reporter: string
}

export function failingCallProblems({ reports }: Snapshot): Problem[] {
  const of = (side: 'served' | 'made'): ReportedFailure[] =>
    reports.flatMap(({ name, report }) => report[side].map((failing) => ({ ...failing, reporter: name })))
  const served = of('served').filter(({ code }) => CALLEE_CODES.has(code))
  const reporters = new Set(reports.map(({ name }) => name))
  const made = of('made').filter(({ service, code, node }) => {
    // INVALID_ARGUMENT is ignored, because a gateway forwards the bad input of its users. For REMOTE, only the callee
    // knows for certain which errors its contract declares.
    if (isBuiltIn(service) || code === 'INVALID_ARGUMENT' || (code === 'REMOTE' && reporters.has(node))) return false
    return !served.some((failure) => failure.service === service && failure.code === code && isSerious(failure))
  })
  const keyOf = (failure: ReportedFailure): string => `${failure.service}\0${failure.code}\0${isSerious(failure)}`
  const problems = (failures: readonly ReportedFailure[], side: 'served' | 'made'): Problem[] =>
    groupBy(failures, keyOf).map((group) => problemOf(group, side))
  return [...problems(served, 'served'), ...problems(made, 'made')]
}

function shareOf({ count, calls }: Pick<ReportedFailure, 'count' | 'calls'>): number {
  return count / Math.max(1, count, calls)
}

function isSerious(failure: ReportedFailure): boolean {
  const whileFailing = shareOf({ count: failure.count, calls: failure.calls - failure.callsSince })
  const isResolved = failure.agoMs > QUIET_MS && failure.callsSince * whileFailing >= MISSED_FAILURES
  return failure.count >= COUNT_MIN && shareOf(failure) >= SHARE_MIN && !isResolved
}

function problemOf(group: readonly [ReportedFailure, ...ReportedFailure[]], side: 'served' | 'made'): Problem {
  const sum = (name: 'count' | 'calls'): number => group.reduce((total, failure) => total + failure[name], 0)
  const [count, calls] = [sum('count'), Math.max(sum('count'), sum('calls'))]
  const { service, code, message, agoMs } = group.reduce((one, other) => (other.agoMs < one.agoMs ? other : one))
  const reporters = quoteNames(group.toSorted((a, b) => shareOf(b) - shareOf(a)).map(({ reporter }) => reporter))
  const callees = [...new Set(group.map(({ node }) => node))].filter((node) => node !== '')
  const to = callees.length === 0 ? '' : ` to ${quoteNames(callees)}`
  const where = side === 'served' ? `on ${reporters}` : `from ${reporters}${to}`
  const verb = code === 'OVERLOADED' || code === 'UNAUTHORIZED' ? 'were refused' : 'failed'
  const what = `${count} of ${calls} calls of ${service === '' ? 'other services' : `'${service}'`} ${where} ${verb} with ${code}`
  const when = `${percent(count / calls)} in ${formatSpan(Math.max(...group.map(({ forMs }) => forMs)))}, most recently ${formatSpan(agoMs)} ago`
  const text = `${what} (${when}): ${message}`
  if (!isSerious(group[0])) return { text, remark: true }
  return { text: Object.hasOwn(FIXES, code) ? `${text}. ${FIXES[code]}` : text }
}
