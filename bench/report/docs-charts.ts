/**
 * Draws the two charts of docs/benchmarks.md from results of the `peers` suite. Each chart is a standalone SVG file
 * with its own background, so that it is legible on both light and dark pages.
 */
import { CALL_PARTS, COLUMNS } from '../lib/peer-measurements.ts'
import { type Summary, summarize } from '../lib/statistics.ts'
import { labelOf, rounded } from './docs-tables.ts'
import { type MetricTable, type Result, tablesOf } from './result.ts'
import { escapeText } from './svg.ts'

interface DocsChart {
  readonly file: string
  readonly showsTable: (title: string) => boolean
  /** Each panel shows one column of the table, with one bar per row, on a linear scale of its own. */
  readonly panels: readonly { readonly column: string; readonly title: string }[]
}

const CHARTS: readonly DocsChart[] = [
  {
    file: 'bench-calls.svg',
    showsTable: (title) => title === CALL_PARTS.production.table,
    panels: [
      { column: COLUMNS.throughput.title, title: `Calls per second, ${COLUMNS.throughput.title} (higher is better)` },
      { column: COLUMNS.median.title, title: 'Median latency in µs, one call at a time (lower is better)' },
    ],
  },
  {
    file: 'bench-membership.svg',
    showsTable: (title) => /^Time until all \d+ processes/.test(title),
    panels: [
      { column: 'join', title: 'A node joins (ms, lower is better)' },
      { column: 'leave', title: 'A node leaves gracefully (ms)' },
      { column: 'kill', title: 'A process is killed (ms)' },
    ],
  },
]

/** Raw TCP is a limit and not an alternative, and its bar would dwarf the others. */
const OMITTED_ROW = 'raw TCP'
const LAYOUT = { width: 840, margin: 20, barLeft: 230, barMax: 360, row: 24, heading: 36 } as const
const COLORS = { panel: '#17252e', border: '#3d5361', text: '#fff', faint: '#a9bcc8', shoal: '#3cc7c0' } as const

/** Draws each chart from the last result that has its table. Throws if no chart can be drawn. */
export function docsCharts(results: readonly Result[]): { readonly file: string; readonly svg: string }[] {
  const tables = results.flatMap((result) => tablesOf(result.figures, 'peers').map((table) => ({ result, table })))
  const charts = CHARTS.flatMap((chart) => {
    const source = tables.findLast(({ table }) => chart.showsTable(table.title))
    return source === undefined ? [] : [{ file: chart.file, svg: draw(chart, source.table, source.result) }]
  })
  if (charts.length > 0) return charts
  throw new Error("these results contain no data for the charts; run 'peers' or 'peers --only membership' first")
}

function draw({ panels }: DocsChart, table: MetricTable, { environment }: Result): string {
  const { width, margin, barLeft, barMax, row, heading } = LAYOUT
  let y: number = heading
  const parts = [`<text x="${margin}" y="${y}" font-size="18" font-weight="700">${escapeText(table.title)}</text>`]
  for (const { column, title } of panels) {
    y += heading
    parts.push(`<text x="${margin}" y="${y}" font-weight="700">${escapeText(title)}</text>`)
    const bars = barsOf(table, column)
    const longest = Math.max(...bars.map(({ median }) => median))
    for (const { name, median, min, max, count } of bars) {
      y += row
      const length = Math.max(1, Math.round((barMax * median) / (longest || 1)))
      const fill = name.startsWith('shoal') ? COLORS.shoal : COLORS.faint
      parts.push(
        `<text x="${barLeft - 10}" y="${y}" text-anchor="end">${escapeText(labelOf(name))}</text>`,
        `<rect x="${barLeft}" y="${y - 13}" width="${length}" height="16" fill="${fill}"/>`,
        `<text x="${barLeft + length + 8}" y="${y}">${rounded(median)}</text>`,
        `<text x="${width - margin}" y="${y}" text-anchor="end" font-size="12" fill="${COLORS.faint}">${rounded(min)} to ${rounded(max)}, n = ${count}</text>`,
      )
    }
  }
  y += heading
  const source = `Medians and ranges. Node.js ${environment.node}, ${environment.cores} × ${environment.cpu}, ${environment.at.slice(0, 10)}`
  const height = y + margin
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" width="${width}" height="${height}" role="img" font-family="system-ui, -apple-system, 'Segoe UI', Helvetica, Arial, sans-serif" font-size="14" fill="${COLORS.text}">
<title>${escapeText(table.title)}</title>
<rect x="0.5" y="0.5" width="${width - 1}" height="${height - 1}" rx="12" fill="${COLORS.panel}" stroke="${COLORS.border}"/>
${parts.join('\n')}
<text x="${margin}" y="${y}" font-size="12" fill="${COLORS.faint}">${escapeText(source)}</text>
</svg>
`
}

function barsOf(table: MetricTable, column: string): (Summary & { readonly name: string })[] {
  return table.rows.flatMap((name) => {
    const metric = name === OMITTED_ROW ? undefined : table.cell(name, column)
    return metric === undefined ? [] : [{ name, ...summarize(metric.values) }]
  })
}
