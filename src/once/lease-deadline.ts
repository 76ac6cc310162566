/**
 * The time at which the owner of a short lease must assume that the arbiters have let the lease expire. It is measured
 * on the node's own clock, which keeps running during a stall, and from the moment at which a renewal was sent. It
 * therefore passes before the lease expires at any arbiter that has stored that renewal.
 */
import type { NodeClock } from '../index.ts'

export class LeaseDeadline {
  readonly #clock: NodeClock
  readonly #leaseMs: number
  #expiresAt: number

  constructor(clock: NodeClock, leaseMs: number, sentAt: number) {
    this.#clock = clock
    this.#leaseMs = leaseMs
    this.#expiresAt = sentAt + leaseMs
  }

  hasPassed(): boolean {
    return this.#clock.now() >= this.#expiresAt
  }

  /** Moves the deadline after a successful renewal. A deadline that has passed is final. */
  extend(sentAt: number): void {
    if (!this.hasPassed()) this.#expiresAt = sentAt + this.#leaseMs
  }

  /**
   * Calls `abort` when the deadline passes, and stops its timer once the lease is `released`. After a stall, the work's
   * own timers can fire before the timer of the deadline. Reading `signal.aborted` and calling `signal.throwIfAborted()`
   * therefore check the deadline too, so that the work does not start another step with an expired lease.
   */
  async enforce(signal: AbortSignal, released: AbortSignal, abort: () => void): Promise<void> {
    abortOnRead(signal, () => this.hasPassed(), abort)
    while (!signal.aborted) {
      const remainingMs = Math.max(1, this.#expiresAt - this.#clock.now())
      if (!(await this.#clock.sleep(remainingMs, { signal: released }))) return
    }
  }
}

/** Makes `signal.aborted` and `signal.throwIfAborted()` call `abort` first if `isDue` returns true. */
export function abortOnRead(signal: AbortSignal, isDue: () => boolean, abort: () => void): void {
  const isAborted = (): boolean => {
    if (isDue()) abort()
    return Reflect.get(AbortSignal.prototype, 'aborted', signal)
  }
  const throwIfAborted = (): void => {
    if (isAborted()) throw signal.reason
  }
  Object.defineProperties(signal, { aborted: { get: isAborted }, throwIfAborted: { value: throwIfAborted } })
}
