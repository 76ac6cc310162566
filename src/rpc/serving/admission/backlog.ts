/**
 * Detects that the normal calls of one method are delayed. The backlog is the total age of the calls that are running,
 * so it shows a queue before any delayed call has finished. Cache hits add almost nothing to the backlog, and regular
 * bursts and long polls are part of its usual peak.
 */

/** A backlog is unusual if it exceeds `factor` times the usual peak plus `slackMs`. */
const UNUSUAL = { factor: 1.75, slackMs: 100 } as const
/** The time constant with which the usual peak decays. */
const PEAK_DECAY_MS = 60_000
/** The queue that a batch causes is not usual, so the peak is frozen until this long after a batch. */
const FREEZE_MS = 10_000
/** A new method has no usual peak. Its peak is learned even during a batch, for this many times the latency of a call. */
const WARM_UP_LATENCIES = 4
/**
 * Occasional slow calls can overlap by chance. In the first `forMs` of a batch, which decide whether a short batch ends in
 * time, the usual peak is therefore at least `calls` times the latency of a call. A long batch gets no such allowance.
 */
const OVERLAP = { calls: 4, forMs: 10_000 } as const

export class Backlog {
  #count = 0
  /** A sum of whole milliseconds, so that rounding errors do not accumulate. */
  #sumOfStartTimes = 0
  #warmUpUntil = Number.POSITIVE_INFINITY
  #peakMs = 0
  #overlapMs = 0
  #peakAt = 0
  /** When the backlog was last sampled without a recent batch. */
  #noBatchAt = Number.NEGATIVE_INFINITY

  add(startedAt: number): void {
    this.#count++
    this.#sumOfStartTimes += Math.round(startedAt)
  }

  remove(startedAt: number, now: number): void {
    this.#count--
    this.#sumOfStartTimes -= Math.round(startedAt)
    this.#warmUpUntil = Math.min(this.#warmUpUntil, now + WARM_UP_LATENCIES * (now - startedAt))
    // A call that started before a batch did not queue behind it, even if the call ends during the batch.
    if (startedAt <= this.#noBatchAt) this.#overlapMs = Math.max(this.#overlapMs, OVERLAP.calls * (now - startedAt))
  }

  /** Learns the usual peak from the current backlog. During a batch, it compares the backlog with that peak instead. */
  sample(now: number, batchAt: number): 'usual' | 'unusual' {
    const backlogMs = this.#count * now - this.#sumOfStartTimes
    const isBatchRecent = now - batchAt < FREEZE_MS
    if (!isBatchRecent) this.#noBatchAt = now
    if (isBatchRecent && now > this.#warmUpUntil) {
      const usualMs = Math.max(this.#peakMs, now - this.#noBatchAt < OVERLAP.forMs ? this.#overlapMs : 0)
      return backlogMs > UNUSUAL.factor * usualMs + UNUSUAL.slackMs ? 'unusual' : 'usual'
    }
    const decay = Math.exp((this.#peakAt - now) / PEAK_DECAY_MS)
    this.#peakMs = Math.max(backlogMs, this.#peakMs * decay)
    this.#overlapMs *= decay
    this.#peakAt = now
    return 'usual'
  }
}
