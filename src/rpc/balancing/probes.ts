import { SLOWER_MS } from './method-norm.ts'

/** The backoff between probes. It doubles each time. */
const BACKOFF_MS = 1_000
const BACKOFF_MS_MAX = 30_000
/** The preferred instances keep at least this many calls between two probes, and fewer while latency rises. */
const CALLS_PER_PROBE = 20
const CALLS_PER_PROBE_MIN = 4
/** Latency counts as rising once it is this multiple of its value at the last probe. */
const DEGRADED_FACTOR = 1.5

/**
 * Paces the probes of one method. A probe is a call that leaves the local instance or the caller's zone, to learn
 * whether other instances are faster. Probes become rare while nothing changes, and frequent when latency rises.
 */
export class Probes {
  #calls = 0
  #nextAt = 0
  #backoffMs = BACKOFF_MS
  #latencyAtProbeMs = 0

  /** Counts a call for a preferred instance with this latency, and returns whether it should be a probe instead. */
  tryStart(latencyMs: number, now: number): boolean {
    // No other instance can be much faster than one that takes less than `SLOWER_MS`.
    if (++this.#calls <= CALLS_PER_PROBE_MIN || latencyMs <= SLOWER_MS) return false
    const hasDegraded = latencyMs > DEGRADED_FACTOR * this.#latencyAtProbeMs
    if (!hasDegraded && (now < this.#nextAt || this.#calls <= CALLS_PER_PROBE)) return false
    this.#backoffMs = hasDegraded ? BACKOFF_MS : Math.min(BACKOFF_MS_MAX, 2 * this.#backoffMs)
    this.#nextAt = now + this.#backoffMs
    this.#latencyAtProbeMs = latencyMs
    this.#calls = 0
    return true
  }
}
