/**
 * The clock by which leases expire. It is the node's monotonic clock with stalls left out. A stalled arbiter cannot
 * receive renewals, so if the stall counted, the arbiter would resume with all leases expired and grant them a second
 * time. The same would happen if the clock jumped ahead, for example when a virtual machine is resumed.
 */
import type { NodeClock } from '../index.ts'

/** The interval between two calls of `tick`, and so the most that one stall or jump can add to this clock. */
export const TICK_MS = 1_000
/** A timer that fires more than this many ms late indicates a stall. */
const STALL_MS = 50

export class LeaseClock {
  readonly #clock: NodeClock
  /** The time of the last tick, by this clock and by the node's clock. */
  #lastTick: { readonly leaseTime: number; readonly nodeTime: number }

  constructor(clock: NodeClock) {
    this.#clock = clock
    this.#lastTick = { leaseTime: 0, nodeTime: clock.now() }
  }

  /** Returns whole milliseconds since this clock was created. The clock stops while a tick is overdue. */
  now(): number {
    const { leaseTime, nodeTime } = this.#lastTick
    return leaseTime + Math.min(TICK_MS, Math.round(this.#clock.now() - nodeTime))
  }

  tick(): void {
    this.#lastTick = { leaseTime: this.now(), nodeTime: this.#clock.now() }
  }

  /**
   * Like `node.clock.sleep`, but sleeps a second time if the process was stalled when the time ran out. The node can
   * then read the messages that arrived during the stall before the caller acts on the timeout.
   */
  async sleep(ms: number, signal?: AbortSignal): Promise<boolean> {
    const dueAt = this.#clock.now() + ms
    if (!(await this.#clock.sleep(ms, { signal }))) return false
    return this.#clock.now() - dueAt <= STALL_MS || this.#clock.sleep(ms, { signal })
  }
}
