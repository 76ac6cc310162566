/**
 * The handlers of the suite `overload`. Each can serve about 100 calls per second, ignores cancellation, and measures its
 * own service time. CPU-bound work is imitated with `Atomics.wait`, which blocks the event loop without using a core.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { machineMs } from '../lib/clock.ts'
import { summarize } from '../lib/statistics.ts'
import type { HandlerName } from './grid.ts'
import type { Work } from './protocol.ts'

const BLOCK_MS = 10
const AWAIT_MS = 5
const POOL_SIZE = 5
const QUERY_MS = 50
const CALIBRATION_RUNS = 15
const NEVER_NOTIFIED = new Int32Array(new SharedArrayBuffer(4))

export class Handler {
  /** From this instant on, calls return immediately and are not counted. */
  stopAt: number = Number.POSITIVE_INFINITY
  readonly #name: HandlerName
  readonly #serviceTimesMs: number[] = []
  readonly #waitingForConnection: (() => void)[] = []
  #freeConnections = POOL_SIZE
  #runs = 0

  constructor(name: HandlerName) {
    this.#name = name
  }

  run(): void | Promise<void> {
    if (this.#isStopped()) return
    this.#runs++
    switch (this.#name) {
      case 'cpu':
        return this.#block()
      case 'await-cpu':
        return sleep(AWAIT_MS).then(() => this.#block())
      case 'pool':
        return this.#query()
    }
  }

  /** Returns the capacity in calls per second, from the median service time of a few runs that are then forgotten. */
  async calibrate(): Promise<number> {
    await Promise.all(Array.from({ length: CALIBRATION_RUNS }, () => this.run()))
    this.#runs = 0
    return this.#capacityAt(summarize(this.#serviceTimesMs.splice(0)).median)
  }

  work(): Work {
    const times = this.#serviceTimesMs
    if (times.length === 0) return { runs: this.#runs }
    return { runs: this.#runs, capacity: this.#capacityAt(times.reduce((sum, ms) => sum + ms) / times.length) }
  }

  #capacityAt(serviceTimeMs: number): number {
    return ((this.#name === 'pool' ? POOL_SIZE : 1) * 1_000) / serviceTimeMs
  }

  #isStopped(): boolean {
    return machineMs() >= this.stopAt
  }

  #block(): void {
    if (this.#isStopped()) return
    const startedAt = machineMs()
    Atomics.wait(NEVER_NOTIFIED, 0, 0, BLOCK_MS)
    this.#serviceTimesMs.push(machineMs() - startedAt)
  }

  async #query(): Promise<void> {
    if (this.#freeConnections > 0) this.#freeConnections--
    else await new Promise<void>((resolve) => this.#waitingForConnection.push(resolve))
    if (!this.#isStopped()) {
      const startedAt = machineMs()
      await sleep(QUERY_MS)
      this.#serviceTimesMs.push(machineMs() - startedAt)
    }
    const next = this.#waitingForConnection.shift()
    if (next === undefined) this.#freeConnections++
    else next()
  }
}
