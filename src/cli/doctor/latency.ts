/**
 * The `latency` check of `doctor` names the methods whose own work is slow, as opposed to those that wait for them. It
 * reports only notes, because a method may be slow by design.
 */
import { isBuiltIn } from '../../node/services/built-in.js'
import { measuredOf } from '../service-map/service-graph.js'
import { type Measured, slowMsOf, summarize } from '../service-map/traffic-summary.js'
import { type Finding, groupBy, type Problem, quoteNames, toFindings } from './finding.js'
import { isCallFailure, type Probe, type Snapshot } from './snapshot.js'

/** Whether it is worth the time to measure the calls of this node by method. */
export function mayBeSlow(stats: Probe['stats']): boolean {
  return stats !== undefined && !isCallFailure(stats) && stats.inFlight > 0
}

export function latencyFindings({ answered }: Snapshot): Finding[] {
  const served = answered
    .flatMap(({ own, traffic }) => (own && traffic ? measuredOf({ name: own.name, traffic: [traffic] }) : []))
    .filter(({ row: { from, to } }) => from === undefined && to.kind === 'service' && !isBuiltIn(to.name))
    .sort((a, b) => b.row.own.sumMs - a.row.own.sumMs)
  const nameOf = ({ row }: Measured): string => `${row.to.name}.${row.method}`
  const byInstance = groupBy(served, (each) => `${each.node}\0${nameOf(each)}`)
  const slow = byInstance.filter((measured) => slowMsOf(summarize(measured).own) !== undefined).flat()
  const problems = groupBy(slow, nameOf).map((measured): Problem => {
    const { own } = summarize(measured)
    const ms = `${own?.isLowerBound ? 'at least ' : ''}${Math.round(slowMsOf(own) ?? 0)}`
    const where = quoteNames([...new Set(measured.map(({ node }) => node))])
    const text = `'${nameOf(measured[0])}' takes ${ms} ms on ${where}, not counting its shoal calls: check its handler and what that handler waits for`
    return { text, remark: true }
  })
  return toFindings('latency', problems, undefined)
}
