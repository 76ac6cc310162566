/** Tests the text, Markdown and HTML reports of a benchmark result. */
import { describe, expect, it } from 'vitest'
import { CALL_PARTS, COLUMNS } from '../lib/peer-measurements.ts'
import { disagreements } from '../report/agreement.ts'
import { docsCharts } from '../report/docs-charts.ts'
import { emptyCharts, renderHtml } from '../report/html.ts'
import { renderMarkdown } from '../report/markdown.ts'
import { type Chart, type Metric, parseResult, SUMMARY_COLUMN } from '../report/result.ts'
import { renderTerminal } from '../report/terminal.ts'
import { benchResult } from './sample-result.ts'

const KEY = { suite: 'calls', table: 'Paths', row: 'remote', better: 'lower' } as const
const FIGURES: Metric[] = [
  { ...KEY, column: 'p50', unit: 'us', values: [3, 1, 2] },
  { ...KEY, column: 'rate', unit: '1/s', better: 'higher', values: [20_000] },
  { ...KEY, row: 'local', column: 'p50', unit: 'us', values: [0.5] },
]
const CHART: Chart = {
  suite: 'calls',
  title: 'Latency <of all>',
  kind: 'lines',
  x: { title: 'in flight', scale: 'log' },
  y: { title: 'us', scale: 'log' },
  lines: [
    { name: 'one', points: [[1, 10], [10, 20], [100, 400]] }, // biome-ignore format: one chart line per source line
    { name: 'zero', points: [[1, 0]] }, // biome-ignore format: one chart line per source line
  ],
}

describe('a result', () => {
  it('survives a JSON round trip, and other formats and versions are rejected', () => {
    const result = benchResult({ figures: FIGURES, charts: [CHART] })
    expect(parseResult(JSON.stringify(result), 'a.json')).toEqual(result)
    for (const start of ['\ufeff', '\r\n> shoal@1.1.0 bench\r\n> node bench/run.ts --json\r\n\r\n'])
      expect(parseResult(start + JSON.stringify(result), 'a.json')).toEqual(result)
    expect(() => parseResult('{"format":', 'cut.json')).toThrow(/^cut.json .* not complete JSON/)
    expect(() => parseResult('{"convergence":{}}', 'old.json')).toThrow('old.json is not a benchmark result')
    expect(() => parseResult(JSON.stringify({ ...result, version: 99 }), 'new.json')).toThrow(/version 99.*version 1/)
  })

  it('renders as a table with medians, ranges and units, followed by the misses', () => {
    const text = renderTerminal(benchResult({ figures: FIGURES, misses: ['calls: one failed'] }))
    expect(text).toMatch(/remote +2\.00 us \(1\.00-3\.00\) +20,000 1\/s +1-3/)
    expect(text).toMatch(/local +0\.50 us +- +1/)
    expect(text).toMatch(/MISSED: calls: one failed/)
  })

  it('warns about a loaded machine and an interrupted run', () => {
    const result = benchResult({ figures: FIGURES, complete: false })
    const text = renderTerminal({ ...result, environment: { ...result.environment, loadBefore: 2.5 } })
    expect(text).toMatch(/preliminary/)
    expect(text).toMatch(/INTERRUPTED/)
  })

  it('renders as a valid Markdown table', () => {
    const lines = renderMarkdown(benchResult({ figures: FIGURES })).split('\n')
    const head = lines.findIndex((line) => line.startsWith('|'))
    expect(lines.slice(head, head + 3)).toEqual([
      '|  | p50 | rate | n |',
      '|---|---:|---:|---:|',
      '| remote | 2.00 us (1.00-3.00) | 20,000 1/s | 1-3 |',
    ])
  })
})

describe('the summary', () => {
  const line = { suite: 'summary', table: 'Failover', column: SUMMARY_COLUMN, unit: 'ms', better: 'lower' } as const
  const result = benchResult({ figures: [{ ...line, row: 'From <a> kill', values: [30, 10, 20] }, ...FIGURES] })

  it('ends the terminal report, even if another suite ran later', () => {
    expect(renderTerminal(result).split('\n').slice(-3)).toEqual([
      'Failover',
      expect.stringMatching(/^ {2}From <a> kill \(ms\) +20\.0 +10\.0 +30\.0 +3$/),
      'The run took 1 s.',
    ])
  })

  it('is the first table of the HTML and Markdown reports, and appears only once', () => {
    const html = renderHtml(result)
    const cells = '<td>From &lt;a&gt; kill (ms)</td><td>20.0</td><td>10.0</td><td>30.0</td><td>3</td>'
    expect(html.slice(0, html.indexOf('</table>'))).toContain(cells)
    expect(html.match(/kill/g)).toHaveLength(1)
    expect(renderMarkdown(result).match(/^\|.*/gm)?.[2]).toBe('| From <a> kill (ms) | 20.0 | 10.0 | 30.0 | 3 |')
  })
})

describe('the charts of the docs', () => {
  it('draws bars in proportion to the medians, and only the charts that have data', () => {
    const cell = {
      ...KEY,
      suite: 'peers',
      table: CALL_PARTS.production.table,
      column: COLUMNS.throughput.title,
      unit: '1/s',
    }
    const figures = [
      { ...cell, row: 'shoal, lan', values: [2_999, 9_000, 1] },
      { ...cell, row: 'a & b', values: [1_000] },
    ]
    const [chart, ...others] = docsCharts([benchResult({ figures })])
    expect([chart?.file, others]).toEqual(['bench-calls.svg', []])
    expect(chart?.svg.match(/(?<=width=")\d+(?=" height="16")/g)).toEqual(['360', '120'])
    expect(chart?.svg).toMatch(/>shoal<.*>3,000<.*>1 to 9,000, n = 3<.*>a &amp; b</s)
  })

  it('names the commands to run if the results have no data for any chart', () => {
    expect(() => docsCharts([benchResult({ figures: FIGURES })])).toThrow("run 'peers'")
  })
})

describe('the HTML report', () => {
  it('has no scripts or external resources, and escapes all text', () => {
    const html = renderHtml(benchResult({ figures: FIGURES, charts: [CHART], misses: ['<script>'] }))
    expect(html).not.toMatch(/<script|<link|src=|href="(?!#)|url\(|@import|https?:/)
    expect(html).toContain('Latency &lt;of all&gt;')
    expect(html.match(/<svg/g)).toHaveLength(1)
  })

  it('omits points that an axis cannot show, and lists charts that end up empty', () => {
    const nothing: Chart = { ...CHART, title: 'nothing', lines: [{ name: 'zero', points: [[1, 0]] }] }
    const result = benchResult({ charts: [CHART, nothing] })
    expect(emptyCharts(result)).toEqual(['calls: nothing'])
    expect(renderHtml(result)).not.toMatch(/NaN|Infinity/)
  })

  it.each([
    { what: 'a single point', points: [[5, 5]] as const },
    { what: 'equal values', points: [[1, 7], [2, 7]] as const }, // biome-ignore format: one case per line
    { what: 'only zeros on a linear axis', points: [[0, 0], [1, 0]] as const }, // biome-ignore format: one case per line
  ])('draws $what without dividing by zero', ({ points }) => {
    const linear = { title: '', scale: 'linear' } as const
    const chart: Chart = { ...CHART, x: linear, y: linear, lines: [{ name: 'l', points }] }
    const html = renderHtml(benchResult({ charts: [chart] }))
    expect(html).toContain('<polyline')
    expect(html).not.toMatch(/NaN|Infinity/)
  })
})

describe('the agreement of views', () => {
  it('lists the missing and extra members of a node compared with the majority, except for ignored members', () => {
    const view = (text: string): Map<string, string> =>
      new Map(text.split(' ').map((entry) => entry.split(':') as [string, string]))
    const views = new Map([
      ['a', view('a:alive b:alive c:suspect bench:alive')],
      ['b', view('a:alive b:alive c:alive d:dead')],
      ['c', view('a:alive b:dead c:alive d:alive bench:alive')],
    ])
    expect(disagreements(views, new Set(['bench']))).toEqual([{ node: 'c', lacks: ['b'], adds: ['d'] }])
  })
})
