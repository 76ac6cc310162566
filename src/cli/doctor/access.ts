/**
 * The `access` check of `doctor`: who may drain a node or change its keys. It produces only notes, because an open
 * cluster can be intended, for example in development.
 */
import { passed } from './coverage.js'
import { type Finding, type Problem, quoteNames, toFindings } from './finding.js'
import { reportOf, type Snapshot } from './snapshot.js'

export function accessFindings(snapshot: Snapshot): Finding[] {
  const note = (control: string, describe: (action: string) => string): Problem[] => {
    const names = snapshot.reports.filter(({ report }) => report.control === control).map(({ name }) => name)
    const action = `drain ${quoteNames(names)} or change ${names.length === 1 ? 'its' : 'their'} keys`
    return names.length === 0 ? [] : [{ text: describe(action), remark: true }]
  }
  const notes = [
    ...note(
      'anyone',
      (action) => `any caller may ${action}: in production, set the option 'operators' or SHOAL_OPERATOR_TOKENS`,
    ),
    ...note(
      'authorize',
      (action) =>
        `only the 'authorize' hook decides who may ${action}: check that it restricts shoal.node, or set the option 'operators'`,
    ),
  ]
  const ok = passed(snapshot, {
    covers: (probe) => reportOf(probe)?.control === 'operators',
    text: (node) => `on every ${node}, only operators may drain the node or change its keys`,
  })
  return toFindings('access', notes, ok)
}
