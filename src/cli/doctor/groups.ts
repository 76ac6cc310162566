/** The `groups` check of `doctor` finds events that wait for a consumer group. */
import { splitBy } from '../../base/group-by.ts'
import { pluralize } from '../text.ts'
import { BACKLOG_MIN } from '../thresholds.ts'
import { passed } from './coverage.ts'
import { type Finding, formatSpan, type Problem, quoteNames, toFindings } from './finding.ts'
import { reportOf, type Snapshot } from './snapshot.ts'

export function groupFindings(snapshot: Snapshot): Finding[] {
  const backlogs = snapshot.reports.flatMap(({ name, report }) => report.groups.map((each) => ({ ...each, name })))
  if (backlogs.length === 0) return []
  const stranded = backlogs.filter(({ heldWithoutMember }) => heldWithoutMember > 0)
  const problems = splitBy(stranded, ({ group }) => group).map((held): Problem => {
    const { group } = held[0]
    const count = held.reduce((sum, { heldWithoutMember }) => sum + heldWithoutMember, 0)
    const events = quoteNames([...new Set(held.flatMap((each) => each.events))])
    const expiresInMs = Math.min(...held.flatMap((each) => each.expiresInMs ?? []))
    const text = [
      `the group '${group}' has no member for ${pluralize(count, 'waiting event')} (${events})`,
      ` on ${quoteNames(held.map(({ name }) => name))}`,
      Number.isFinite(expiresInMs) ? `, and the first will be dropped in ${formatSpan(expiresInMs)}` : '',
      ': start a process that subscribes with this group',
    ].join('')
    return { text, recheckKey: `group ${group}` }
  })
  const waiting = backlogs.filter(
    ({ group, held, queued }) => held + queued > 0 && !stranded.some((each) => each.group === group),
  )
  const behind = splitBy(waiting, ({ group }) => group).flatMap((held): Problem | [] => {
    const { group } = held[0]
    const count = held.reduce((sum, each) => sum + each.held + each.queued, 0)
    const waits = `the group '${group}' has ${pluralize(count, 'waiting event')} on ${quoteNames(held.map(({ name }) => name))}`
    const problem = held.find((each) => each.problem)?.problem
    if (problem !== undefined) return { text: `${waits}, and ${problem}`, recheckKey: `group ${group}` }
    const text = `${waits}, because its members are slow or failing: check their handlers, or add members`
    return count < BACKLOG_MIN ? [] : { text, remark: true }
  })
  const claim = passed(snapshot, {
    covers: (probe) => reportOf(probe) !== undefined,
    text: (node) => `no ${node} holds a backlog of events for a group`,
  })
  return toFindings('groups', [...problems, ...behind], claim)
}
