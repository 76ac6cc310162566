/**
 * The read-only methods that every node exposes to the CLI. They form an ordinary RPC module, so the `authorize` hook
 * decides who may call them. Calls are always counted, but they are timed only while the stats stream has a reader.
 */

import { formatHostPort } from '../../base/address.ts'
import type { Clock } from '../../base/clock.ts'
import { invalidArgument } from '../../base/errors.ts'
import { describe, EVENTS_SERVICE, NODE_MODULE } from '../../base/names.ts'
import { waitUnlessAborted } from '../../base/promises.ts'
import type { Events } from '../../events/index.ts'
import type { Membership } from '../../membership/index.ts'
import { hasRun } from '../../metrics/call-series.ts'
import { LoopLag } from '../../metrics/loop-lag.ts'
import { currentCall } from '../../rpc/index.ts'
import { type CounterSources, type NodeStats, snapshotCounters, statsBetween } from './node-stats.ts'
import { Percentiles } from './percentiles.ts'
import type { NodeReport, Reporter } from './report.ts'
import type { StatsHistory } from './stats-history.ts'
import type { StatsRequest } from './traffic.ts'
import type { TrafficMeter } from './traffic-meter.ts'
import { unfinishedCalls } from './unfinished-calls.ts'

interface StatsSources extends CounterSources {
  readonly events: Pick<Events, 'running' | 'groups'>
  readonly traffic: TrafficMeter
  readonly membership: Pick<Membership, 'onPacket'>
  readonly minute: StatsHistory
  readonly report: Reporter
}

const INTERVAL_MS = { default: 1_000, min: 100, max: 60_000 } as const
const ADDRESSES_MAX = 1_000

/** Creates the methods of the module. Their names are part of the wire protocol. */
export function statsModule(sources: StatsSources): {
  /** Streams the node's stats. Each item covers the interval since the previous item. */
  readonly figures: (intervalMs?: number, request?: StatsRequest) => AsyncGenerator<NodeStats, void, undefined>
  /** Returns the stats of the last minute in intervals of 5 s, oldest first and without percentiles. */
  readonly recent: () => NodeStats[]
  /** Returns recent failures and resource usage, for `shoal doctor`. */
  readonly report: () => NodeReport
  /** Listens for `forMs`, and returns the addresses from which gossip packets arrived. */
  readonly heard: (forMs?: number) => Promise<readonly string[]>
} {
  return {
    async *figures(intervalMs = INTERVAL_MS.default, request = {}) {
      checkPeriod(intervalMs)
      yield* streamStats(sources, intervalMs, request?.traffic === true)
    },
    recent: () => sources.minute.stats(),
    report: () => sources.report.build(),
    async heard(forMs = INTERVAL_MS.default) {
      checkPeriod(forMs)
      const senders = new Set<string>()
      const stopListening = sources.membership.onPacket((from) => {
        if (senders.size < ADDRESSES_MAX) senders.add(formatHostPort(from))
      })
      await sleep(sources.clock, forMs, stopSignalsOfCall())
      stopListening()
      return [...senders]
    },
  }
}

function checkPeriod(ms: unknown): void {
  if (typeof ms === 'number' && ms >= INTERVAL_MS.min && ms <= INTERVAL_MS.max) return
  throw invalidArgument(`the interval must be ${INTERVAL_MS.min} to ${INTERVAL_MS.max} ms, got ${describe(ms)}`)
}

/** Returns the signals that must end a long-running call, because the node waits for running calls before it leaves. */
function stopSignalsOfCall(): readonly AbortSignal[] {
  const call = currentCall()
  return call === undefined ? [] : [call.signal, call.drainSignal]
}

async function* streamStats(
  sources: StatsSources,
  intervalMs: number,
  withTraffic: boolean,
): AsyncGenerator<NodeStats, void> {
  const { clock, rpc } = sources
  const [served, made] = [new Percentiles(), new Percentiles()]
  const lag = new LoopLag(clock)
  const stopTiming = rpc.monitor.listen({
    served(ms, call, error) {
      const { service, group } = call
      const carriesEvent = service === EVENTS_SERVICE && group === undefined
      if (hasRun(error) && !call.isUntimedStream(ms) && service !== NODE_MODULE && !carriesEvent) served.add(ms)
    },
    called(ms, { service, stream, cast }) {
      if (stream !== true && !cast && service !== NODE_MODULE) made.add(ms)
    },
  })
  const traffic = withTraffic ? sources.traffic.tryOpen() : undefined
  const stopSignals = stopSignalsOfCall()
  const isStopped = (): boolean => stopSignals.some(({ aborted }) => aborted)
  let before = snapshotCounters(sources)
  try {
    while (!isStopped()) {
      await sleep(clock, intervalMs, stopSignals)
      if (isStopped()) return
      const now = snapshotCounters(sources)
      const stats = {
        ...statsBetween(before, now, sources),
        p50Ms: served.quantile(0.5) ?? null,
        p99Ms: served.quantile(0.99) ?? null,
        madeP50Ms: made.quantile(0.5) ?? null,
        madeP99Ms: made.quantile(0.99) ?? null,
        loopLagMs: lag.take(),
        ...(traffic && { traffic: traffic.take(), unfinished: unfinishedCalls(sources) }),
      }
      served.clear()
      made.clear()
      before = now
      yield stats
    }
  } finally {
    stopTiming()
    traffic?.close()
    lag.close()
  }
}

/** Resolves after `ms`, or as soon as one of the signals is aborted. */
function sleep(clock: Clock, ms: number, signals: readonly AbortSignal[]): Promise<void> {
  return waitUnlessAborted(signals, (wake) => {
    const timer = clock.setTimeout(wake, ms)
    timer.unref()
    return () => clock.clearTimer(timer)
  })
}
