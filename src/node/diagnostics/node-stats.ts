/** Takes snapshots of a node's call counters, and computes the stats of the interval between two snapshots. */

import type { Clock } from '../../base/clock.ts'
import { EVENTS_SERVICE, NODE_MODULE } from '../../base/names.ts'
import type { Events } from '../../events/index.ts'
import { type CallCounter, type CallCounts, type Rpc, sumOf } from '../../rpc/index.ts'
import { VERSION } from '../version.ts'
import { type LoopTimes, loopTimes, loopUtilization, memoryUsage } from './process-usage.ts'
import type { Traffic } from './traffic.ts'
import type { UnfinishedCalls } from './unfinished-calls.ts'

/** The stats of a node for one interval. The field names are part of the wire protocol and of the CLI's JSON output. */
export interface NodeStats {
  /** The version of shoal. */
  readonly version: string
  /** The node's wall clock, in ms since 1970. */
  readonly at: number
  /** Incoming calls, including streams and runs of event handlers. */
  readonly callsPerSecond: number
  /** The median duration of incoming calls, excluding streams, or `null` if there were none. */
  readonly p50Ms: number | null
  readonly p99Ms: number | null
  /** Incoming calls that were refused, for example because a service was at its concurrency limit. */
  readonly refusedPerSecond: number
  /** Incoming calls that are running now. */
  readonly inFlight: number
  /** The longest event loop delay. The samples of `recent` include only stalls that delayed the sampling timer. */
  readonly loopLagMs: number
  /** Incoming calls that failed or timed out. Errors that the contract declares do not count. */
  readonly failedPerSecond: number
  /** Outgoing calls. `madeFailedPerSecond` counts those that failed after all attempts. */
  readonly madePerSecond: number
  readonly madeFailedPerSecond: number
  /** Outgoing streams that failed after their first item or by `itemTimeout`. `madeFailedPerSecond` leaves them out. */
  readonly madeStreamsFailedPerSecond: number
  /** The median duration of outgoing calls, or `null` if there were none. */
  readonly madeP50Ms: number | null
  readonly madeP99Ms: number | null
  /** The event loop utilization, from 0 to 1. */
  readonly loopBusy: number
  /** Resident memory of the process. */
  readonly memoryBytes: number
  /** Memory usage as a fraction of the heap limit or the container limit, whichever is higher (0 to 1). */
  readonly memoryUsed: number
  /** Present if the reader of the stats stream asked for it. */
  readonly traffic?: Traffic
  /** The running and waiting calls at the end of the interval. Present if the reader asked for `traffic`. */
  readonly unfinished?: readonly UnfinishedCalls[]
}

export interface CounterSources {
  readonly clock: Clock
  readonly rpc: Rpc
  readonly events: Pick<Events, 'running'>
}

export interface CounterSnapshot {
  /** The monotonic time in ms. */
  readonly at: number
  readonly served: CallCounts
  readonly made: CallCounts
  readonly failedStreams: number
  readonly loop: LoopTimes
}

export function snapshotCounters({ clock, rpc }: CounterSources): CounterSnapshot {
  const isApplicationCall = ({ service }: CallCounter): boolean => service !== NODE_MODULE
  // The total is used, because calls to a service that this node lacks are also refused but have no per-service
  // counter.
  const refused = rpc.services.refused - rpc.services.counters.of(NODE_MODULE).refused
  return {
    at: clock.monotonicMs(),
    served: { ...sumOf(rpc.services.counters.all().filter(isApplicationCall)), refused },
    made: sumOf(rpc.calls.counters.all().filter(isApplicationCall)),
    failedStreams: rpc.calls.counters.failedStreams,
    loop: loopTimes(),
  }
}

/**
 * Computes the stats that counters can provide. Percentiles and event loop lag are left empty. `now` must have just
 * been taken, because current values such as memory are added.
 */
export function statsBetween(before: CounterSnapshot, now: CounterSnapshot, sources: CounterSources): NodeStats {
  const { clock, rpc, events } = sources
  const { services } = rpc
  const perSecond = (count: number): number => (1_000 * count) / Math.max(1, now.at - before.at)
  const rate = (side: 'served' | 'made', count: keyof CallCounts): number =>
    perSecond(now[side][count] - before[side][count])
  const memory = memoryUsage()
  return {
    version: VERSION,
    at: clock.wallMs(),
    callsPerSecond: rate('served', 'calls'),
    p50Ms: null,
    p99Ms: null,
    refusedPerSecond: rate('served', 'refused'),
    // A call that carries an event may wait for the event's handler, and only the handler counts.
    inFlight: services.inFlight - services.running(NODE_MODULE) - services.running(EVENTS_SERVICE) + events.running,
    loopLagMs: 0,
    failedPerSecond: rate('served', 'failed'),
    madePerSecond: rate('made', 'calls'),
    madeFailedPerSecond: rate('made', 'failed'),
    madeStreamsFailedPerSecond: perSecond(now.failedStreams - before.failedStreams),
    madeP50Ms: null,
    madeP99Ms: null,
    loopBusy: loopUtilization(before.loop, now.loop),
    memoryBytes: memory.residentBytes,
    memoryUsed: memory.used,
  }
}
