/**
 * Lists the call measurements of the `peers` suite. They are grouped into parts. Each part has its own processes and
 * its own table, and `--only` selects parts.
 */
import { DOCUMENT_KINDS } from '../peers/documents.mjs'

export type CallPartName =
  'production' | 'container' | 'documents' | 'minimal' | 'large' | 'streams' | 'fan-out' | 'local'

export interface CallPart {
  readonly table: string
  /** The number of servers in the serving process. */
  readonly callees: number
  /** The time budget, including both warm-ups. Once it is used up, further rounds measure only throughput. */
  readonly seconds: number
  /** The memory limit of each process. */
  readonly memoryMib?: number
  readonly measurements: readonly CallMeasurement[]
}

export interface CallMeasurement {
  /** The payload or the stream, as `bench/peers/calls.mjs` names it. */
  readonly what: string
  /** The number of concurrent calls. 0 means that a stream is measured, with `perSecond` calls alongside. */
  readonly inFlight: number
  /** The rate of the calls. By default, each call follows the previous reply at once. */
  readonly perSecond?: number
  /** V8 optimizes code after it has run often enough, so a slow peer needs a longer warm-up than a fast peer. */
  readonly warmupCalls: number
  /** The minimum duration of the warm-up. Default: 1. */
  readonly warmupSeconds?: number
  /** The length of a turn as a multiple of `--seconds`. Default: 1. */
  readonly windows?: number
  readonly columns: readonly Column[]
}

export interface Column {
  readonly title: string
  /** `cpu` is the CPU time per call, summed over caller and callee. `rss` is the callee's resident memory. */
  readonly measure: 'rate' | 'p50' | 'p99' | 'cpu' | 'rss'
  readonly unit: string
  /** The factor that converts the measured value to `unit`. Default: 1. */
  readonly scale?: number
}

const IN_FLIGHT = 64
const CALLS_PER_SECOND = { low: 100, lowest: 10 } as const
/**
 * A peer begins at less than half of its final speed, and on one core the JIT compiler also takes time from the calls.
 * grpc-js needs about 15,000 calls to reach a steady speed, which takes it 10 s or more.
 */
const WARMUP_CALLS = 20_000
/** Sequential calls run other code than concurrent calls. After fewer calls, the p99 would measure the JIT compiler. */
export const SEQUENTIAL_WARMUP_CALLS = 15_000
const BULK_MIB = 16 - 4_096 / 2 ** 20

function rate(title: string, unit = '1/s'): Column {
  return { title, measure: 'rate', unit }
}

function latency(title: string, measure: 'p50' | 'p99'): Column {
  return { title: `${title}, ${measure === 'p50' ? 'median' : measure}`, measure, unit: 'us' }
}

function cpuTime(title: string): Column {
  return { title, measure: 'cpu', unit: 'us' }
}

type ColumnName =
  | 'throughput'
  | 'memory'
  | 'median'
  | 'p99'
  | 'lowRate'
  | 'lowestRate'
  | 'stringMedian'
  | 'stringP99'
  | 'bulk'
  | 'quiet'
  | 'besideBulk'
  | 'upload'
  | 'download'
  | 'downloadBeside'

/** The columns that targets and charts refer to. */
export const COLUMNS: Readonly<Record<ColumnName, Column>> = {
  throughput: rate(`${IN_FLIGHT} in flight`),
  memory: { title: 'server memory', measure: 'rss', unit: 'MiB', scale: 1 / 2 ** 20 },
  median: latency('one at a time', 'p50'),
  p99: latency('one at a time', 'p99'),
  lowRate: cpuTime(`CPU time at ${CALLS_PER_SECOND.low} calls per second`),
  lowestRate: cpuTime(`CPU time at ${CALLS_PER_SECOND.lowest} calls per second`),
  stringMedian: latency('64 KiB string', 'p50'),
  stringP99: latency('64 KiB string', 'p99'),
  bulk: { ...rate('16 MiB, each way', 'MiB/s'), scale: BULK_MIB },
  quiet: latency('small call when quiet', 'p50'),
  besideBulk: latency('small call beside 16 MiB', 'p50'),
  download: rate('download', 'MiB/s'),
  upload: rate('upload', 'MiB/s'),
  downloadBeside: rate('download beside calls', 'MiB/s'),
}

function concurrent(what: string): CallMeasurement {
  return { what, inFlight: IN_FLIGHT, warmupCalls: WARMUP_CALLS, warmupSeconds: 3, columns: [COLUMNS.throughput] }
}

function sequential(what: string): CallMeasurement {
  return { what, inFlight: 1, warmupCalls: SEQUENTIAL_WARMUP_CALLS, columns: [COLUMNS.median, COLUMNS.p99] }
}

/** The CPU time of such calls includes whatever the processes do while they are idle. */
function paced(perSecond: number, windows: number, column: Column): CallMeasurement {
  return { what: 'pacedOrder', inFlight: 1, perSecond, warmupCalls: 0, windows, columns: [column] }
}

/** Measures a stream alone, and then beside 200 calls per second, for long enough to give those calls a p99. */
function stream(what: string, alone: Column, beside: Column): CallMeasurement[] {
  const common = { what, inFlight: 0, warmupCalls: 0 }
  const calls = [latency(`calls beside ${what}`, 'p50'), latency(`calls beside ${what}`, 'p99')]
  return [
    { ...common, windows: 2, columns: [alone] },
    { ...common, windows: 4, perSecond: 200, columns: [beside, ...calls] },
  ]
}

export const CALL_PARTS: Readonly<Record<CallPartName, CallPart>> = {
  production: {
    table: 'Production profile',
    callees: 1,
    seconds: 270,
    measurements: [
      { ...concurrent('order'), columns: [COLUMNS.throughput, COLUMNS.memory] },
      sequential('order'),
      paced(CALLS_PER_SECOND.low, 2, COLUMNS.lowRate),
      paced(CALLS_PER_SECOND.lowest, 4, COLUMNS.lowestRate),
    ],
  },
  container: {
    table: 'Production profile in 256 MiB',
    callees: 1,
    seconds: 120,
    memoryMib: 256,
    measurements: [concurrent('order')],
  },
  documents: {
    table: 'CPU time with varied documents',
    callees: 1,
    seconds: 75,
    measurements: DOCUMENT_KINDS.map((what) => ({
      what,
      inFlight: IN_FLIGHT,
      warmupCalls: 3_000,
      windows: 0.5,
      columns: [cpuTime(what)],
    })),
  },
  minimal: {
    table: 'Minimal payload',
    callees: 1,
    seconds: 150,
    measurements: [concurrent('small'), sequential('small')],
  },
  large: {
    table: 'Large values',
    callees: 1,
    seconds: 75,
    measurements: [
      {
        what: 'string',
        inFlight: 1,
        warmupCalls: SEQUENTIAL_WARMUP_CALLS,
        warmupSeconds: 2,
        columns: [COLUMNS.stringMedian, COLUMNS.stringP99],
      },
      { what: 'bulk', inFlight: 1, warmupCalls: 10, windows: 2, columns: [COLUMNS.bulk] },
      { what: 'small', inFlight: 1, warmupCalls: WARMUP_CALLS, columns: [COLUMNS.quiet] },
      { what: 'besideBulk', inFlight: 1, warmupCalls: 0, columns: [COLUMNS.besideBulk] },
    ],
  },
  streams: {
    table: 'One stream, alone and beside 200 calls per second',
    callees: 1,
    seconds: 130,
    measurements: [
      ...stream('download', COLUMNS.download, COLUMNS.downloadBeside),
      ...stream('upload', COLUMNS.upload, rate('upload beside calls', 'MiB/s')),
      ...stream('objects', rate('objects'), rate('objects beside calls')),
    ],
  },
  'fan-out': { table: 'Minimal payload, 16 servers', callees: 16, seconds: 18, measurements: [concurrent('small')] },
  local: {
    table: 'Calls within one process',
    callees: 1,
    seconds: 14,
    measurements: [
      { what: 'local', inFlight: 1, warmupCalls: WARMUP_CALLS, columns: [COLUMNS.median] },
      { what: 'localRate', inFlight: 1, warmupCalls: WARMUP_CALLS, columns: [rate('one at a time')] },
    ],
  },
}
