/** A manually driven event loop with a `FairShareScheduler` on it. */

import { type FairShare, FairShareScheduler } from '../../../src/rpc/channel/fair-share.ts'
import { Flusher } from '../../../src/rpc/channel/flusher.ts'

/** Time advances only when the test simulates work, and a turn of the loop runs only when the test asks for it. */
export class ManualEventLoop {
  now = 0
  readonly scheduler: FairShareScheduler
  #immediates: (() => void)[] = []

  readonly setImmediate = (callback: () => void): (() => void) => {
    this.#immediates.push(callback)
    return () => {}
  }

  constructor() {
    const { setImmediate } = this
    this.scheduler = new FairShareScheduler({ monotonicMs: () => this.now, setImmediate }, new Flusher())
  }

  /** Simulates a connection with unlimited work. Returns how long it ran before it had to yield. */
  serve(share: FairShare): number {
    const from = this.now
    this.scheduler.begin(from)
    while (!share.shouldYield()) this.now += 0.01
    this.scheduler.end()
    return this.now - from
  }

  get isIdle(): boolean {
    return this.#immediates.length === 0
  }

  /** Runs one turn, including the microtasks and ticks that it causes. */
  async turn(): Promise<void> {
    for (const callback of this.#immediates.splice(0)) callback()
    await new Promise((resolve) => setImmediate(resolve))
  }

  /** Runs turns until none is scheduled, and returns their number. */
  async runUntilIdle(): Promise<number> {
    let turns = 0
    for (; !this.isIdle; turns++) await this.turn()
    return turns
  }
}
