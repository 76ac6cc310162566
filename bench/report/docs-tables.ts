/**
 * Fills in the tables of the README and of docs/benchmarks.md that are measured in real time. The pages define the
 * rows, the columns and their wording. This file says which metric belongs in which cell.
 */
import { CALL_PARTS, COLUMNS } from '../lib/peer-measurements.js'
import { summarize } from '../lib/statistics.js'
import { metricId, type Result } from './result.js'

export const DOCS_PAGES = ['README.md', 'docs/benchmarks.md'] as const
type Page = (typeof DOCS_PAGES)[number]

/** A cell shows the median of the metric whose ID matches. An `undefined` cell keeps its text. */
type Cell = { readonly metric: RegExp; readonly format: (value: number) => string } | undefined
/** The cells of each row after its label. A row is identified by the first cell of its table's header and its label. */
type Tables = Readonly<Record<string, Readonly<Record<string, readonly Cell[]>>>>

const { production, minimal } = CALL_PARTS
const { throughput, median, p99 } = COLUMNS

function cell(pattern: string, format: (value: number) => string): Cell {
  return { metric: new RegExp(`^${pattern}$`), format }
}

function rounded(value: number): string {
  return value.toLocaleString('en-US', { maximumSignificantDigits: value < 100 ? 2 : 3 })
}

function twoDecimals(value: number): string {
  return value.toFixed(2)
}

function summary(row: string, unit: string): Cell[] {
  return [cell(`summary / .* / ${row} / summary`, (value) => `${rounded(value)} ${unit}`)]
}

function peer(table: string, name: string, { title }: { readonly title: string }): Cell {
  return cell(`peers / ${table} / ${name} / ${title}`, rounded)
}

function ratio(row: string): Cell {
  return cell(`peers / Ratios / ${row} / ratio`, twoDecimals)
}

/** Maps the labels of the docs to the names of the peers. */
const LIBRARIES = { Moleculer: 'Moleculer', NATS: 'NATS', 'grpc-js': 'grpc-js', 'HTTP with keep-alive': 'HTTP' }
const PRODUCTION_PEERS = { shoal: 'shoal', ...LIBRARIES, 'JSON over TLS': 'JSON over TLS', 'Raw TCP': 'raw TCP' }
const MINIMAL_PEERS = { shoal: 'shoal', ...LIBRARIES, "Erlang's `erpc`": 'erpc', 'Raw TCP': 'raw TCP' }
const README_PEERS = ['shoal', 'NATS', 'Moleculer', 'HTTP', 'grpc-js']

function rowsOf(peers: Readonly<Record<string, string>>, cells: (name: string) => Cell[]): Tables[string] {
  return Object.fromEntries(Object.entries(peers).map(([label, name]) => [label, cells(name)]))
}

const TABLES: Readonly<Record<Page, Tables>> = {
  'README.md': {
    'Production profile': {
      'Calls per second, 64 in flight': README_PEERS.map((name) => peer(production.table, name, throughput)),
      'Median latency, one call at a time (µs)': README_PEERS.map((name) => peer(production.table, name, median)),
      'p99 latency (µs)': README_PEERS.map((name) => peer(production.table, name, p99)),
    },
  },
  'docs/benchmarks.md': {
    Measurement: {
      'Convergence after a node joins': summary('A node joins', 'ms'),
      'Time until all nodes list the 1 to 15 services of a new process': summary('A new process provides .*', 'ms'),
      'Convergence after a node leaves': summary('A node leaves', 'ms'),
      'Convergence after a process is killed': summary('A process is killed', 'ms'),
      'Time until all nodes suspect a frozen process': summary('A process freezes, and is suspected', 'ms'),
      'Call latency, median': summary('Latency, median', 'µs'),
      'Call latency, p99': summary('Latency, p99', 'µs'),
      'Throughput with 64 calls in flight': summary('Throughput, 64 in flight', 'calls/s'),
      'Failover of an idempotent call from a killed process': summary('From a killed process', 'ms'),
      'Failover of an idempotent call from a frozen process': summary('From a frozen process', 'ms'),
      'Packets that an idle process sends': summary('Packets sent', 'per second'),
      'CPU time of an idle process': summary('CPU time', '% of a core'),
      'Memory of an idle process': summary('Memory', 'MB'),
    },
    'Production profile': rowsOf(PRODUCTION_PEERS, (name) =>
      [throughput, median, p99].map((column) => peer(production.table, name, column)),
    ),
    'Compared with': rowsOf({ ...LIBRARIES, 'JSON over TLS': 'JSON over TLS' }, (name) => [
      ratio(`${production.table}: .*, against ${name}`),
    ]),
    'Minimal payload': rowsOf(MINIMAL_PEERS, (name) =>
      [throughput, median].map((column) => peer(minimal.table, name, column)),
    ),
    Feature: {
      'Throughput with 16 MiB values': [undefined, ratio('Large values: 16 MiB, each way, against erpc')],
      'Median latency of a small call beside 16 MiB values': [undefined, ratio('small call beside 16 MiB, .*')],
      'CPU time of a request over `shoal/nestjs`, 64 in flight': [
        undefined,
        cell('nestjs / .* against .* / 64 in flight / CPU time', twoDecimals),
      ],
      'CPU time of a `GET` request in the HTTP gateway': [undefined, cell('gateway / .* / GET / ratio', twoDecimals)],
      'CPU time of that request with the `headers` option': [
        undefined,
        cell('gateway / .* / GET with .* / ratio', twoDecimals),
      ],
    },
  },
}

/** Returns the page with the medians of `result` in its tables. Throws if a row or a metric is missing. */
export function withCurrentTables(page: Page, text: string, result: Result): string {
  const lines = text.split('\n')
  for (const [table, rows] of Object.entries(TABLES[page])) {
    const start = lines.findIndex((line) => line.startsWith(`| ${table} |`))
    const end = lines.findIndex((line, i) => i > start && !line.startsWith('|'))
    for (const [label, cells] of Object.entries(rows)) {
      const at = lines.findIndex((line, i) => start >= 0 && i > start && i < end && line.startsWith(`| ${label} |`))
      const texts = lines[at]?.slice(2, -2).split(' | ').slice(1)
      if (texts === undefined) throw new Error(`${page} has no row '${label}' in the table '${table}'`)
      const filled = texts.map((former, i) => textOf(cells[i], result) ?? former)
      lines[at] = `| ${[label, ...filled].join(' | ')} |`
    }
  }
  return lines.join('\n')
}

function textOf(wanted: Cell, { figures }: Result): string | undefined {
  if (wanted === undefined) return undefined
  const metric = figures.find((figure) => wanted.metric.test(metricId(figure)))
  if (metric === undefined)
    throw new Error(`the result has no metric '${wanted.metric.source}'; bench/README.md gives the command to run`)
  return wanted.format(summarize(metric.values).median)
}
