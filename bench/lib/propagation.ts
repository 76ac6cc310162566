/** Turns the times at which nodes observed an event into table rows (first, median, p99 and last) and chart curves. */
import type { Line } from '../report/result.ts'
import { quantile } from './statistics.ts'
import type { Bench } from './suite.ts'

/** Milliseconds from an event until each observer saw it, or `undefined` for an observer that timed out. */
export type Times = readonly (number | undefined)[]

const COLUMNS: readonly (readonly [column: string, q: number])[] = [
  ['first', 0],
  ['half', 0.5],
  ['99 %', 0.99],
  ['all', 1],
]
const POINTS_MAX = 200

/** Collects the times of all repeats by row, records their metrics, and draws one curve per row. */
export class PropagationTimes {
  readonly #bench: Bench
  readonly #table: string
  readonly #lossy: boolean
  readonly #pooled = new Map<string, number[]>()
  readonly #unseen = new Map<string, number>()

  /** With `lossy`, observers that timed out are recorded as a percentage. Otherwise they are reported as a miss. */
  constructor(bench: Bench, table: string, lossy: boolean = false) {
    this.#bench = bench
    this.#table = table
    this.#lossy = lossy
  }

  /** Adds one repeat. A quantile is omitted if it falls on an observer that timed out. */
  add(row: string, times: Times): void {
    const seen = times.filter((time) => time !== undefined).sort((a, b) => a - b)
    const missing = times.length - seen.length
    if (this.#lossy) {
      const value = (100 * seen.length) / times.length
      this.#bench.record({ table: this.#table, row, column: 'in time, %', unit: '%', better: 'higher', value })
    } else if (missing > 0) this.#bench.miss(`${row}: ${missing} of ${times.length} observers timed out`)
    this.#pooled.set(row, [...(this.#pooled.get(row) ?? []), ...seen])
    this.#unseen.set(row, (this.#unseen.get(row) ?? 0) + missing)
    // Observers that timed out are sorted last, so that the quantiles cover all observers.
    const sorted = [...seen, ...Array.from({ length: missing }, () => Number.POSITIVE_INFINITY)]
    for (const [column, q] of COLUMNS) {
      const value = q === 0 ? sorted[0] : quantile(sorted, q)
      if (value === undefined || !Number.isFinite(value)) continue
      this.#bench.record({ table: this.#table, row, column, unit: 'ms', better: 'lower', value })
    }
  }

  /** Returns the percentage of observers that knew of the event over time, pooled over all repeats. */
  curve(row: string): Line {
    const times = [...(this.#pooled.get(row) ?? [])].sort((a, b) => a - b)
    const total = times.length + (this.#unseen.get(row) ?? 0)
    const every = Math.max(1, Math.ceil(times.length / POINTS_MAX))
    const points = times
      .map((time, index): readonly [number, number] => [time, (100 * (index + 1)) / total])
      .filter((_point, index) => index % every === 0 || index === times.length - 1)
    return { name: row, points }
  }

  /** Draws a chart of these rows, omitting rows without any time. */
  chart(title: string, rows: readonly string[], scale: 'linear' | 'log'): void {
    const lines = rows.map((row) => this.curve(row)).filter(({ points }) => points.length > 0)
    if (lines.length === 0) return
    const y = { title: '% of observers informed', scale: 'linear' } as const
    this.#bench.chart({ title, kind: 'lines', x: { title: 'ms', scale }, y, lines })
  }
}
