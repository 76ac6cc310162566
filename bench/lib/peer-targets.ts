/**
 * Defines the ratios between shoal and its peers, some of which are targets. Each ratio is computed within one round,
 * whose turns ran within seconds of each other. The median over the rounds decides whether a target is met.
 */
import type { PeerCallSample } from '../scenarios/peer-calls.ts'
import { CALL_PARTS, type CallPartName, COLUMNS, type Column } from './peer-measurements.ts'

export type Ratio = SingleRatio | MeanRatio

interface Target {
  readonly title: string
  readonly part: CallPartName
  readonly atMost?: number
  readonly atLeast?: number
}

interface SingleRatio extends Target {
  /** shoal's value in this column is divided by the value that `against` names. */
  readonly column: Column
  readonly against: { readonly peer: string; readonly column: Column }
}

/** The arithmetic mean of several ratios of times. */
interface MeanRatio extends Target {
  readonly meanOf: readonly Ratio[]
}

type Bound = Pick<Ratio, 'atMost' | 'atLeast'>

function againstPeer(part: CallPartName, column: Column, peer: string, bound: Bound = {}): Ratio {
  const title = `${CALL_PARTS[part].table}: ${column.title}, against ${peer}`
  return { title, part, column, against: { peer, column }, ...bound }
}

function againstItself(part: CallPartName, column: Column, undisturbed: Column, bound: Bound): Ratio {
  const title = `${column.title}, against ${undisturbed.title}`
  return { title, part, column, against: { peer: 'shoal', column: undisturbed }, ...bound }
}

const LIBRARIES = ['Moleculer', 'NATS', 'grpc-js', 'HTTP']
const DOCUMENT_RATIOS = CALL_PARTS.documents.measurements
  .flatMap(({ columns }) => columns)
  .map((column) => againstPeer('documents', column, 'JSON over TCP'))

/** A ratio without a bound is only reported. */
export const RATIOS: readonly Ratio[] = [
  ...LIBRARIES.map((peer) => againstPeer('production', COLUMNS.throughput, peer, { atLeast: 2 })),
  againstPeer('production', COLUMNS.throughput, 'JSON over TLS'),
  againstPeer('production', COLUMNS.p99, 'HTTP'),
  againstPeer('production', COLUMNS.lowRate, 'HTTP'),
  againstPeer('production', COLUMNS.lowestRate, 'HTTP'),
  ...[...LIBRARIES, 'JSON over TLS'].map((peer) => againstPeer('container', COLUMNS.throughput, peer)),
  ...DOCUMENT_RATIOS,
  {
    title: `${CALL_PARTS.documents.table}: Mean, against JSON over TCP`,
    part: 'documents',
    meanOf: DOCUMENT_RATIOS,
    atMost: 1.1,
  },
  againstPeer('minimal', COLUMNS.throughput, 'Moleculer', { atLeast: 8 }),
  againstPeer('minimal', COLUMNS.throughput, 'erpc', { atLeast: 8 }),
  againstPeer('minimal', COLUMNS.throughput, 'grpc-js', { atLeast: 40 }),
  againstPeer('minimal', COLUMNS.throughput, 'raw TCP'),
  againstPeer('minimal', COLUMNS.median, 'raw TCP'),
  againstPeer('large', COLUMNS.stringMedian, 'erpc', { atMost: 1 }),
  againstPeer('large', COLUMNS.stringP99, 'erpc'),
  againstPeer('large', COLUMNS.bulk, 'erpc'),
  againstPeer('large', COLUMNS.bulk, 'raw TCP'),
  againstItself('large', COLUMNS.besideBulk, COLUMNS.quiet, { atMost: 7 }),
  againstItself('streams', COLUMNS.downloadBeside, COLUMNS.download, { atLeast: 0.5 }),
  // Both processes share one core, so this means at most 1.3 times the CPU time.
  againstPeer('streams', COLUMNS.upload, 'HTTP', { atLeast: 0.77 }),
  againstPeer('fan-out', COLUMNS.throughput, 'raw TCP'),
]

/** `samples` are those of one round of the ratio's part. Returns `undefined` if a value was not measured. */
export function ratioOf(ratio: Ratio, samples: readonly PeerCallSample[]): number | undefined {
  if ('meanOf' in ratio) {
    const sum = ratio.meanOf.reduce((total, each) => total + (ratioOf(each, samples) ?? Number.NaN), 0)
    return Number.isNaN(sum) ? undefined : sum / ratio.meanOf.length
  }
  const { column, against } = ratio
  const find = (peer: string, wanted: Column): number | undefined =>
    samples.find((sample) => sample.peer === peer && sample.column === wanted)?.value
  const [own, other] = [find('shoal', column), find(against.peer, against.column)]
  return own === undefined || other === undefined ? undefined : own / other
}

export function meetsTarget({ atMost = Number.POSITIVE_INFINITY, atLeast = 0 }: Ratio, value: number): boolean {
  return value <= atMost && value >= atLeast
}

/** Returns the title of the ratio, followed by its target if it has one. */
export function describeRatio({ title, atMost, atLeast }: Ratio): string {
  if (atMost !== undefined) return `${title} (target: at most ${atMost})`
  return atLeast === undefined ? title : `${title} (target: at least ${atLeast})`
}
