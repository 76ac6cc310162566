/** The `calls` suite. It reports the latency and throughput of calls, with and without faults, as tables and charts. */
import type { ClusterParts } from '../lib/cluster.ts'
import { repeatsOr } from '../lib/options.ts'
import type { Latencies } from '../lib/protocol.ts'
import { summarize } from '../lib/statistics.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import type { Line } from '../report/result.ts'
import { type CallsOptions, CLOSED_ROWS, type ClosedRow, OPEN_RATE, runCalls } from '../scenarios/calls.ts'

export const callsSuite: Suite = {
  name: 'calls',
  description: 'real processes: latency and throughput of calls, failover, streams, payloads, churn',
  plan: ({ quick, repeats }) => ({ steps: repeats * (CLOSED_ROWS.length + 2) + 4, seconds: quick ? 30 : 140 }),
  run: runCallsSuite,
}

const TABLES: Readonly<Record<ClosedRow['table'], string>> = {
  paths: 'Closed loops, a small object echoed, one call at a time',
  'in flight': 'Closed loops, remote, by the number of calls in flight',
  payloads: 'Closed loops, remote, one call at a time, by the bytes echoed',
}
const OPEN_TABLE = `Open loops, ${OPEN_RATE} calls/s, latency from when a call was due`
const COLUMNS: readonly (readonly [column: string, percentile: number])[] = [
  ['p50', 50],
  ['p99', 99],
  ['p99.9', 99.9],
  ['max', 100],
]

async function runCallsSuite(bench: Bench): Promise<void> {
  const { options, owner, isOverBudget: isLate } = bench
  const parts: ClusterParts = { file: await bench.program('node'), owner, options }
  const calls: CallsOptions = {
    rounds: options.repeats,
    failovers: repeatsOr(options, options.quick ? 1 : options.repeats),
    ...(options.quick
      ? { durationMs: 150, warmupMs: 80, windowMs: 1_000 }
      : { durationMs: 350, warmupMs: 100, windowMs: 2_500 }),
    isOverBudget: isLate,
  }
  const closed = new Map<ClosedRow, Latencies[]>()
  const open = new Map<string, Latencies[]>()
  bench.atEnd(() => {
    drawClosed(bench, closed)
    const lines = [...open].map(([row, rounds]) => distribution(row, rounds))
    drawDistribution(bench, `Open loops: latency of ${OPEN_RATE} calls/s`, lines)
  })
  await runCalls(parts, calls, {
    step: bench.step,
    attempt: bench.attempt,
    closed: (row, latencies) => {
      closed.set(row, [...(closed.get(row) ?? []), latencies])
      recordClosed(bench, row, latencies)
    },
    single: (row, { ms, error }) => {
      if (error === undefined)
        bench.record({ table: 'Failover', row, column: 'took', unit: 'ms', better: 'lower', value: ms })
      else bench.miss(`${row}: ${error}`)
    },
    open: (row, latencies) => {
      open.set(row, [...(open.get(row) ?? []), latencies])
      recordLatencies(bench, OPEN_TABLE, row, latencies)
      bench.record({ table: OPEN_TABLE, row, column: 'failed', unit: '', better: 'lower', value: latencies.errors })
    },
  })
  bench.note(
    '\nClosed loops slow down when the callee stalls, which hides tail latency. Open loops measure from the scheduled',
  )
  bench.note(
    'time of each call (no coordinated omission) and include failed calls. The failover runs use idempotent calls.',
  )
}

function recordClosed(bench: Bench, row: ClosedRow, latencies: Latencies): void {
  const { count, errors, seconds, mibPerSecond } = latencies
  const cell = { table: TABLES[row.table], row: row.title, better: 'higher' } as const
  recordLatencies(bench, cell.table, row.title, latencies)
  bench.record({ ...cell, column: 'calls', unit: '/s', value: count / seconds })
  if (mibPerSecond !== undefined) bench.record({ ...cell, column: 'moved', unit: 'MiB/s', value: mibPerSecond })
  if (errors > 0) bench.miss(`${row.title}: ${errors} calls failed`)
  if (count === 0) bench.miss(`${row.title}: no call finished in time`)
}

function recordLatencies({ record }: Bench, table: string, row: string, { percentiles }: Latencies): void {
  for (const [column, p] of COLUMNS) {
    const value = percentiles.find(([percentile]) => percentile === p)?.[1]
    if (value !== undefined) record({ table, row, column, unit: 'us', better: 'lower', value })
  }
}

function drawClosed(bench: Bench, closed: ReadonlyMap<ClosedRow, readonly Latencies[]>): void {
  const of = (table: ClosedRow['table']): [ClosedRow, readonly Latencies[]][] =>
    [...closed].filter(([row]) => row.table === table)
  const paths = of('paths').map(([row, rounds]) => distribution(row.title, rounds))
  drawDistribution(bench, 'Closed loops: latency of one call at a time', paths)
  const rate = of('in flight').map(([row, rounds]) =>
    point(row.inFlight, rounds, ({ count, seconds }) => count / seconds),
  )
  const x = { title: 'calls in flight', scale: 'log' } as const
  const lines = [{ name: 'calls/s', points: rate }]
  if (rate.length > 0)
    bench.chart({ title: 'Throughput by calls in flight', kind: 'lines', x, y: { title: '1/s', scale: 'log' }, lines })
  const moved = of('payloads').map(([row, rounds]) =>
    point(Number.parseInt(row.title, 10), rounds, (f) => f.mibPerSecond ?? 0),
  )
  const sizes = { title: 'KiB echoed', scale: 'log' } as const
  if (moved.length > 0)
    bench.chart({
      title: 'Bandwidth each way by payload',
      kind: 'lines',
      x: sizes,
      y: { title: 'MiB/s', scale: 'linear' },
      lines: [{ name: 'one call at a time', points: moved }],
    })
}

function point(
  x: number,
  rounds: readonly Latencies[],
  of: (latencies: Latencies) => number,
): readonly [number, number] {
  return [x, summarize(rounds.map(of)).median]
}

/**
 * Returns the median over the rounds at each percentile. The x axis stretches the tail: 10 is p90, 100 is p99, and
 * 1,000 is p99.9.
 */
function distribution(name: string, rounds: readonly Latencies[]): Line {
  const percentiles = rounds.find((one) => one.percentiles.length > 0)?.percentiles ?? []
  const points = percentiles.flatMap(([p], i): [number, number][] => {
    if (p >= 100) return []
    const values = rounds.map((round) => round.percentiles[i]?.[1]).filter((us) => us !== undefined)
    return [[100 / (100 - p), summarize(values).median]]
  })
  return { name, points }
}

function drawDistribution(bench: Bench, title: string, all: readonly Line[]): void {
  const lines = all.filter(({ points }) => points.length > 0)
  if (lines.length === 0) return
  const x = { title: '1 in N calls is slower (10: p90, 100: p99, 1,000: p99.9)', scale: 'log' } as const
  bench.chart({ title, kind: 'lines', x, y: { title: 'us', scale: 'log' }, lines })
}
