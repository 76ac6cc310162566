/**
 * Adds up the traffic of one interval in a bounded number of rows. Callers and publishers choose the names, so the
 * table also keeps arbitrary names from crowding out the services that exist.
 */
import { OTHER } from '../../metrics/call-series.ts'
import { Percentiles } from './percentiles.ts'
import { type EdgeTraffic, type Party, type ServedTraffic, TRAFFIC_ROWS_MAX, type Traffic } from './traffic.ts'

/** From this many rows on, new methods and events share one row for each pair of parties. */
const NAMED_ROWS_MAX = 150
/** The most rows for calls to methods that are not known to exist. */
const UNKNOWN_ROWS_MAX = 50

/** An incoming call or a run of an event handler. */
export interface ServedSample {
  readonly method: string
  readonly outcome: 'answered' | 'failed' | 'passed-on' | 'refused' | 'running'
  readonly code?: string | undefined
  /** Undefined for streams, long polls and refused calls, and for calls that started before the first reader. */
  readonly ms: number | undefined
  readonly ownMs: number
}

/** An outgoing call or a `publish` that has ended, unless `isRunning` is set. */
export interface EndedWork {
  readonly from: Party
  readonly ms: number | undefined
  readonly isFailed: boolean
  readonly code?: string | undefined
  readonly isRunning?: boolean
}

/** One call, or one event for one group. */
interface EdgeSample extends EndedWork {
  readonly to: Party
  readonly method: string
  /** Whether the method or the group is known to exist. */
  readonly isKnown: boolean
}

class CallRow {
  count = 0
  failed = 0
  code: string | undefined
  readonly latency = new Percentiles()
  #lead = 0

  /** Keeps the code that the majority of the errors have, if there is one (Boyer-Moore majority vote). */
  addCode(code: string | undefined): void {
    if (this.#lead === 0) this.code = code
    this.#lead += code === this.code ? 1 : -1
  }
}

class ServedRow extends CallRow {
  passedOn = 0
  refused = 0
  readonly own = new Percentiles()
  uploads: { readonly latency: Percentiles; readonly own: Percentiles } | undefined
}

type EdgeRow = CallRow & Pick<EdgeTraffic, 'from' | 'to' | 'method'>

export class TrafficTable {
  readonly #served = new Map<string, ServedRow & Pick<ServedTraffic, 'by' | 'method'>>()
  readonly #edges = new Map<string, EdgeRow>()
  #unknownRows = 0
  #omitted = 0

  addServed(by: Party, { method, outcome, code, ms, ownMs }: ServedSample, isUpload = false): void {
    const prefix = (outcome === 'running' ? 'running' : '') + keyOf(by)
    const create = (name: string) => Object.assign(new ServedRow(), { by, method: name })
    const row = this.#served.get(prefix + method) ?? this.#addRow(this.#served, prefix, method, create)
    if (row === undefined) return
    if (outcome === 'refused') row.refused++
    else if (outcome !== 'running') row.count++
    if (outcome !== 'answered') row.addCode(code)
    if (outcome === 'failed' || outcome === 'passed-on') row.failed++
    if (outcome === 'passed-on') row.passedOn++
    if (ms === undefined) return
    if (isUpload) row.uploads ??= { latency: new Percentiles(), own: new Percentiles() }
    const { latency, own } = (isUpload && row.uploads) || row
    latency.add(ms)
    own.add(ownMs)
  }

  addEdge(sample: EdgeSample): void {
    const prefix = (sample.isRunning ? 'running' : '') + keyOf(sample.from) + keyOf(sample.to)
    const row = this.#edges.get(prefix + sample.method) ?? this.#addEdgeRow(prefix, sample)
    if (row === undefined) return
    if (!sample.isRunning) row.count++
    if (sample.isFailed) row.addCode(sample.code)
    if (sample.isFailed) row.failed++
    if (sample.ms !== undefined) row.latency.add(sample.ms)
  }

  /** Returns the rows and empties the table. */
  take(): Pick<Traffic, 'served' | 'edges' | 'omitted'> {
    const rows = {
      served: Array.from(this.#served.values(), ({ uploads, ...row }) => ({
        ...row,
        latency: row.latency.read(),
        own: row.own.read(),
        ...(uploads && { uploads: { latency: uploads.latency.read(), own: uploads.own.read() } }),
      })),
      edges: Array.from(this.#edges.values(), (row) => ({ ...row, latency: row.latency.read() })),
      omitted: this.#omitted,
    }
    this.#served.clear()
    this.#edges.clear()
    this.#unknownRows = 0
    this.#omitted = 0
    return rows
  }

  #addEdgeRow(prefix: string, { from, to, method, isKnown }: EdgeSample): EdgeRow | undefined {
    if (isKnown || this.#unknownRows++ < UNKNOWN_ROWS_MAX)
      return this.#addRow(this.#edges, prefix, method, (name) =>
        Object.assign(new CallRow(), { from, to, method: name }),
      )
    this.#omitted++
    return undefined
  }

  #addRow<Row>(rows: Map<string, Row>, prefix: string, method: string, create: (name: string) => Row): Row | undefined {
    const name = rows.size < NAMED_ROWS_MAX ? method : OTHER
    const row = rows.get(prefix + name) ?? (rows.size < TRAFFIC_ROWS_MAX ? create(name) : undefined)
    if (row === undefined) this.#omitted++
    else rows.set(prefix + name, row)
    return row
  }
}

/** The key includes the length of the name, because a name may contain any separator. */
function keyOf({ kind, name }: Party): string {
  return `${kind}${name.length}:${name}`
}
