/**
 * Buffers the faults of a node that is still starting, because listeners can be added only after `createNode` has
 * resolved.
 */
import type { Clock } from '../../base/clock.ts'

/** Further faults are not buffered. */
const EARLY_FAULTS_MAX = 64

export class StartupFaultBuffer {
  readonly #emit: (error: Error) => void
  readonly #clock: Clock
  readonly #onEarly: (error: Error) => void
  /** Undefined once the node has started, after which faults are emitted immediately. */
  #buffered: Error[] | undefined = []

  /** `onEarly` is called right away for each fault of the starting node. */
  constructor(emit: (error: Error) => void, clock: Clock, onEarly: (error: Error) => void) {
    this.#emit = emit
    this.#clock = clock
    this.#onEarly = onEarly
  }

  report(error: Error): void {
    if (this.#buffered === undefined) this.#emit(error)
    else {
      this.#onEarly(error)
      if (this.#buffered.length < EARLY_FAULTS_MAX) this.#buffered.push(error)
    }
  }

  /**
   * Emits the buffered faults in the next turn of the event loop, so that the caller of `createNode` can add listeners
   * first.
   */
  flush(): void {
    const buffered = this.#buffered ?? []
    this.#buffered = undefined
    this.#clock.setImmediate(() => buffered.forEach(this.#emit))
  }
}
