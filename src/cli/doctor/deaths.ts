/**
 * The `deaths` check of `doctor`. A death is a failure while it is recent and no other process has replaced the dead
 * one. A crash loop is a failure even while the process is running.
 */

import { splitBy } from '../../base/group-by.ts'
import { isBuiltIn } from '../../base/names.ts'
import { isLive } from '../../membership/core/member.ts'
import type { Member } from '../../membership/index.ts'
import { TAG_BOOT_ID } from '../../membership/wire/tags.ts'
import type { Crash, Death } from '../../node/diagnostics/death-log.ts'
import { RECENT_MS } from '../../node/diagnostics/retention.ts'
import type { Suggest } from '../suggestion.ts'
import { passed } from './coverage.ts'
import { type Finding, formatSpan, type Problem, quoteNames, toFindings } from './finding.ts'
import type { InstanceLoss } from './services.ts'
import type { Snapshot } from './snapshot.ts'

const LOOP_CRASHES = 3
/** A supervisor may start the next process this long before the crash is detected. */
const DETECTION_MS = 10_000
const FIX = 'read the end of its log, check for an out-of-memory kill, and start it again'
const ADDRESS_HINT =
  ". No node ever reached it at that address: if it is running, set its 'advertise' option to an address that other nodes can reach"

export function deathFindings(snapshot: Snapshot, lost: readonly InstanceLoss[], suggest: Suggest): Finding[] {
  const reported = splitBy(
    snapshot.reports.flatMap(({ report }) => report.deaths),
    ({ node }) => node,
  )
  const recent = reported
    .map(mergeReports)
    .filter(({ agoMs }) => agoMs < RECENT_MS)
    .sort((a, b) => a.agoMs - b.agoMs)
  const isRecent = new Set(recent.map(({ node }) => node))
  const earlier = [...snapshot.members.values()].filter(({ name, state }) => state === 'dead' && !isRecent.has(name))
  const problems = [
    ...restartProblems(snapshot, lost, isRecent),
    ...snapshot.justCrashed.map(crashProblem),
    ...recent.flatMap((death) => deathProblem(death, snapshot, lost, suggest) ?? []),
  ]
  // Any node reports the deaths of all nodes. Without a report, a node that has died and restarted goes unnoticed.
  const ok = passed(snapshot, {
    covers: () => snapshot.reports.length > 0,
    text: (node) => `no ${node} has died in the last ${formatSpan(RECENT_MS)}`,
  })
  return toFindings('deaths', [...problems, ...earlierDeathsNote(earlier, snapshot, suggest)], ok)
}

/** Finds crash loops, and restarts that no node saw as a death. A process may get a new name with each restart. */
function restartProblems({ reports, members }: Snapshot, lost: readonly InstanceLoss[], dead: Set<string>): Problem[] {
  const reported = reports.flatMap(({ report }) => report.crashes).filter(({ node }) => members.has(node))
  const crashes = splitBy(reported, ({ bootId }) => bootId).map(([crash]) => crash)
  const roleOf = ({ node }: Crash): string =>
    lost.find((each) => each.node === node && !isBuiltIn(each.service))?.service ?? node
  crashes.sort((a, b) => a.agoMs - b.agoMs)
  return splitBy(crashes, roleOf).flatMap(([latest, ...earlier]): Problem | [] => {
    // The processes of a loop ran one after another, whereas the processes that one deploy kills ran side by side.
    const loop: [Crash, ...Crash[]] = [latest]
    for (const crash of earlier)
      if (loop[0].agoMs + loop[0].upMs <= crash.agoMs + Math.min(DETECTION_MS, crash.upMs / 2)) loop.unshift(crash)
    const ago = `${formatSpan(latest.agoMs)} ago`
    const text = `crash loop: '${roleOf(latest)}' died ${loop.length} times in ${formatSpan(RECENT_MS)}, most recently ${ago}. Read the log of '${latest.node}', and check for an out-of-memory kill`
    if (loop.length >= LOOP_CRASHES) return { text }
    return dead.has(latest.node) ? [] : { text: `'${latest.node}' died or restarted ${ago}`, remark: true }
  })
}

/** Merges the reports of several nodes about one death, which they all learn of at almost the same time. */
function mergeReports(reported: readonly [Death, ...Death[]]): Death {
  const agoMs = Math.min(...reported.map((death) => death.agoMs))
  const before = Math.max(...reported.map((death) => death.before))
  return { ...reported[0], agoMs, before, wasReached: reported.some(({ wasReached }) => wasReached) }
}

function crashProblem({ name, address }: Member): Problem {
  return {
    text: `'${name}' has just died: it is suspected, and nothing is listening at ${address}; ${FIX}`,
    recheckKey: name,
  }
}

function deathProblem(
  { node, bootId, agoMs, before, wasReached }: Death,
  snapshot: Snapshot,
  lostAnywhere: readonly InstanceLoss[],
  suggest: Suggest,
): Problem | undefined {
  const member = snapshot.members.get(node)
  // Other checks report a process that was declared dead but is only stalled or partitioned.
  if (member === undefined || member.state === 'left' || (member.state === 'dead' && snapshot.present.has(node)))
    return undefined
  if (isLive(member) && (member.tags[TAG_BOOT_ID] ?? '') === bootId) return undefined
  const died = `'${node}' died ${formatSpan(agoMs)} ago`
  if (isLive(member)) return { text: `${died} and has restarted: check its log for the cause`, remark: true }
  const lost = lostAnywhere.filter((instance) => instance.node === node && instance.hasDied)
  const isReplaced = lost.length === 0 ? snapshot.liveCount >= before : lost.every(({ isReplaced }) => isReplaced)
  if (isReplaced)
    return { text: `${died}, and another node has replaced it: check its log for the cause`, remark: true }
  const services = lost.length === 0 ? '' : ` with ${quoteNames(lost.map(({ service }) => service))}`
  const fix = `${FIX}${wasReached ? '' : ADDRESS_HINT}. If it is permanently gone, ${suggest('forget', node)}`
  return { text: `${died} at ${member.address}${services}: ${fix}` }
}

function earlierDeathsNote(dead: readonly Member[], { reports, present }: Snapshot, suggest: Suggest): Problem[] {
  const names = dead.map(({ name }) => name).filter((name) => !present.has(name))
  const [first] = names
  if (first === undefined) return []
  const when = reports.length === 0 ? 'dead since an unknown time' : 'died earlier'
  const fix = `to remove '${first}' from the member list, ${suggest('forget', first)}`
  return [{ text: `${when}: ${quoteNames(names)}; ${fix}`, remark: true }]
}
