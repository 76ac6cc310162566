/**
 * The `latency` check of `doctor` names the methods whose own work is slow, as opposed to those that wait for them. It
 * reports only notes, because a method may be slow by design.
 */
import { splitBy } from '../../base/group-by.js'
import { isBuiltIn } from '../../base/names.js'
import { measuredOf } from '../service-map/service-graph.js'
import { type Measured, slowMsOf, summarize } from '../service-map/traffic-summary.js'
import { type Finding, quoteNames, toFindings } from './finding.js'
import { slowStore } from './keyed-store.js'
import { describeSaturation } from './processes.js'
import { isCallFailure, type Probe, reportOf, type Snapshot, statsOf } from './snapshot.js'

/** Whether it is worth the time to measure the calls of this node by method. */
export function mayBeSlow(stats: Probe['stats']): boolean {
  return stats !== undefined && !isCallFailure(stats) && stats.inFlight > 0
}

export function latencyFindings(snapshot: Snapshot): Finding[] {
  return toFindings(
    'latency',
    slowMethods(servedCalls(snapshot), snapshot).map((text) => ({ text, remark: true })),
    undefined,
  )
}

/** Returns the handled calls, with the most own time first. `caller` limits them to a service and its dependencies. */
export function servedCalls({ answered }: Snapshot, caller?: string): Measured[] {
  const all = answered.flatMap(({ own, traffic }) =>
    own && traffic ? measuredOf({ name: own.name, traffic: [traffic] }) : [],
  )
  const reached = new Set([caller])
  for (const name of reached)
    for (const { row } of all) if (row.from && row.from.name === name) reached.add(row.to.name)
  return all
    .filter(({ row }) => caller === undefined || reached.has(row.to.name))
    .filter(({ row: { from, to } }) => from === undefined && to.kind === 'service' && !isBuiltIn(to.name))
    .sort((a, b) => b.row.own.sumMs - a.row.own.sumMs)
}

/** Describes each method whose own work is slow on some instance. */
export function slowMethods(served: readonly Measured[], snapshot: Snapshot): string[] {
  const nameOf = ({ row }: Measured): string => `${row.to.name}.${row.method}`
  const byInstance = splitBy(served, (each) => `${each.node}\0${nameOf(each)}`)
  const slow = byInstance.filter((measured) => slowMsOf(summarize(measured).own) !== undefined).flat()
  return splitBy(slow, nameOf).map((measured) => {
    const { own } = summarize(measured)
    const ms = `${own?.isLowerBound ? 'at least ' : ''}${Math.round(slowMsOf(own) ?? 0)}`
    const nodes = [...new Set(measured.map(({ node }) => node))]
    const took = `'${nameOf(measured[0])}' takes ${ms} ms on ${quoteNames(nodes)}, not counting its shoal calls`
    const store = slowStore(nodes, snapshot)
    const condition = store === undefined ? '' : 'if this method does not use keyed state, '
    const text = `${took}: ${condition}check its handler and what that handler waits for`
    const [saturated] = saturatedLoops(nodes, snapshot)
    return [saturated, store, text].filter((cause) => cause !== undefined).join('. In addition, ')
  })
}

/** A saturated event loop makes every handler of its node slow, so it is named before the handler. */
function saturatedLoops(nodes: readonly string[], { answered }: Snapshot): string[] {
  return answered.flatMap((probe) => {
    const name = probe.own?.name ?? ''
    return nodes.includes(name) ? (describeSaturation(name, statsOf(probe), reportOf(probe)) ?? []) : []
  })
}
