/** Renders a result as text for a terminal. The tables and notes of each suite come first, and the summary comes last. */
import { summarize } from '../lib/statistics.ts'
import { formatNumber, renderTable } from '../lib/table.ts'
import { type Metric, type MetricTable, preliminaryReason, type Result, tablesOf } from './result.ts'
import { SUMMARY_HEAD, summaryOf } from './summary.ts'

export function renderTerminal(result: Result): string {
  const blocks = result.suites.flatMap(({ name, seconds, complete, notes, ownTables }) => [
    `\n== ${name}: ${seconds.toFixed(0)} s${complete ? '' : ', NOT COMPLETE'}`,
    ...(ownTables ? [] : tablesOf(result.figures, name).map(renderMetrics)),
    ...notes,
  ])
  return [...blocks, '', headline(result), ...renderSummary(result), ...closing(result)].join('\n')
}

function renderSummary(result: Result): string[] {
  const rows = summaryOf(result).flatMap(({ heading, lines }) => [
    [heading],
    ...lines.map(([label, ...cells]) => [`  ${label}`, ...cells]),
  ])
  return rows.length === 0 ? [] : [renderTable(SUMMARY_HEAD, rows)]
}

export function headline(result: Result): string {
  const { environment, complete } = result
  const { node, cpu, cores, commit, loadBefore, platform } = environment
  const reason = preliminaryReason(result)
  const warning = reason === undefined ? '' : `\nThe results are preliminary, because ${reason}.`
  const cut = complete ? '' : '\nINTERRUPTED: the results are partial'
  // Windows has no load average, and Node.js always reports 0 there.
  const load = platform.startsWith('win32') ? '' : `, load before ${loadBefore}`
  return `Node ${node} on ${cores} x ${cpu}, commit ${commit}${load}${warning}${cut}`
}

/** Formats the median, followed by the range if there was more than one repeat. */
export function cellText(cell: Metric | undefined, withUnit: boolean): string {
  if (cell === undefined) return '-'
  const { median, min, max, count } = summarize(cell.values)
  const unit = withUnit && cell.unit !== '' ? ` ${cell.unit}` : ''
  return count === 1
    ? `${formatNumber(median)}${unit}`
    : `${formatNumber(median)}${unit} (${formatNumber(min)}-${formatNumber(max)})`
}

/** Returns the header and rows of a table. The last column is the number of repeats in each row. */
export function gridOf(table: MetricTable): { readonly head: string[]; readonly rows: string[][] } {
  const { rows, columns, unit, cell } = table
  const counts = (row: string): number[] =>
    columns.map((column) => cell(row, column)?.values.length).filter((count) => count !== undefined)
  return {
    head: [unit ?? '', ...columns, 'n'],
    rows: rows.map((row) => {
      const [least, most] = [Math.min(...counts(row)), Math.max(...counts(row))]
      const cells = columns.map((column) => cellText(cell(row, column), unit === undefined))
      return [row, ...cells, least === most ? `${least}` : `${least}-${most}`]
    }),
  }
}

function renderMetrics(table: MetricTable): string {
  const { head, rows } = gridOf(table)
  return `\n${table.title}\n${renderTable(head, rows)}`
}

function closing({ misses, seconds }: Result): string[] {
  return [...misses.map((miss) => `MISSED: ${miss}`), `The run took ${seconds.toFixed(0)} s.`]
}
