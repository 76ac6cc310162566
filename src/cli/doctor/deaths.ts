/**
 * The `deaths` check of `doctor`. A death is a failure while it is recent and no other process has replaced the dead
 * one.
 */
import type { Member } from '../../membership/index.js'
import { TAG_BOOT_ID } from '../../membership/wire/tags.js'
import type { Death } from '../../node/diagnostics/death-log.js'
import type { Suggest } from '../suggestion.js'
import { passed } from './coverage.js'
import { type Finding, formatSpan, groupBy, type Problem, quoteNames, toFindings } from './finding.js'
import type { InstanceLoss } from './services.js'
import { isLive, RECENT_MS, type Snapshot } from './snapshot.js'

const FIX = 'read the end of its log, check for an out-of-memory kill, and start it again'
const ADDRESS_HINT =
  ". No node ever reached it at that address: if it is running, set its 'advertise' option to an address that other nodes can reach"

export function deathFindings(snapshot: Snapshot, lost: readonly InstanceLoss[], suggest: Suggest): Finding[] {
  const reported = groupBy(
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
  return [
    {
      text: `${when}: ${quoteNames(names)}; to remove '${first}' from the member list, ${suggest('forget', first)}`,
      remark: true,
    },
  ]
}
