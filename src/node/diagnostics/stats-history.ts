/**
 * Samples the call counters of a node every five seconds and keeps the last minute, so that the CLI can show history
 * immediately.
 */

import type { Timer } from '../../base/clock.ts'
import type { CallErrorCode } from '../../base/errors.ts'
import { NODE_MODULE } from '../../base/names.ts'
import type { CallCounter } from '../../rpc/index.ts'
import {
  type CounterSnapshot,
  type CounterSources,
  type NodeStats,
  snapshotCounters,
  statsBetween,
} from './node-stats.ts'
import { loopTimes, loopUtilization } from './process-usage.ts'

const INTERVAL_MS = 5_000
const INTERVALS = 12

/**
 * The calls of one service that failed or were refused with one error code in the last minute. This type is sent to the
 * CLI.
 */
export interface FailingCalls {
  readonly service: string
  readonly code: string
  /** `count` of `calls` failed in the last `forMs`. That window starts shortly before the first failure. */
  readonly count: number
  readonly calls: number
  readonly forMs: number
  /**
   * `message`, `node`, `agoMs` and `callsSince` refer to the latest failure. `node` is the callee, or the empty string.
   */
  readonly message: string
  readonly node: string
  readonly agoMs: number
  readonly callsSince: number
}

interface Counts {
  /** The number of calls, including refused calls. */
  readonly calls: number
  readonly byCode: CallCounter['byCode'] | undefined
}

interface Sample {
  readonly reading: CounterSnapshot
  readonly counts: ReadonlyMap<CallCounter, Counts>
  /** The stats of the interval since the previous sample. */
  readonly stats: NodeStats | undefined
}

export class StatsHistory {
  readonly #sources: CounterSources
  readonly #timer: Timer
  readonly #samples: Sample[]

  constructor({ clock, rpc, events }: CounterSources) {
    this.#sources = { clock, rpc, events }
    this.#samples = [{ reading: snapshotCounters(this.#sources), counts: new Map(), stats: undefined }]
    this.#timer = clock.setInterval(() => this.#takeSample(), INTERVAL_MS)
    this.#timer.unref()
  }

  /** Returns the stats of each interval, oldest first. */
  stats(): NodeStats[] {
    return this.#samples.slice(1).flatMap(({ stats }) => stats ?? [])
  }

  /** Returns the event loop utilization of the last five to ten seconds, or 0 before the first interval has ended. */
  loopBusy(): number {
    const from = this.#samples.at(-2)
    return from === undefined ? 0 : loopUtilization(from.reading.loop, loopTimes())
  }

  failing(counters: readonly CallCounter[]): FailingCalls[] {
    return counters
      .filter(({ service }) => service !== NODE_MODULE)
      .flatMap((tally) => [...tally.byCode.keys()].flatMap((code) => this.#failing(tally, code) ?? []))
  }

  close(): void {
    this.#sources.clock.clearTimer(this.#timer)
  }

  #failing(tally: CallCounter, code: CallErrorCode): FailingCalls | undefined {
    const now = this.#sources.clock.monotonicMs()
    const countAt = (sample: Sample | undefined): number => sample?.counts.get(tally)?.byCode?.get(code)?.count ?? 0
    const [oldest] = this.#samples
    const last = tally.byCode.get(code)
    if (oldest === undefined || last === undefined || last.count === countAt(oldest)) return undefined
    // The window starts at the last sample before the first failure, so that a healthy minute does not dilute a new
    // problem. It spans at least one interval, because a shorter window would contain too few calls.
    const from = this.#samples.slice(0, -1).findLast((sample) => countAt(sample) === countAt(oldest)) ?? oldest
    return {
      service: tally.service,
      code,
      message: last.message,
      node: last.node,
      count: last.count - countAt(from),
      calls: tally.calls + tally.refused - (from.counts.get(tally)?.calls ?? 0),
      forMs: now - from.reading.at,
      agoMs: now - last.at,
      callsSince: tally.calls - last.calls,
    }
  }

  #takeSample(): void {
    const { clock, rpc } = this.#sources
    const latest = (this.#samples.at(-1) as Sample).reading
    const lateMs = clock.monotonicMs() - latest.at - INTERVAL_MS
    // Ignore early ticks. `shoal/testing` also fires this timer whenever a test advances the clock.
    if (lateMs < -INTERVAL_MS / 100) return
    const reading = snapshotCounters(this.#sources)
    const stats = { ...statsBetween(latest, reading, this.#sources), loopLagMs: Math.max(0, lateMs) }
    const counts = new Map(
      [...rpc.services.counters.all(), ...rpc.calls.counters.all()].map((tally) => [tally, countsOf(tally)]),
    )
    if (this.#samples.push({ reading, counts, stats }) > INTERVALS + 1) this.#samples.shift()
  }
}

function countsOf({ calls, refused, byCode }: CallCounter): Counts {
  return { calls: calls + refused, byCode: byCode.size === 0 ? undefined : new Map(byCode) }
}
