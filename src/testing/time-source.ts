/**
 * Defines how time passes in a test network: by itself (`RealTime`), or only when the test advances it (`VirtualTime`).
 * Both implement `TimeSource`, so a test can switch between them with one option.
 */
import { type Clock, systemClock, type Timer } from '../base/clock.ts'
import { ShoalError } from '../base/errors.ts'

export interface TimeSource {
  /** The clock of the nodes. */
  readonly clock: Clock
  /** Milliseconds since the network was made. */
  now(): number
  /** Resolves when this much time has passed and everything due in it is done. Rejects with CLOSED. */
  advance(ms: number): Promise<void>
  /**
   * Lets time pass until `condition` returns true, or resolves with false after `limitMs`. Rejects with CLOSED or with
   * the error that `condition` throws.
   */
  until(condition: () => boolean, limitMs: number): Promise<boolean>
  /** Returns the number of scheduled events. */
  pending(): number
  /** Drops all events and rejects all waiting calls. */
  close(): void
}

const POLL_MS = 5

/** Real time, from the system clock. */
export class RealTime implements TimeSource {
  readonly clock: Clock = systemClock
  readonly #startedAt = systemClock.monotonicMs()
  readonly #waiting = new Map<(error: ShoalError) => void, Timer>()

  now(): number {
    return this.clock.monotonicMs() - this.#startedAt
  }

  advance(ms: number): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    const timer = this.clock.setTimeout(() => {
      this.#waiting.delete(reject)
      resolve()
    }, ms)
    this.#waiting.set(reject, timer)
    return promise
  }

  async until(condition: () => boolean, limitMs: number): Promise<boolean> {
    const endAt = this.now() + limitMs
    while (!condition()) {
      const left = endAt - this.now()
      if (left <= 0) return false
      await this.advance(Math.min(POLL_MS, left))
    }
    return true
  }

  pending(): number {
    return this.#waiting.size
  }

  close(): void {
    for (const [reject, timer] of this.#waiting) {
      this.clock.clearTimer(timer)
      reject(closedError())
    }
    this.#waiting.clear()
  }
}

export function closedError(): ShoalError {
  return new ShoalError('CLOSED', 'the test network is closed')
}
