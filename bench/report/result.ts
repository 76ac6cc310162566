/**
 * The format of a saved benchmark result. All reports and comparisons are pure functions of a result. A metric (saved
 * under `figures`) is one table cell with one value per repeat. The version increases whenever an older reader would
 * misread a newer file.
 */
import type { Environment } from '../lib/environment.ts'

export const RESULT_FORMAT = 'shoal-bench'
export const RESULT_VERSION = 1

/** Metrics in this column form the summary of a run. Each is one line, under the heading that its `table` gives. */
export const SUMMARY_COLUMN = 'summary'

export type Better = 'lower' | 'higher' | 'neither'

export interface MetricKey {
  readonly suite: string
  /** The title of the suite's table that contains the metric. */
  readonly table: string
  readonly row: string
  readonly column: string
}

export interface Metric extends MetricKey {
  /** The unit of the values, such as `ms`, `us` or `1/s`. */
  readonly unit: string
  readonly better: Better
  /** One value per repeat, in order. */
  readonly values: readonly number[]
}

export interface Line {
  readonly name: string
  readonly points: readonly (readonly [x: number, y: number])[]
}

export interface Chart {
  readonly suite: string
  readonly title: string
  /** For `bars`, the x value of a point is the index of its group. */
  readonly kind: 'lines' | 'bars'
  readonly x: Axis
  readonly y: Axis
  readonly lines: readonly Line[]
  /** Names of the groups of bars. */
  readonly groups?: readonly string[]
}

export interface Axis {
  readonly title: string
  readonly scale: 'linear' | 'log'
}

export interface SuiteReport {
  readonly name: string
  readonly seconds: number
  /** False if the suite was interrupted or failed partway. */
  readonly complete: boolean
  /** Lines of text that explain the metrics. */
  readonly notes: readonly string[]
  /** Set if the notes contain formatted tables, which replace the generated ones. */
  readonly ownTables: boolean
}

export interface Result {
  readonly format: typeof RESULT_FORMAT
  readonly version: typeof RESULT_VERSION
  readonly environment: Environment
  readonly options: Readonly<Record<string, unknown>>
  readonly seconds: number
  /** False if the run was interrupted, so that the result is partial. */
  readonly complete: boolean
  readonly suites: readonly SuiteReport[]
  readonly figures: readonly Metric[]
  readonly charts: readonly Chart[]
  /** Failed checks and missed targets, each prefixed with the name of its suite. */
  readonly misses: readonly string[]
}

/** Returns why a result is preliminary and must not be published, or `undefined` if the result is final. */
export function preliminaryReason({ environment, options, complete, suites }: Result): string | undefined {
  if (environment.loadBefore > 1)
    return `the load average before the run was ${environment.loadBefore}, which is above 1`
  if (options['quick'] === true) return 'the run used --quick'
  if (!complete || suites.some((suite) => !suite.complete)) return 'the run did not finish'
  if (suites.some(({ notes }) => notes.some((note) => note.includes('Unreliable:'))))
    return 'the run marked a measurement as unreliable'
  return undefined
}

/** Returns the key by which a metric is matched between runs. */
export function metricId({ suite, table, row, column }: MetricKey): string {
  return [suite, table, row, column].join(' / ')
}

/** Parses a saved result, and gives its metrics their current labels. Throws if the text has another format or version. */
export function parseResult(text: string, name: string): Result {
  const value = parseJson(text, name)
  const { format, version } = (typeof value === 'object' && value !== null ? value : {}) as Partial<Result>
  if (format !== RESULT_FORMAT) throw new Error(`${name} is not a benchmark result`)
  if (version !== RESULT_VERSION) {
    throw new Error(
      `${name} has version ${version} of the result format, but this benchmark reads version ${RESULT_VERSION}`,
    )
  }
  return value as Result
}

/** Skips a byte order mark, and the banner that `npm run` prints before redirected output. */
function parseJson(text: string, name: string): unknown {
  try {
    return JSON.parse(text.replace(/^\s*(?:> .*\s+)*/, ''))
  } catch (cause) {
    throw new Error(`${name} is not a benchmark result, because it is not complete JSON in UTF-8`, { cause })
  }
}

/** Groups the metrics of a suite into tables, in the order in which the tables first appear. The summary is left out. */
export function tablesOf(figures: readonly Metric[], suite: string): MetricTable[] {
  const mine = figures.filter((metric) => metric.suite === suite && metric.column !== SUMMARY_COLUMN)
  return [...new Set(mine.map(({ table }) => table))].map((title) => {
    const cells = mine.filter(({ table }) => table === title)
    const units = [...new Set(cells.map(({ unit }) => unit))]
    return {
      title,
      rows: [...new Set(cells.map(({ row }) => row))],
      columns: [...new Set(cells.map(({ column }) => column))],
      unit: units.length === 1 ? units[0] : undefined,
      cell: (row, column) => cells.find((metric) => metric.row === row && metric.column === column),
    }
  })
}

export interface MetricTable {
  readonly title: string
  readonly rows: readonly string[]
  readonly columns: readonly string[]
  /** The unit of the table, if all cells have the same unit. */
  readonly unit: string | undefined
  readonly cell: (row: string, column: string) => Metric | undefined
}
