/** Renders the notes and charts that explain the tables of the `peers` suite. */
import type { CallPeer } from '../lib/call-peers.ts'
import { COLUMNS, type Column } from '../lib/peer-measurements.ts'
import { summarize } from '../lib/statistics.ts'
import { renderTable } from '../lib/table.ts'
import type { Chart } from '../report/result.ts'
import type { PeerCallSample } from '../scenarios/peer-calls.ts'

const FEATURES = ['format', 'validation', 'encryption', 'metrics', 'timeout', 'discovery'] as const

/** Describes the production profile, and what each peer does and does not do in it. */
export function productionNotes(peers: readonly CallPeer[]): string[] {
  const rows = peers.flatMap(({ name, features }) =>
    features === undefined ? [] : [[name, ...FEATURES.map((feature) => features[feature])]],
  )
  return [
    '\nIn the production profile, each call sends one of eight orders, of 2 KB on average, with a new request ID and trace',
    'header. The orders contain dates, nulls, non-ASCII text and a 64-bit ID. The server validates the order and returns',
    'it. The peers do the following work for each call:\n',
    renderTable(['', ...FEATURES], rows),
    '\nOnly built-in metrics are turned on. NATS sends each message through its broker. The HTTP server has no framework.',
    'JSON over TLS is hand-written code on a bare socket, without reconnection, failover or flow control.',
    'Raw TCP echoes as many bytes without reading them, so it is a limit and not an alternative.',
    'Server memory is the resident memory of the serving process after each turn of throughput, without the NATS broker.',
  ]
}

/** The flags that the guides recommend for a small container. Every Node.js process gets them. */
export const CONTAINER_FLAGS = '--max-semi-space-size=8'

export const CONTAINER_NOTE: string = `\nUnder the memory limit, every Node.js process runs with ${CONTAINER_FLAGS}. The NATS broker shares the limit of its server.`

export const MINIMAL_NOTE: string =
  '\nThe minimal payload is an object of 49 bytes in JSON, without headers, validation, encryption or metrics.'

export function placementNote(core: number | undefined): string {
  return core === undefined
    ? '\nThe processes are not pinned to a core. The targets apply to one core, so --check skips them.'
    : '\nClient, server and any broker share one core, so the results show the total CPU cost of a call.'
}

/** Returns bar charts of throughput and latency in the production profile. They leave out raw TCP. */
export function productionCharts(samples: readonly PeerCallSample[]): Omit<Chart, 'suite'>[] {
  const names = new Set(samples.map(({ peer }) => peer).filter((name) => name !== 'raw TCP'))
  const chart = (title: string, unit: string, columns: readonly Column[]): Omit<Chart, 'suite'> => ({
    title,
    kind: 'bars',
    x: { title: '', scale: 'linear' },
    y: { title: unit, scale: 'linear' },
    groups: columns.map((column) => column.title),
    lines: [...names].map((name) => ({
      name,
      points: columns.flatMap((column, i) => {
        const values = samples.filter((s) => s.peer === name && s.column === column).map(({ value }) => value)
        return values.length === 0 ? [] : [[i, summarize(values).median] as const]
      }),
    })),
  })
  return [
    chart('Throughput in the production profile', 'calls per second', [COLUMNS.throughput]),
    chart('Latency in the production profile', 'microseconds', [COLUMNS.median, COLUMNS.p99]),
  ]
}
