/** Names the methods and subscribers whose concurrency slots are all taken, for the `calls` check of `doctor`. */
import { pluralize } from '../text.ts'
import { type FullSlots, sumUnfinished, type UnfinishedSum } from '../unfinished-calls.ts'
import { formatSpan, type Problem, quoteNames } from './finding.ts'
import type { Snapshot } from './snapshot.ts'

export function fullSlotProblems(snapshot: Snapshot): Problem[] {
  const rows = snapshot.reports.flatMap(({ name, report }) => report.unfinished.map((row) => ({ ...row, node: name })))
  const sums = sumUnfinished(rows)
  const callers = sums.flatMap(({ full, callers }) => (full?.isStuck ? callers : []))
  // Handlers that wait for a stuck method are not the cause, so they come last.
  const rankOf = ({ kind, name }: UnfinishedSum): number =>
    Number(callers.some(({ from }) => from.kind === kind && from.name === name))
  return sums.sort((a, b) => rankOf(a) - rankOf(b)).flatMap((sum) => (sum.full ? problemOf(sum, sum.full) : []))
}

function problemOf({ kind, name, method, running, oldestMs }: UnfinishedSum, full: FullSlots): Problem {
  const subjects = {
    service: `'${name}.${method}'`,
    group: `the group '${name}'`,
    pattern: `a subscriber of '${name}'`,
  }
  const limit = full.isServiceLimit ? ' of its service' : ''
  const blocked = full.waiting > 0 ? `${full.waiting} waiting` : `${pluralize(full.dropped, 'event')} refused`
  const counts = `${running} running, the oldest for ${formatSpan(oldestMs ?? 0)}, and ${blocked}`
  const text = `${subjects[kind]} has no free slot${limit} on ${quoteNames(full.nodes)} (${counts})`
  const fix = 'Check what the handlers are waiting for, and give that work a timeout'
  if (full.isStuck) {
    const slowest = (full.slowestMs ?? 0) < 1_000 ? 'less than 1 s' : formatSpan(full.slowestMs ?? 0)
    const evidence = `nothing has finished for ${formatSpan(full.quietMs)}, although the slowest run so far took ${slowest}`
    return { text: `${text} and is stuck: ${evidence}. ${fix}`, recheckKey: `stuck ${subjects[kind]}` }
  }
  const advice =
    full.stuckNodes.length > 0
      ? `it seems to be stuck on ${quoteNames(full.stuckNodes)}. ${fix}`
      : "this is normal for long-running work. Otherwise check the handlers, add instances, or raise 'maxInFlight'"
  return { text: `${text}: ${advice}`, remark: true }
}
