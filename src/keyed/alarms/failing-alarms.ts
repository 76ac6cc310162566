/**
 * Counts the keys that show a broken handler of one alarm name, for the metric `shoal.keyed.failing`. Only an alarm that
 * this node has seen becoming due counts, because older alarms can fail for good while the handler works.
 */
import type { NodeClock } from '../../index.ts'
import { OVERDUE_MS } from './scan.ts'

/** A provider with a rate limit refuses many calls in a row, but it accepts another call within this time. */
const NO_SUCCESS_MS = 10_000

export class FailingAlarms {
  readonly #clock: NodeClock
  readonly #isOwner: (key: string) => boolean
  /** The keys that have failed since the latest success, with the monotonic times at which they became due. */
  readonly #dueAt = new Map<string, number>()
  #succeededAt = Number.NEGATIVE_INFINITY

  constructor(clock: NodeClock, isOwner: (key: string) => boolean) {
    this.#clock = clock
    this.#isOwner = isOwner
  }

  /** Returns 0 until one of the failed keys is overdue. */
  count(): number {
    const now = this.#clock.now()
    if (now - this.#succeededAt < NO_SUCCESS_MS) return 0
    const own = [...this.#dueAt].filter(([key]) => this.#isOwner(key))
    return own.some(([, dueAt]) => now - dueAt >= OVERDUE_MS) ? own.length : 0
  }

  handleSuccess(): void {
    this.#succeededAt = this.#clock.now()
    this.#dueAt.clear()
  }

  handleFailure(key: string, dueAt: number): void {
    this.#dueAt.set(key, dueAt)
  }

  /** The alarm of this key is not due any more. */
  forget(key: string): void {
    this.#dueAt.delete(key)
  }
}
