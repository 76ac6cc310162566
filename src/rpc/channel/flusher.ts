/**
 * Schedules the flushes of all connections of a node. A flush runs either at the end of the current tick, for low
 * latency, or after the pending I/O events, so that calls caused by several sockets are sent in one write.
 */
import { type Clock, systemClock } from '../../base/clock.ts'

export interface Flushable {
  flush(): void
}

/** Schedules a flush before it queues the target, so that a stack overflow in between cannot leave a target stuck. */
export class Flusher {
  readonly #clock: Clock
  #soon: Flushable[] = []
  #later: Flushable[] = []

  constructor(clock: Clock = systemClock) {
    this.#clock = clock
  }

  /** Flushes at the end of this tick. Used for replies, and for a call when no other call is in flight. */
  soon(target: Flushable): void {
    if (this.#soon.length === 0) process.nextTick(this.#runSoon)
    this.#soon.push(target)
  }

  /** Flushes after the pending I/O events. Used when several calls are in flight. */
  later(target: Flushable): void {
    if (this.#later.length === 0) this.#clock.setImmediate(this.#runLater)
    this.#later.push(target)
  }

  /** Runs `work` once the microtask queue is empty. */
  afterMicrotasks(work: () => void): void {
    queueMicrotask(() => process.nextTick(work))
  }

  readonly #runSoon = (): void => {
    const targets = this.#soon
    this.#soon = []
    for (const target of targets) target.flush()
  }

  readonly #runLater = (): void => {
    const targets = this.#later
    this.#later = []
    for (const target of targets) target.flush()
  }
}
