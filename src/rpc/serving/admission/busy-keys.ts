/**
 * Decides which calls of an overloaded method are exempt from its adaptive limit because of their affinity key.
 *
 * If calls pile up on a few keys, they may be waiting for a lock that other keys do not need. They may also be waiting
 * for a shared pool, where an extra call would only time out. The calls of quiet keys are therefore exempt only while
 * they are measured to overtake the others. Each running call of a quiet key lowers the average number of calls per key,
 * which bounds the exempt calls.
 */
import { KeyCounts } from '../../api/key-counts.ts'
import { LatencyMean } from './latency-mean.ts'

/** Calls pile up on a few keys if there are at least this many calls per key on average. */
const CALLS_PER_KEY_MIN = 4
/** A quiet key has at most this share of that average, including its new call. */
const QUIET_SHARE_MAX = 1 / 2
/** Each key has a queue of its own if the calls of quiet keys pass more than this many times as fast as all calls. */
const QUIET_SPEED_MIN = 2
/** The speed of quiet keys is averaged over about this many calls. */
const RECENT_CALLS = 8

/** The load of a key relative to the other keys. It is `even` for every key while calls do not pile up. */
export type KeyLoad = 'quiet' | 'busy' | 'even'

export class BusyKeys {
  readonly running: KeyCounts = new KeyCounts()
  readonly #quietCalls = new LatencyMean()

  /** Classifies the key of a new call. Each of the `ahead` calls that is not in `running` counts as a key of its own. */
  loadOf(keyHash: number, ahead: number): KeyLoad {
    const average = ahead / Math.max(1, ahead - this.running.repeats)
    if (average < CALLS_PER_KEY_MIN) return 'even'
    return this.running.of(keyHash) + 1 <= average * QUIET_SHARE_MAX ? 'quiet' : 'busy'
  }

  /** Records the end of a call whose key was quiet when the call started. */
  recordQuietCall(concurrency: number, latencyMs: number): void {
    this.#quietCalls.add(concurrency, Math.max(latencyMs, Number.EPSILON), RECENT_CALLS)
  }

  /** Whether the calls of quiet keys overtake the queue, which all calls together pass at `throughput`. */
  hasSeparateQueues(throughput: number): boolean {
    return this.#quietCalls.throughput > QUIET_SPEED_MIN * throughput
  }
}
