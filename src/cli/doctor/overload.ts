/** Explains the calls that a service refuses because of overload, for the `calls` check of `doctor`. */
import { percent, quoteNames } from './finding.js'
import { slowMethods } from './latency.js'
import { lostInstances } from './services.js'
import type { Snapshot } from './snapshot.js'

/** A member often makes most of the calls to a service by design, so it needs a larger share than a client. */
const DOMINANT_SHARE = { client: 0.6, member: 0.9 }
const MISSING_SHARE = 1 / 4
const LOOP_BUSY = 0.9

/** Whether every caller that was refused is a node that reports no failed call to the service. */
export function haveCallersSucceeded(service: string, { reports }: Snapshot): boolean {
  const refusing = reports.filter(({ report }) =>
    report.served.some((each) => each.service === service && each.code === 'OVERLOADED'),
  )
  const hasSucceeded = (caller: string): boolean =>
    reports.some(
      ({ name, report }) =>
        name === caller && !report.made.some((each) => each.service === service && isLoadFailure(each.code)),
    )
  return refusing.every(({ report }) => {
    const refused = report.callers?.filter((each) => each.service === service && each.wasRefused) ?? []
    return refused.length > 0 && refused.every(({ caller }) => hasSucceeded(caller))
  })
}

function isLoadFailure(code: string): boolean {
  return code === 'OVERLOADED' || code === 'DEADLINE_EXCEEDED'
}

/** Returns the probable cause with its fix, or undefined if there is no evidence for any cause. */
export function overloadCause(service: string, snapshot: Snapshot): string | undefined {
  const flood = dominantCaller(service, snapshot)
  return (
    missingInstances(service, snapshot) ??
    (flood?.isClient && flood.hasRivals ? flood.text : undefined) ??
    starvedLoop(service, snapshot) ??
    slowHandler(service, snapshot) ??
    flood?.text
  )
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

function dominantCaller(service: string, { reports, members }: Snapshot) {
  const tables = reports.map(({ report }) => report.callers?.filter((each) => each.service === service) ?? [])
  const count = tables.filter(({ length }) => length > 0).length
  const shares = new Map<string, number>()
  for (const { caller, share } of tables.flat()) shares.set(caller, (shares.get(caller) ?? 0) + share / count)
  const [caller = '', share = 0] = [...shares].find(([, each]) => each >= DOMINANT_SHARE.client) ?? []
  const [isClient, hasRivals] = [!members.has(caller), shares.size > 1]
  if (caller === '' || (!isClient && (!hasRivals || share < DOMINANT_SHARE.member))) return undefined
  const text = `the ${isClient ? 'client' : 'node'} '${caller}' makes ${percent(share)} of its calls. Slow that caller down, or give its calls priority: 'low'`
  return { isClient, hasRivals, text }
}

function starvedLoop(service: string, { reports, instances }: Snapshot): string | undefined {
  const starved = reports.filter(
    ({ name, report }) =>
      (report.loopBusy >= LOOP_BUSY || (report.lags ?? 0) > 0) &&
      instances.some((each) => each.service === service && each.node === name),
  )
  if (starved.length === 0) return undefined
  return `the event loop of ${quoteNames(starved.map(({ name }) => name))} is starved. Give the process more CPU, or start more instances`
}

function slowHandler(service: string, snapshot: Snapshot): string | undefined {
  const [slow] = slowMethods(snapshot, service)
  return slow && `${slow}. More instances would add load to a slow database`
}
