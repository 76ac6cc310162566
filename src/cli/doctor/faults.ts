/** The `faults` check of `doctor` repeats what the nodes have noticed themselves. It reports only notes. */
import { type Finding, formatSpan, groupBy, quoteNames, toFindings } from './finding.js'
import type { Snapshot } from './snapshot.js'

/** Other checks describe these faults in more detail. */
const COVERED_CODES: ReadonlySet<string> = new Set(['STALLED', 'TLS_EXPIRES', 'GROUP_BEHIND'])

export function faultFindings({ reports }: Snapshot): Finding[] {
  const faults = reports
    .flatMap(({ name, report }) => report.faults?.map((each) => ({ ...each, name })) ?? [])
    .filter(({ code }) => !COVERED_CODES.has(code))
    .sort((a, b) => a.agoMs - b.agoMs)
  const notes = groupBy(faults, ({ code }) => code).map((group) => {
    const [{ code, text, agoMs }] = group
    const reported = `${quoteNames(group.map(({ name }) => name))} reported ${code}, most recently ${formatSpan(agoMs)} ago`
    return { text: `${reported}: ${text || 'see the log'}`, remark: true }
  })
  return toFindings('faults', notes, undefined)
}
