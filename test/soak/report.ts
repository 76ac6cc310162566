/** Formats the counts and the verdict of a soak. */
import {
  type Check,
  type Evidence,
  HEAP_MINUTES,
  jobDurations,
  loginEventsOf,
  MIB,
  mediansOf,
  operationsOf,
  type Sample,
} from './checker.ts'
import { KINDS } from './journal.ts'

const EXAMPLES_MAX = 5
const COLUMNS = ['started', 'executions', 'succeeded', "'no'", "'maybe'", "'yes'", 'unanswered']

export function report(
  { journals, savedUpdates, faults, samples, minutes }: Evidence,
  checks: readonly Check[],
  counts: Readonly<Record<string, number>> = {},
): string {
  const operations = operationsOf(journals, savedUpdates)
  const entries = journals.flatMap((journal) => journal.entries)
  const rows = KINDS.map((kind) => {
    const ofKind = operations.filter((operation) => operation.kind === kind)
    const count = (...outcomes: unknown[]): number =>
      ofKind.filter((it) => outcomes.includes(it.answer?.outcome)).length
    const executions = ofKind.reduce((sum, { executors }) => sum + executors.length, 0)
    const failures = [count('no'), count('maybe'), count('yes'), count(undefined)]
    return row(kind, [ofKind.length, executions, count('ok', 'accepted'), ...failures])
  })
  const jobs = entries.flatMap((entry) => (entry.type === 'executed' && entry.job !== undefined ? [entry.job] : []))
  const alarmDelays = entries.flatMap((entry) => (entry.type === 'reminded' ? [entry.at - entry.dueAt] : []))
  const logins = loginEventsOf(journals, operations)
  return [
    row('', COLUMNS),
    ...rows,
    '',
    `Processes: ${tally(journals.map(({ version }) => `${version} version`))}`,
    `Faults: ${tally(faults)}`,
    `Error codes: ${tally(operations.flatMap(({ answer }) => answer?.code ?? []))}`,
    `Warnings of the nodes: ${tally(entries.flatMap((entry) => (entry.type === 'warning' ? [entry.code] : [])))}`,
    `Job IDs that ran on a second node (not judged, because jobs are best effort): ${jobs.length - new Set(jobs).size}`,
    `New subscriptions that received the event of their next call: ${logins.filter(({ event }) => event.executors.length > 0).length} of ${logins.length}`,
    `Saves of keyed state that met another writer: ${entries.filter(({ type }) => type === 'conflict').length}`,
    ...Object.entries(counts).map(([title, count]) => `${title}: ${count}`),
    `Longest delay of an alarm (not judged): ${alarmDelays.reduce((a, b) => Math.max(a, b), 0)} ms`,
    `Longest runOnce: ${[...jobDurations(journals).values()].reduce((a, b) => Math.max(a, b), 0)} ms`,
    ...Object.entries(samples).flatMap(([name, ofProcess]) => sampleLines(name, ofProcess)),
    ...(minutes >= HEAP_MINUTES
      ? []
      : ['The heap is not judged, because the run was too short to get past the warm-up.']),
    '',
    ...checks.flatMap(({ rule, violations }) => [
      violations.length === 0 ? `ok      ${rule}` : `FAILED  ${rule} (violations: ${violations.length})`,
      ...violations.slice(0, EXAMPLES_MAX).map((violation) => `          ${violation}`),
    ]),
  ].join('\n')
}

function row(label: string, cells: readonly (string | number)[]): string {
  return label.padEnd(16) + cells.map((cell) => String(cell).padStart(11)).join('')
}

/** Counts equal values, as in "kill 3, overload 2". */
function tally(values: readonly string[]): string {
  const counts = new Map<string, number>()
  for (const value of values) counts.set(value, (counts.get(value) ?? 0) + 1)
  const cells = [...counts].map(([value, count]) => `${value} ${count}`)
  return cells.sort().join(', ') || 'none'
}

function sampleLines(name: string, samples: readonly Sample[]): string[] {
  const line = (title: string, field: keyof Sample, unit: number): string[] => {
    const medians = Object.values(mediansOf(samples, field) ?? {}).map((value) => (value / unit).toFixed(2))
    return medians.length === 0 ? [] : [`${title} of ${name}, in each third of the run: ${medians.join(', ')}`]
  }
  return [
    ...line('Heap (MiB)', 'heap', MIB),
    ...line('Buffers within the heap (MiB)', 'buffers', MIB),
    ...line('Private memory (MiB)', 'private', MIB),
    ...line('CPU time of a call (times a fixed workload)', 'callCost', 1),
  ]
}
