/**
 * The `defaults` check of `doctor`: which nodes do not set the option `defaults`. It produces only a note, because such
 * nodes work. A node that refuses to send its report is not named, because its options are unknown.
 */
import { type Finding, quoteNames, toFindings } from './finding.js'
import { lacksMethod, type Snapshot } from './snapshot.js'

export function defaultsFindings({ answered, reports }: Snapshot): Finding[] {
  const names = [
    ...reports.filter(({ report }) => report.defaults === undefined).map(({ name }) => name),
    ...answered.filter(({ stats, report }) => [stats, report].some(lacksMethod)).flatMap(({ own }) => own?.name ?? []),
  ]
  const text = `the option 'defaults' is not set on ${quoteNames(names)}: for safer behaviour, follow the steps in docs/defaults.md to set defaults: '1.5', which needs shoal 1.5 or later`
  return toFindings('defaults', names.length === 0 ? [] : [{ text, remark: true }], undefined)
}
