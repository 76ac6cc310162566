/**
 * Decides how long a call may be queued for the event loop, after the variant of CoDel in Maurer's "Fail at Scale". The
 * queue normally may use most of a call's timeout, so that bursts are absorbed. Once a call has used up that budget, the
 * queue counts as overloaded and is kept short for a while, which makes the callers hold back their excess calls.
 *
 * Calls that are shed only because the queue is kept short do not prolong that state. It begins again only if the queue
 * outgrows the normal budget again, so it cannot sustain itself. If that keeps happening, the overload is a lasting one.
 */
import { LastingOverload } from './lasting-overload.ts'

/** The share of its time that a call may spend in a queue that is not overloaded, and in one that is. */
const NORMAL_SHARE = 9 / 10
const OVERLOADED_SHARE = 1 / 4
/** The longest wait in an overloaded queue, and for a call with low priority. */
const OVERLOADED_WAIT_MS_MAX = 250
/** How long a queue stays overloaded. Callers back off for up to a second between tries. */
const OVERLOADED_MS = 3_000
/** One handler delays the reading of a call, and another its reply. The call must leave the queue in time for both. */
const RESERVE_HANDLERS = 2.5
const RESERVE_MS_MAX = 500

export class QueueBudget {
  readonly #lasting = new LastingOverload()
  #overloadedUntil = Number.NEGATIVE_INFINITY
  /** The timeout of the call that began the current overload. */
  #shedTimeoutMs = 0

  /** Records that a call with this timeout was shed. */
  recordShed(timeoutMs: number, now: number): void {
    const wasOverloaded = this.isOverloadedFor(timeoutMs, now)
    if (!wasOverloaded || this.#lasting.isActive(now)) this.#lasting.recordShed(timeoutMs, now)
    if (wasOverloaded) return
    this.#shedTimeoutMs = timeoutMs
    this.#overloadedUntil = now + OVERLOADED_MS
  }

  /** Whether any call was shed recently. */
  isShedding(now: number): boolean {
    return now < this.#overloadedUntil || this.#lasting.isActive(now)
  }

  /**
   * A caller with a very short timeout must not make the queue count as overloaded for callers with much longer
   * timeouts.
   */
  isOverloadedFor(timeoutMs: number, now: number): boolean {
    return (
      this.#lasting.appliesTo(timeoutMs, now) || (now < this.#overloadedUntil && timeoutMs <= 2 * this.#shedTimeoutMs)
    )
  }

  /** How long a call may wait if it arrived with `timeoutMs` left, and a handler blocks for `blockedMs`. */
  waitMs(timeoutMs: number, now: number, blockedMs = 0, isLowPriority = false): number {
    const shortMs = Math.min(timeoutMs * OVERLOADED_SHARE, OVERLOADED_WAIT_MS_MAX)
    if (isLowPriority || this.isOverloadedFor(timeoutMs, now)) return shortMs
    const reserveMs = Math.min(RESERVE_HANDLERS * blockedMs, RESERVE_MS_MAX)
    return Math.max(shortMs, Math.min(timeoutMs * NORMAL_SHARE, timeoutMs - reserveMs))
  }
}
