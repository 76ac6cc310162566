/**
 * The traffic of one node by service, method and consumer group. A reader of the stats stream asks for it with
 * `figures(intervalMs, { traffic: true })`, and finds it in the field `traffic` of each item. The field names are
 * part of the wire protocol.
 *
 * Calls that are still running after a second have separate rows, with counts of 0 and the durations so far.
 */
import type { GroupBacklog } from '../../events/index.ts'
import type { Durations } from './percentiles.ts'

export type { Durations, GroupBacklog }

/** The second argument of `figures`. */
export interface StatsRequest {
  readonly traffic?: boolean
}

/** The maximum number of rows in each list of `Traffic`. */
export const TRAFFIC_ROWS_MAX = 200

/**
 * The code that handles or makes a call. `process` stands for everything outside services and consumer groups: the HTTP
 * gateway, jobs, timers, and subscribers without a group. Its name is the empty string.
 */
export interface Party {
  readonly kind: 'service' | 'group' | 'process'
  readonly name: string
}

/** The calls of one method, or the runs of one event handler, that ended in the interval. */
export interface ServedTraffic {
  readonly by: Party
  /** The method, or the subscription pattern of an event handler. In a crowded list, further names share `_OTHER`. */
  readonly method: string
  /** Includes failed calls, and excludes refused calls. */
  readonly count: number
  /** Calls that failed or timed out. Cancellations and errors that the contract declares do not count. */
  readonly failed: number
  /** How many of `failed` are due to a failed downstream call, spent most of their time waiting, or began unwatched. */
  readonly passedOn: number
  readonly refused: number
  /** The error code of most failed and refused calls, or any of their codes if none has a majority. */
  readonly code?: string | undefined
  /** Excludes streams, uploads, long polls and refused calls. */
  readonly latency: Durations
  /** The part of `latency` in which the handler was not waiting for a shoal call or for `publish`. */
  readonly own: Durations
  /** The same two durations for uploads. Waiting for the caller's data is not own time. Absent without uploads. */
  readonly uploads?: { readonly latency: Durations; readonly own: Durations }
  /** The running calls of a method at the end of the interval, however old. Absent in the other rows. */
  readonly inFlight?: number
}

/** The calls to one method, or the events of one name for one group, that ended in the interval. */
export interface EdgeTraffic {
  readonly from: Party
  /** A service for calls. For events it is a group, or `process` for subscribers without a group on any node. */
  readonly to: Party
  /** The method, or the name of the event. */
  readonly method: string
  /** A call counts once, however many attempts it took. */
  readonly count: number
  /** Includes calls that were refused, timed out or found no instance, and events that the group did not accept. */
  readonly failed: number
  readonly code?: string | undefined
  /** For events, the duration of `publish`. Streams and uploads are not timed. */
  readonly latency: Durations
}

export interface Traffic {
  /** The length of the interval. Divide counts by it to get rates. */
  readonly forMs: number
  readonly served: readonly ServedTraffic[]
  readonly edges: readonly EdgeTraffic[]
  /** The state at the end of the interval, with the largest backlog first. */
  readonly groups: readonly GroupBacklog[]
  /** The number of calls and events that are in no row, because a list was full. */
  readonly omitted: number
}
