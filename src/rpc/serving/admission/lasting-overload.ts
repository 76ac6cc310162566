/**
 * Decides when an overload has lasted so long that a long queue only adds latency. While the queue is kept short, a fixed
 * set of workers looks just like an overload. The state therefore expires, and begins again only if the long queue fills.
 *
 * Times are multiples of the timeout of the shed calls. Calls with a much longer timeout are not affected.
 */

/** The calls of a single burst can be shed for one timeout. */
const BEGINS_AFTER = 1.5
/** If finished calls already take this long when shedding begins, the queue has grown slowly and not in a burst. */
const SLOW_GROWTH_LATENCY = 0.6
const EXPIRES_AFTER = 8
/** Shedding pauses while callers hold calls back, and while a mild overload fills the long queue again. */
const REFILLS_WITHIN = 4
/** A call with less time left does not show that the queue is still too long. */
const TIME_LEFT_MIN = 1 / 8

export class LastingOverload {
  #timeoutMs = 0
  #shedAt = Number.NEGATIVE_INFINITY
  /** When the queue may be long again. */
  #expiresAt = Number.NEGATIVE_INFINITY

  /** Whether a call that is shed now belongs to the same overload as the previous one. */
  isRecent(now: number): boolean {
    return now - this.#shedAt <= REFILLS_WITHIN * this.#timeoutMs
  }

  isActive(now: number): boolean {
    return now < Math.min(this.#expiresAt, this.#shedAt + this.#timeoutMs)
  }

  appliesTo(timeoutMs: number, now: number): boolean {
    return this.isActive(now) && timeoutMs <= 2 * this.#timeoutMs
  }

  /** `latencyMs` is that of the finished calls. Pass it only if calls are shed on arrival and the queue is growing. */
  recordShed(timeoutMs: number, now: number, latencyMs = 0): void {
    if (!this.isRecent(now) || timeoutMs > 2 * this.#timeoutMs) {
      this.#timeoutMs = timeoutMs
      this.#expiresAt = latencyMs > SLOW_GROWTH_LATENCY * timeoutMs ? now + EXPIRES_AFTER * timeoutMs : now
    }
    if (timeoutMs < TIME_LEFT_MIN * this.#timeoutMs) return
    this.#shedAt = now
    if (now < this.#expiresAt) return
    this.#timeoutMs = Math.max(this.#timeoutMs, timeoutMs)
    if (now - this.#expiresAt >= BEGINS_AFTER * this.#timeoutMs) this.#expiresAt = now + EXPIRES_AFTER * this.#timeoutMs
  }
}
