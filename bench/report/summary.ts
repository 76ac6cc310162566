/** Builds the one-screen summary of a run. The terminal, HTML and Markdown reports all show these lines. */
import { summarize } from '../lib/statistics.ts'
import { formatNumber } from '../lib/table.ts'
import { type Metric, type Result, SUMMARY_COLUMN } from './result.ts'

export const SUMMARY_HEAD: readonly string[] = ['Summary', 'median', 'min', 'max', 'n']

export interface SummarySection {
  readonly heading: string
  /** Each line has the cells that `SUMMARY_HEAD` names. */
  readonly lines: readonly (readonly string[])[]
}

/** Returns the sections in the order of their first sample, or no section if the suites have no summary. */
export function summaryOf({ figures }: Result): SummarySection[] {
  const metrics = figures.filter(({ column }) => column === SUMMARY_COLUMN)
  return [...new Set(metrics.map(({ table }) => table))].map((heading) => ({
    heading,
    lines: metrics.filter(({ table }) => table === heading).map(lineOf),
  }))
}

function lineOf({ row, unit, values }: Metric): string[] {
  const { median, min, max, count } = summarize(values)
  return [`${row} (${unit})`, ...[median, min, max].map(formatNumber), `${count}`]
}
