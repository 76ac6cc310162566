/**
 * The timing of early failover. When a call is overdue and its connection receives nothing, the callee is pinged long
 * before the keepalive would do so. If that ping stays unanswered too, the connection is stalled, and calls use other
 * nodes. A stall is only a hint: it fails no call, closes no connection and is not reported to membership.
 *
 * The classes have no clock. The times passed to them must exclude the time in which this process was stalled.
 */

/** A call is overdue after this multiple of its method's usual duration, but not before `OVERDUE_MS_MIN`. */
export const OVERDUE_FACTOR = 3
export const OVERDUE_MS_MIN = 150
/** The shortest wait for the answer. It allows for one lost TCP segment, which is retransmitted after 200 ms. */
const ANSWER_MS = 300
/** The answer may be queued behind large requests. They are assumed to travel at 1 Mbit/s. */
export const LARGE_REQUEST_BYTES = 16_384
const BYTES_PER_MS = 125
/** Late answers that are less than this far apart count as a habit of the peer. */
const HABIT_MS = 60_000

/** Learns how long one peer takes to answer, so that a distant or often blocked peer does not keep counting as stalled. */
export class AnswerTimes {
  #roundTripMs: number | undefined
  #lateAt = Number.NEGATIVE_INFINITY
  #longestLateMs = 0
  #isOftenLate = false

  addRoundTrip(ms: number): void {
    this.#roundTripMs = Math.min(this.#roundTripMs ?? ms, ms)
  }

  addAnswer(ms: number, now: number): void {
    if (ms < this.#usualWaitMs()) return
    this.#isOftenLate = now - ms - this.#lateAt < HABIT_MS
    this.#longestLateMs = this.#isOftenLate ? Math.max(this.#longestLateMs, ms) : ms
    this.#lateAt = now
  }

  /** How long to wait for the answer to a ping that is sent now. */
  waitMs(now: number): number {
    return this.#isOftenLate && now - this.#lateAt < HABIT_MS ? 2 * this.#longestLateMs : this.#usualWaitMs()
  }

  #usualWaitMs(): number {
    return ANSWER_MS + 2 * (this.#roundTripMs ?? 0)
  }
}

/** One early ping that has not been answered. Any received byte counts as its answer. */
export class EarlyPing {
  readonly sentAt: number
  isStalled = false
  readonly #waitMs: number
  #droppedAt: number | undefined

  /** `bytesAhead` is the size of the large requests that may still be on their way to the peer. */
  constructor(now: number, times: AnswerTimes, bytesAhead: number) {
    this.sentAt = now
    this.#waitMs = times.waitMs(now) + bytesAhead / BYTES_PER_MS
  }

  /** Whether the same process has responded on a newer connection since this ping was sent. */
  get isOvertaken(): boolean {
    return this.#droppedAt !== undefined
  }

  /** The peer is evidently running and has had the ping for a while, so it gets only a short time more. */
  noteNewerConnectionAnswered(now: number): void {
    this.#droppedAt ??= now + this.#waitMs / 3
  }

  /** Returns each change of state once. `dropped` means the same as in `KeepaliveAction`. */
  sweep(now: number): 'stalled' | 'dropped' | undefined {
    if (!this.isStalled) {
      this.isStalled = now - this.sentAt >= this.#waitMs
      return this.isStalled ? 'stalled' : undefined
    }
    if (this.#droppedAt === undefined || now < this.#droppedAt) return undefined
    this.#droppedAt = Number.POSITIVE_INFINITY
    return 'dropped'
  }
}
