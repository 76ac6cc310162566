/**
 * Fills in the tables of the README and of docs/benchmarks.md that are measured in real time. The pages define the
 * rows, the columns and their wording. This file says which metric belongs in which cell.
 */
import { FASTIFY_ROWS } from '../lib/gateway-rows.ts'
import { CALL_PARTS, COLUMNS } from '../lib/peer-measurements.ts'
import { type Summary, summarize } from '../lib/statistics.ts'
import { DOCUMENT_KINDS } from '../peers/documents.mjs'
import { metricId, type Result } from './result.ts'

export const DOCS_PAGES = ['README.md', 'docs/benchmarks.md'] as const
type Page = (typeof DOCS_PAGES)[number]

/** A cell shows one statistic of the metric whose ID matches the pattern. An `undefined` cell keeps its text. */
type Cell = { readonly pattern: string; readonly format: (samples: Summary) => string } | undefined
/** The cells of each row after its label. A row is identified by the first cell of its table's header and its label. */
type Tables = Readonly<Record<string, Readonly<Record<string, readonly Cell[]>>>>

const { production, container, documents } = CALL_PARTS
const { throughput, memory, median, p99, lowRate, lowestRate } = COLUMNS

function medianOf(pattern: string): Cell {
  return { pattern, format: (samples) => rounded(samples.median) }
}

/** Returns the median, minimum and maximum of each metric. */
function withRanges(patterns: readonly string[], format: (value: number) => string = rounded): Cell[] {
  return patterns.flatMap((pattern) =>
    (['median', 'min', 'max'] as const).map((key): Cell => ({ pattern, format: (samples) => format(samples[key]) })),
  )
}

/** Formats a value with the precision that the docs use. */
export function rounded(value: number): string {
  return value.toLocaleString('en-US', { maximumSignificantDigits: value < 100 ? 2 : 3 })
}

function twoDecimals(value: number): string {
  return value.toFixed(2)
}

function summary(row: string): Cell[] {
  return withRanges([`summary / .* / ${row} / summary`])
}

function peer(table: string, name: string, { title }: { readonly title: string }): string {
  return `peers / ${table} / ${name} / ${title}`
}

function ratio(row: string): Cell[] {
  return withRanges([`peers / Ratios / ${row} / ratio`], twoDecimals)
}

function throughputRatio(table: string, name: string): Cell[] {
  return ratio(`${table}: ${throughput.title}, against ${name}`)
}

function nestRatio(load: string, column = 'CPU time'): Cell[] {
  return [undefined, ...withRanges([`nestjs / .* against .* / ${load} / ${column}`], twoDecimals)]
}

function convergence(name: string, title: string): string {
  return peer('Time until all 30 .*', name, { title })
}

/** Maps the labels of the docs to the names of the peers. */
const ALTERNATIVES = {
  Moleculer: 'Moleculer',
  NATS: 'NATS',
  'grpc-js': 'grpc-js',
  HTTP: 'HTTP',
  'JSON over TLS': 'JSON over TLS',
}
const PRODUCTION_PEERS = { shoal: 'shoal', ...ALTERNATIVES, 'Raw TCP': 'raw TCP' }
const MEMBER_PEERS = {
  shoal: 'shoal, lan',
  memberlist: 'memberlist, LAN',
  Serf: 'serf, lan',
  'swim-js, 1 s probes': 'swim-js, probe each 1 s',
  'swim-js, 100 ms probes': 'swim-js, probe each 100 ms',
}
const README_MEMBER_PEERS = Object.values(MEMBER_PEERS).filter((name) => name !== MEMBER_PEERS.Serf)

/** Returns the label that the tables of the docs give to a peer. */
export function labelOf(peerName: string): string {
  const peers = [...Object.entries(PRODUCTION_PEERS), ...Object.entries(MEMBER_PEERS)]
  return peers.find(([, name]) => name === peerName)?.[0] ?? peerName
}

function rowsOf(peers: Readonly<Record<string, string>>, cells: (name: string) => Cell[]): Tables[string] {
  return Object.fromEntries(Object.entries(peers).map(([label, name]) => [label, cells(name)]))
}

const TABLES: Readonly<Record<Page, Tables>> = {
  'README.md': {
    'Convergence of 30 processes': {
      'A node joins (ms)': README_MEMBER_PEERS.map((name) => medianOf(convergence(name, 'join'))),
      'A node leaves (ms)': README_MEMBER_PEERS.map((name) => medianOf(convergence(name, 'leave'))),
      'A process is killed (ms)': README_MEMBER_PEERS.map((name) => medianOf(convergence(name, 'kill'))),
    },
  },
  'docs/benchmarks.md': {
    Measurement: {
      'Convergence after 1 to 15 new services (ms)': summary('A new process provides .*'),
      'All nodes suspect a frozen process (ms)': summary('A process freezes, and is suspected'),
      'Failover from a killed process (ms)': summary('From a killed process'),
      'Failover from a frozen process (ms)': summary('From a frozen process'),
      'Idle process: packets sent per second': summary('Packets sent'),
      'Idle process: CPU (% of a core)': summary('CPU time'),
      'Idle process: memory (MB)': summary('Memory'),
      'Bare Node.js process: memory (MB)': summary('Memory of a bare Node.js process'),
    },
    System: rowsOf(MEMBER_PEERS, (name) =>
      withRanges(['join', 'leave', 'kill'].map((title) => convergence(name, title))),
    ),
    'Production profile': rowsOf(PRODUCTION_PEERS, (name) =>
      withRanges([throughput, median, p99].map((column) => peer(production.table, name, column))),
    ),
    "shoal's throughput, relative to": rowsOf(ALTERNATIVES, (name) => throughputRatio(production.table, name)),
    "shoal's throughput in 256 MiB, relative to": rowsOf(ALTERNATIVES, (name) =>
      throughputRatio(container.table, name),
    ),
    'Resident memory of the server (MiB)': rowsOf({ shoal: 'shoal', ...ALTERNATIVES }, (name) =>
      withRanges([peer(production.table, name, memory)]),
    ),
    Documents: Object.fromEntries(
      [...DOCUMENT_KINDS, 'Mean'].map((kind) => [kind, ratio(`${documents.table}: ${kind}, against .*`)]),
    ),
    Case: {
      [lowRate.title]: [undefined, ...ratio(`${production.table}: ${lowRate.title}, against HTTP`)],
      [lowestRate.title]: [undefined, ...ratio(`${production.table}: ${lowestRate.title}, against HTTP`)],
      'Throughput with 16 MiB values': [undefined, ...ratio('Large values: 16 MiB, each way, against erpc')],
      'Median latency beside 16 MiB values': [undefined, ...ratio('small call beside 16 MiB, .*')],
      'CPU time of `shoal/nestjs`, one call at a time': nestRatio('one at a time'),
      'CPU time of `shoal/nestjs`, 64 in flight': nestRatio('64 in flight'),
      'Elapsed time of `shoal/nestjs`, 64 in flight': nestRatio('64 in flight', 'elapsed time'),
      'CPU time of a gateway `GET`': [undefined, ...withRanges(['gateway / .* / GET / ratio'], twoDecimals)],
      'CPU time of a gateway `GET` with `headers`': [
        undefined,
        ...withRanges(['gateway / .* / GET with .* / ratio'], twoDecimals),
      ],
    },
    Request: Object.fromEntries(
      FASTIFY_ROWS.map(({ title }) => [title, withRanges([`gateway / .* Fastify / ${title} / ratio`], twoDecimals)]),
    ),
  },
}

/** Returns the page with the values, date and machine of `result`. Throws if a row or a metric is missing. */
export function withCurrentTables(page: Page, text: string, result: Result): string {
  const lines = text.replace(/That run took place .*/, describeRun(result)).split('\n')
  for (const [table, rows] of Object.entries(TABLES[page])) {
    const start = lines.findIndex((line) => line.startsWith(`| ${table} |`))
    const end = lines.findIndex((line, i) => i > start && !line.startsWith('|'))
    for (const [label, cells] of Object.entries(rows)) {
      const at = lines.findIndex((line, i) => start >= 0 && i > start && i < end && line.startsWith(`| ${label} |`))
      const texts = lines[at]?.slice(2, -2).split(' | ').slice(1)
      if (texts === undefined) throw new Error(`${page} has no row '${label}' in the table '${table}'`)
      lines[at] = rowOf([label, ...texts.map((former, i) => textOf(cells[i], former, result))])
    }
  }
  return lines.join('\n')
}

function rowOf(texts: readonly string[]): string {
  return `| ${texts.join(' | ')} |`
}

function describeRun({ environment: { at, cores, cpu, platform, node, loadBefore } }: Result): string {
  return `That run took place on ${at.slice(0, 10)}, on ${cores} cores (${cpu}, ${platform}) with Node.js ${node} and an initial load average of ${loadBefore}.`
}

function metricOf({ pattern }: NonNullable<Cell>, { figures }: Result): Result['figures'][number] | undefined {
  const id = new RegExp(`^${pattern}$`)
  return figures.find((figure) => id.test(metricId(figure)))
}

function textOf(wanted: Cell, former: string, result: Result): string {
  if (wanted === undefined) return former
  const metric = metricOf(wanted, result)
  if (metric !== undefined) return wanted.format(summarize(metric.values))
  throw new Error(`the result has no metric '${wanted.pattern}'; bench/README.md gives the command to run`)
}
