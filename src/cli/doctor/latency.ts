/**
 * The `latency` check of `doctor` names the methods whose own work is slow, as opposed to those that wait for them. It
 * reports only notes, because a method may be slow by design.
 */
import { isBuiltIn } from '../../node/services/built-in.js'
import { type Measured, slowMsOf, summarize } from '../traffic-summary.js'
import { type Finding, groupBy, type Problem, quoteNames, toFindings } from './finding.js'
import { isCallFailure, type Probe, type Snapshot } from './snapshot.js'

/** Whether it is worth the time to measure the calls of this node by method. */
export function mayBeSlow(stats: Probe['stats']): boolean {
  return stats !== undefined && !isCallFailure(stats) && stats.inFlight > 0
}

export function latencyFindings({ answered }: Snapshot): Finding[] {
  const served = answered.flatMap(({ own, traffic }): Measured[] =>
    own === undefined || traffic === undefined
      ? []
      : traffic.rows
          .filter(({ from, to }) => from === undefined && to.kind === 'service' && !isBuiltIn(to.name))
          .map((row) => ({ row, node: own.name, windowMs: traffic.forMs })),
  )
  const slow = served.filter((each) => slowMsOf(summarize([each]).own) !== undefined)
  const problems = groupBy(slow, ({ row }) => `${row.to.name}.${row.method}`).map((measured): Problem => {
    const { to, method } = measured[0].row
    const ms = Math.round(slowMsOf(summarize(measured).own) ?? 0)
    const where = quoteNames(measured.map(({ node }) => node))
    const text = `'${to.name}.${method}' takes ${ms} ms on ${where}, not counting its shoal calls: check its handler and what that handler waits for`
    return { text, remark: true }
  })
  return toFindings('latency', problems, undefined)
}
