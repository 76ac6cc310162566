/**
 * Keeps the streams of a client open while it works through buffered items. Those items resolve as microtasks, so a
 * reader with synchronous work answers no ping for a whole window, and its providers would consider it lost.
 */
import type { Clock } from '../../../base/clock.ts'
import type { BeforeRead, ReceivedItems } from '../../streams/received-items.ts'

export class ReaderHeartbeat {
  /** When the event loop last ran a sweep, or a heartbeat was last sent. It is `undefined` while no sweeps run. */
  activeAt: number | undefined
  readonly #clock: Clock
  readonly #intervalMs: number
  readonly #mayYield: () => boolean
  readonly #ping: () => void
  /** All readers wait for the same turn of the event loop, because any other reader would delay that turn. */
  #turn: Promise<void> | undefined

  constructor(clock: Clock, intervalMs: number, mayYield: () => boolean, ping: () => void) {
    this.#clock = clock
    this.#intervalMs = intervalMs
    this.#mayYield = mayYield
    this.#ping = ping
  }

  readonly beforeRead: BeforeRead = (stream) => {
    const now = this.#clock.monotonicMs()
    this.activeAt ??= now
    if (now - this.activeAt < this.#intervalMs) return this.#turn
    this.activeAt = now
    // Yielding lets timers run, and the timer of a signal could cancel a reader that already has all the items it needs.
    if (stream.hasEnded || !this.#mayYield()) this.#ping()
    else this.#turn ??= this.#pingAfterPoll(stream)
    return this.#turn
  }

  /**
   * Pings alone are not enough. A TLS socket sends only one write per turn of the event loop, and writing to a provider
   * that has exited can discard its unread items. Only the second immediate is certain to run after sockets were polled.
   */
  async #pingAfterPoll(stream: ReceivedItems): Promise<void> {
    for (let turns = 0; turns < 2 && !stream.hasEnded; turns++)
      await new Promise<void>((resolve) => this.#clock.setImmediate(resolve))
    this.#turn = undefined
    this.#ping()
  }
}
