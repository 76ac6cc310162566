/**
 * The `alarms` check of `doctor` names the alarms of `shoal/keyed` that are overdue. Their age alone is only a note,
 * because one key can fail for good, and a backlog can be draining.
 */
import { splitBy } from '../../base/group-by.ts'
import type { NodeReport } from '../../node/diagnostics/report.ts'
import { pluralize } from '../text.ts'
import { type Finding, formatSpan, type Problem, quoteNames, toFindings } from './finding.ts'
import type { Snapshot } from './snapshot.ts'

const OVERDUE_MS = 60_000
/** Fewer alarms can fail in a row by chance, or for reasons of their own. */
const FAILING_MIN = 10
/** A node lists the alarms for which it has no handler under this name, even if other nodes run them. */
const NO_HANDLER = '(no handler)'

type Gauge = NodeReport['alarms'][number] & { readonly node: string }

/** The due alarms of one service and name. */
interface Backlog {
  readonly service: string
  readonly alarm: string
  readonly due: number
  readonly ageMs: number
  /** The counts of the nodes that show a broken handler. */
  readonly failing: readonly Gauge[]
}

export function alarmFindings({ reports }: Snapshot): Finding[] {
  const gauges = reports.flatMap(({ name, report }) => report.alarms.map((each) => ({ ...each, node: name })))
  const overdue = splitBy(gauges, ({ service, alarm }) => `${service}\0${alarm}`)
    .map(backlogOf)
    .filter(({ ageMs }) => ageMs >= OVERDUE_MS)
  const named = new Set(overdue.filter(({ alarm }) => alarm !== NO_HANDLER).map(({ service }) => service))
  const distinct = overdue.filter(({ service, alarm }) => alarm !== NO_HANDLER || !named.has(service))
  return toFindings('alarms', distinct.map(problemOf))
}

/** Every node counts the due alarms of the whole store, but only its own failures. */
function backlogOf(gauges: readonly [Gauge, ...Gauge[]]): Backlog {
  const [{ service, alarm }] = gauges
  const of = (name: string): Gauge[] => gauges.filter(({ metric }) => metric === `shoal.keyed.${name}`)
  const largest = (name: string): number => Math.max(0, ...of(name).map(({ value }) => value))
  // A node that runs the alarm and reports no failures may just have succeeded, so the other counts are not added up.
  const failsEverywhere = of('failing').length >= of('due').length
  const failing = of('failing').filter(({ value }) => failsEverywhere || value >= FAILING_MIN)
  return { service, alarm, due: largest('due'), ageMs: 1_000 * largest('due.age'), failing }
}

function problemOf({ service, alarm, due, ageMs, failing }: Backlog): Problem {
  const backlog = `due for ${pluralize(due, 'key')}, the oldest for ${formatSpan(ageMs)}`
  if (alarm === NO_HANDLER) return { text: `alarms of '${service}' that have no handler are ${backlog}`, remark: true }
  const text = `the alarm '${alarm}' of '${service}' is ${backlog}`
  const failed = failing.reduce((sum, { value }) => sum + value, 0)
  if (Math.min(due, failed) < FAILING_MIN) return { text, remark: true }
  const nodes = quoteNames(failing.map(({ node }) => node))
  return {
    text: `${text}. On ${nodes}, it has failed for ${failed} new keys since it last succeeded: read the cause of the fault SERVICE_FAILED in the log`,
  }
}
