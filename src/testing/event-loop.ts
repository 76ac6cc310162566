/**
 * The event loop of one simulated process. All timers and socket events of a node pass through it, so that the node can
 * be frozen as by SIGSTOP. While the node runs, each callback is called directly.
 */
import type { Clock, Timer } from '../base/clock.ts'

type Callback = () => void

export class EventLoop {
  /** The clock of the process. Its time passes while the process is frozen, but its timers wait. */
  readonly clock: Clock
  readonly #networkClock: Clock
  // The callbacks that wait, by the phase of the Node.js event loop in which they run.
  readonly #timers = new Map<Timer, Callback>()
  readonly #socketEvents = new Set<Callback>()
  readonly #immediates = new Set<Callback>()
  #isFrozen = false
  /**
   * True from a thaw until all waiting callbacks have run. New callbacks wait too, or they would overtake older ones.
   */
  #isCatchingUp = false

  constructor(networkClock: Clock) {
    this.#networkClock = networkClock
    this.clock = {
      // Each process has its own function object, by which `TestNetwork.sleep` identifies the process that serves a
      // call.
      monotonicMs: () => networkClock.monotonicMs(),
      wallMs: networkClock.wallMs,
      setTimeout: (callback, ms) => this.#setTimer(networkClock.setTimeout, callback, ms),
      setInterval: (callback, ms) => this.#setTimer(networkClock.setInterval, callback, ms),
      clearTimer: (timer) => {
        networkClock.clearTimer(timer)
        if (timer !== undefined) this.#timers.delete(timer)
      },
      setImmediate: (callback) => this.#setImmediate(callback),
    }
  }

  get isFrozen(): boolean {
    return this.#isFrozen
  }

  freeze(): void {
    this.#isFrozen = true
  }

  /** Runs the expired timers first and then the socket events, as Node.js does after SIGCONT. */
  thaw(): void {
    if (!this.#isFrozen) return
    this.#isFrozen = false
    if (!this.#isCatchingUp) this.#catchUp()
  }

  /** Runs the callback now, or after the next thaw. Socket events keep their order. */
  handleSocketEvent(callback: Callback): void {
    if (this.#mustWait) this.#socketEvents.add(() => callback())
    else callback()
  }

  get #mustWait(): boolean {
    return this.#isFrozen || this.#isCatchingUp
  }

  /** An interval that expires several times during a freeze runs once. */
  #setTimer(set: Clock['setTimeout'], callback: Callback, ms: number): Timer {
    const timer: Timer = set(() => {
      if (this.#mustWait) this.#timers.set(timer, callback)
      else callback()
    }, ms)
    return timer
  }

  #setImmediate(callback: Callback): () => void {
    const run = (): void => callback()
    const cancel = this.#networkClock.setImmediate(() => {
      if (this.#mustWait) this.#immediates.add(run)
      else run()
    })
    return () => {
      cancel()
      this.#immediates.delete(run)
    }
  }

  /** Runs one callback per turn, so that promises settle between two callbacks. */
  #catchUp(): void {
    this.#isCatchingUp = true
    this.#networkClock.setImmediate(() => {
      const next = this.#isFrozen ? undefined : this.#takeNext()
      if (next === undefined) this.#isCatchingUp = false
      else {
        this.#catchUp()
        next()
      }
    })
  }

  #takeNext(): Callback | undefined {
    for (const [timer, callback] of this.#timers) {
      this.#timers.delete(timer)
      return callback
    }
    const phase = this.#socketEvents.size > 0 ? this.#socketEvents : this.#immediates
    const [first] = phase
    if (first !== undefined) phase.delete(first)
    return first
  }
}
