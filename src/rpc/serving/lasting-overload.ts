/**
 * Decides when an overload has lasted so long that a long queue only adds latency. While the queue is kept short, a fixed
 * set of workers looks just like an overload. The state therefore expires, and begins again only if the long queue fills.
 *
 * Times are multiples of the timeout of the shed calls. Calls with a much longer timeout are not affected.
 */

/** The calls of a single burst can be shed for one timeout. */
const BEGINS_AFTER = 1.5
const EXPIRES_AFTER = 8

export class LastingOverload {
  readonly #gapMax: number
  #timeoutMs = 0
  #shedAt = Number.NEGATIVE_INFINITY
  /** When the queue may be long again. A new overload begins with a long queue. */
  #expiresAt = Number.NEGATIVE_INFINITY

  /** Two shed calls belong to the same overload if they are at most `gapMax` timeouts apart. */
  constructor(gapMax = 1) {
    this.#gapMax = gapMax
  }

  isActive(now: number): boolean {
    return now < Math.min(this.#expiresAt, this.#shedAt + this.#timeoutMs)
  }

  appliesTo(timeoutMs: number, now: number): boolean {
    return this.isActive(now) && timeoutMs <= 2 * this.#timeoutMs
  }

  recordShed(timeoutMs: number, now: number): void {
    if (now - this.#shedAt > this.#gapMax * this.#timeoutMs || timeoutMs > 2 * this.#timeoutMs) {
      this.#timeoutMs = timeoutMs
      this.#expiresAt = now
    }
    // A call that has used most of its time at its caller does not show that the queue is still too long.
    if (timeoutMs < this.#timeoutMs / 2) return
    this.#shedAt = now
    if (now < this.#expiresAt) return
    this.#timeoutMs = Math.max(this.#timeoutMs, timeoutMs)
    if (now - this.#expiresAt >= BEGINS_AFTER * this.#timeoutMs) this.#expiresAt = now + EXPIRES_AFTER * this.#timeoutMs
  }
}
