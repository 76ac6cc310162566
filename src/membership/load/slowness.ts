/**
 * Detects that this node is slow: its timers fire late repeatedly, or the member list of a mass start arrives late.
 * `load.ts` decides what a slow node does.
 */

/** A timer that fires later than this was delayed by other work. */
const LATE_MS = 30
/** Late timers within this time of each other count as one stall. */
const SAME_STALL_MS = 100
/** A second stall within this time means that the node cannot keep up. */
const REPEATED_STALL_MS = 6_000
/**
 * The node then counts as slow for this long. With less, a cluster that is overloaded by its own suspicions never
 * recovers.
 */
const SLOW_MS = 30_000
/** Packet loss also delays a member list, so a late list counts only this long unless a late timer confirms it. */
const UNCONFIRMED_SLOW_MS = 1_000
/** A smaller delay than `LATE_MS` is enough for that, because throttling has already reduced the load. */
const CONFIRMING_LATE_MS = 5

export class SlownessDetector {
  #lastStallAt = Number.NEGATIVE_INFINITY
  #slowUntil = Number.NEGATIVE_INFINITY
  /** The value that `#slowUntil` gets if a late timer confirms the last late list. */
  #slowUntilIfConfirmed = Number.NEGATIVE_INFINITY

  isSlow(now: number): boolean {
    return now < this.#slowUntil
  }

  /** A timer has fired `lateMs` after it was due. */
  handleTimer(lateMs: number, now: number): void {
    if (lateMs > CONFIRMING_LATE_MS) this.#extendTo(this.#slowUntilIfConfirmed)
    if (lateMs > LATE_MS && now - this.#lastStallAt > SAME_STALL_MS) {
      if (now - this.#lastStallAt < REPEATED_STALL_MS) this.#slowUntil = now + SLOW_MS
      this.#lastStallAt = now
    }
  }

  /** The member list of a mass start took `tookMs`. If a late timer confirms that, the node is slow until `slowUntil`. */
  handleLateList(tookMs: number, slowUntil: number, now: number): void {
    this.#slowUntilIfConfirmed = Math.max(this.#slowUntilIfConfirmed, slowUntil)
    const isConfirmed = now - this.#lastStallAt < tookMs + REPEATED_STALL_MS
    this.#extendTo(isConfirmed ? this.#slowUntilIfConfirmed : now + UNCONFIRMED_SLOW_MS)
  }

  /** A start that drags on is slow, so each further starting member renews the time in which a late list counts. */
  handleStartingMember(now: number): void {
    this.#extendTo(Math.min(this.#slowUntilIfConfirmed, now + UNCONFIRMED_SLOW_MS))
  }

  #extendTo(until: number): void {
    this.#slowUntil = Math.max(this.#slowUntil, until)
  }
}
