/**
 * Limits how many fragments may be on their way to the peer. The kernel accepts megabytes, and a small frame that is
 * written after them has to wait until the peer has read them all. The peer therefore acknowledges each fragment that
 * has `MORE_FLAG`, and the rest of a large message waits in the `FragmentQueue`, where small frames overtake it.
 *
 * The window follows the round trip of the fragments, like that of TCP Vegas. It doubles in each round trip while the
 * fragments meet no queue, so that it can fill a high-latency link, and it shrinks slowly while they do.
 *
 * Waiting for acknowledgements costs throughput, so the window applies only while small messages share the connection.
 * It is also lifted while no acknowledgement arrives, so that the kernel buffers a message for a stalled peer.
 *
 * The class has no clock. The times passed to it must exclude the time in which this process was stalled.
 */

/** The initial and smallest window. One fragment travels while the peer reads the other. */
const WINDOW_FRAGMENTS_MIN = 2
/** The largest window, 32 MiB. */
export const WINDOW_FRAGMENTS_MAX = 512
/** With a round trip below this, the peer's CPU limits the throughput, and a larger window would only add delay. */
const LOW_LATENCY_MS = 0.5
/**
 * A fragment has waited in a queue if its round trip exceeds the shortest one by this factor. A lower factor would
 * mistake the jitter of busy hosts for a queue.
 */
const QUEUED_FACTOR = 3
/** How much each such fragment shrinks the window. It is small, so that one pause of the peer costs little. */
const SHRINK_FRAGMENTS = 0.25
/** The window applies for this long after a small message. */
const SHARED_MS = 1_000
/** The window is lifted when a message has waited this long for an acknowledgement. */
const BLOCKED_MS_MAX = 1_000

export class FragmentWindow {
  #size = WINDOW_FRAGMENTS_MIN
  #sentCount = 0
  #acknowledgedCount = 0
  /** When each unacknowledged fragment was sent, by its sequence number. Only those within the window are timed. */
  readonly #sentAt = new Map<number, number>()
  #shortestRttMs = 0
  /** Whether a small message was sent since the last sweep. A new connection is assumed to carry some. */
  #hasSmallMessage = true
  #sharedUntil: number | undefined
  /** Since when a message has waited for an acknowledgement. */
  #blockedSince: number | undefined
  #isLifted = false

  get unacknowledged(): number {
    return this.#sentCount - this.#acknowledgedCount
  }

  get isFull(): boolean {
    return this.#applies() && this.unacknowledged + 1 > this.#size
  }

  /** This only sets a flag, which the next sweep evaluates. */
  noteSmallMessage(): void {
    this.#hasSmallMessage = true
  }

  noteSent(now: number): void {
    if (this.#applies() && !this.isFull) this.#sentAt.set(this.#sentCount, now)
    this.#sentCount++
  }

  /** Acknowledges the `count` oldest fragments. Returns false, and changes nothing, if the count is impossible. */
  handleAck(count: number, now: number): boolean {
    if (count === 0 || count > this.unacknowledged) return false
    this.#blockedSince = undefined
    this.#isLifted = false
    // Sharing ends here and not in a sweep, because an acknowledgement resumes the sending.
    if (this.#sharedUntil !== undefined && now >= this.#sharedUntil) this.#sharedUntil = undefined
    for (let i = 0; i < count; i++) {
      const sentAt = this.#sentAt.get(this.#acknowledgedCount)
      this.#sentAt.delete(this.#acknowledgedCount++)
      if (sentAt !== undefined) this.#resize(now - sentAt)
    }
    return true
  }

  /** Must be called regularly. Returns true if it has lifted the window, so that sending can resume. */
  sweep(now: number, hasWaitingMessages: boolean): boolean {
    if (this.#hasSmallMessage) this.#sharedUntil = now + SHARED_MS
    this.#hasSmallMessage = false
    this.#blockedSince = hasWaitingMessages && this.isFull ? (this.#blockedSince ?? now) : undefined
    if (now - (this.#blockedSince ?? now) < BLOCKED_MS_MAX) return false
    this.#isLifted = true
    return true
  }

  #applies(): boolean {
    return !this.#isLifted && (this.#hasSmallMessage || this.#sharedUntil !== undefined)
  }

  #resize(rttMs: number): void {
    // The smallest window builds no queue of its own, so a longer round trip then means that the link has changed.
    this.#shortestRttMs = this.#size === WINDOW_FRAGMENTS_MIN ? rttMs : Math.min(this.#shortestRttMs, rttMs)
    const isWorthGrowing = rttMs >= LOW_LATENCY_MS && rttMs <= this.#shortestRttMs * QUEUED_FACTOR
    this.#size = isWorthGrowing
      ? Math.min(WINDOW_FRAGMENTS_MAX, this.#size + 1)
      : Math.max(WINDOW_FRAGMENTS_MIN, this.#size - SHRINK_FRAGMENTS)
  }
}
