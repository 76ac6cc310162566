/** Explains the calls that a service refuses because of overload, or that time out, for the `calls` check of `doctor`. */
import { splitBy } from '../../base/group-by.js'
import { describeHotKey, findHotKey } from '../hot-key.js'
import { type Measured, summarize } from '../service-map/traffic-summary.js'
import { percent, quoteNames } from './finding.js'
import { slowStore } from './keyed-store.js'
import { servedCalls, slowMethods } from './latency.js'
import { lostInstances } from './services.js'
import type { Snapshot } from './snapshot.js'

const DOMINANT_SHARE = 0.6
const MISSING_SHARE = 1 / 4
const LOOP_BUSY = 0.9
const LISTED_MAX = 3

/** Whether every caller that was refused is a node that reports no failed call to the service. */
export function haveCallersSucceeded(service: string, snapshot: Snapshot): boolean {
  const hasSucceeded = (caller: string): boolean =>
    snapshot.reports.some(
      ({ name, report }) =>
        name === caller && !report.made.some((each) => each.service === service && isLoadFailure(each.code)),
    )
  return refusingNodes(service, snapshot).every(({ report }) => {
    const refused = report.callers.filter((each) => each.service === service && each.wasRefused)
    return refused.length > 0 && refused.every(({ caller }) => hasSucceeded(caller))
  })
}

function isLoadFailure(code: string): boolean {
  return code === 'OVERLOADED' || code === 'DEADLINE_EXCEEDED'
}

/** Returns the probable cause with its fix, or undefined if there is no evidence for any cause. */
export function overloadCause(
  service: string,
  failingNodes: readonly string[],
  snapshot: Snapshot,
): string | undefined {
  const known =
    missingInstances(service, snapshot) ?? dominantClient(service, snapshot) ?? starvedLoop(service, snapshot)
  return (
    hotKey(service, failingNodes, snapshot, known) ??
    known ??
    slowHandler(service, snapshot) ??
    slowStore(failingNodes, snapshot)
  )
}

/** Like `overloadCause`, for calls that time out. */
export function timeoutCause(service: string, failingNodes: readonly string[], snapshot: Snapshot): string | undefined {
  return (
    hotKey(service, failingNodes, snapshot) ??
    slowMethods(servedCalls(snapshot, service), snapshot)[0] ??
    slowStore(failingNodes, snapshot)
  )
}

/** Describes the busiest event loop, the handler times and the largest callers, as far as they were measured. */
export function overloadMeasurements(service: string, snapshot: Snapshot): string[] {
  // A node reports a utilization of 0 if it has no measurement.
  const loops = refusingNodes(service, snapshot)
    .filter(({ report }) => report.loopBusy > 0)
    .sort((a, b) => b.report.loopBusy - a.report.loopBusy)
    .map(({ name, report }) => `the event loop of '${name}' is ${percent(report.loopBusy)} busy`)
  const times = methodsOf(service, snapshot)
    .map((measured) => ({ method: measured[0].row.method, ...summarize(measured) }))
    .sort((a, b) => b.refused - a.refused)
    .flatMap(({ method, latency, own }) => {
      if (latency === undefined || own === undefined) return []
      const ms = `${latency.isLowerBound ? 'at least ' : ''}${Math.round(latency.meanMs)}`
      return `'${service}.${method}' takes ${ms} ms including queueing (own time ${Math.round(own.meanMs)} ms)`
    })
  const callers = callersOf(service, snapshot)
    .filter(([caller]) => caller !== '')
    .map(([caller, share]) => `'${caller}' makes ${percent(share)} of the calls`)
  return [...loops.slice(0, 1), ...times.slice(0, LISTED_MAX), ...callers.slice(0, LISTED_MAX)]
}

/** The calls of a popular key pile up in any slowdown, so a `known` cause or a slow dependency or store is named first. */
function hotKey(
  service: string,
  failingNodes: readonly string[],
  snapshot: Snapshot,
  known?: string,
): string | undefined {
  const unfinished = snapshot.reports
    .flatMap(({ name, report }) => report.unfinished.map((row) => ({ ...row, node: name })))
    .filter(({ kind, name }) => kind === 'service' && name === service)
  const hot = findHotKey(unfinished, methodsOf(service, snapshot).flat(), failingNodes)
  if (hot === undefined) return undefined
  const text = `${describeHotKey(hot)} of '${service}.${hot.method}' on '${hot.node}'. All calls with one affinity key go to the same instance, so limit or speed up those calls, or split the key`
  const dependencies = servedCalls(snapshot, service).filter(({ row }) => row.to.name !== service)
  const first = known ?? slowMethods(dependencies, snapshot)[0] ?? slowStore([hot.node], snapshot)
  return first === undefined ? text : `${first}. In addition, ${text}`
}

function missingInstances(service: string, snapshot: Snapshot): string | undefined {
  const own = snapshot.instances.filter((each) => each.service === service)
  const idle = own.filter(({ status }) => status !== 'running' && status !== 'starting')
  const lost = lostInstances(snapshot).filter((each) => each.service === service && each.hasDied && !each.isReplaced)
  const missing = [...idle, ...lost.map(({ node }) => ({ node, status: 'lost' }))]
  if (missing.length === 0 || missing.length < MISSING_SHARE * (own.length + lost.length)) return undefined
  const statuses = [...new Set(missing.map(({ status }) => status))].join(' or ')
  return `instances are missing: it is ${statuses} on ${quoteNames(missing.map(({ node }) => node))}. Resume or replace them`
}

/** Returns the callers with their shares of the calls, with the largest first. The caller '' stands for many. */
function callersOf(service: string, { reports }: Snapshot): [caller: string, share: number][] {
  const tables = reports.map(({ report }) => report.callers.filter((each) => each.service === service))
  const count = tables.filter(({ length }) => length > 0).length
  const shares = new Map<string, number>()
  for (const { caller, share } of tables.flat()) shares.set(caller, (shares.get(caller) ?? 0) + share / count)
  return [...shares].sort(([, a], [, b]) => b - a)
}

/** A member, or the only caller of a service, often makes most of the calls by design. */
function dominantClient(service: string, snapshot: Snapshot): string | undefined {
  const [largest, second] = callersOf(service, snapshot)
  const [caller = '', share = 0] = largest ?? []
  if (caller === '' || snapshot.members.has(caller) || second === undefined || share < DOMINANT_SHARE) return undefined
  return `the client '${caller}' makes ${percent(share)} of its calls. Slow that caller down, or give its calls priority: 'low'`
}

function starvedLoop(service: string, snapshot: Snapshot): string | undefined {
  const starved = refusingNodes(service, snapshot).filter(({ report }) => report.loopBusy >= LOOP_BUSY)
  if (starved.length === 0) return undefined
  return `the event loop of ${quoteNames(starved.map(({ name }) => name))} is starved. Give the process more CPU, or start more instances`
}

function slowHandler(service: string, snapshot: Snapshot): string | undefined {
  const refused = methodsOf(service, snapshot).filter((measured) => summarize(measured).refused > 0)
  const [slow] = slowMethods(refused.flat(), snapshot)
  return slow && `${slow}. More instances would add load to a slow database`
}

function methodsOf(service: string, snapshot: Snapshot): [Measured, ...Measured[]][] {
  const served = servedCalls(snapshot).filter(({ row }) => row.to.name === service)
  return splitBy(served, ({ row }) => row.method)
}

function refusingNodes(service: string, { reports }: Snapshot): Snapshot['reports'] {
  return reports.filter(({ report }) =>
    report.served.some((each) => each.service === service && each.code === 'OVERLOADED'),
  )
}
