/**
 * Records recent garbage collection pauses, so that a node can report whether they caused a stall of its event loop.
 * On a runtime that does not report pauses, such as Deno or Bun, the GC time is always 0.
 */
import { type PerformanceEntry, PerformanceObserver, performance } from 'node:perf_hooks'

/** Shorter pauses are ignored. They cannot explain a stall, and a busy process has hundreds of them per second. */
const PAUSE_MIN_MS = 5
const PAUSES_MAX = 256

/** Only the times of a pause are kept, because a `PerformanceEntry` retains several kilobytes. */
type Pause = Pick<PerformanceEntry, 'startTime' | 'duration'>

export class GcMonitor {
  readonly #observer: PerformanceObserver | undefined
  #pauses: readonly Pause[] = []

  constructor() {
    try {
      const observer = new PerformanceObserver((list) => this.#record(list.getEntries()))
      observer.observe({ type: 'gc' })
      this.#observer = observer
    } catch {
      // The runtime cannot observe garbage collection, so stalls are reported without GC time.
    }
  }

  /**
   * Returns the GC time in ms during the last `ms`. It is async because Node.js reports pauses only after an event loop
   * turn.
   */
  async gcTimeWithin(ms: number): Promise<number> {
    const to = performance.now()
    await new Promise((resolve) => setImmediate(resolve))
    this.#record(this.#observer?.takeRecords?.() ?? [])
    const overlap = ({ startTime, duration }: Pause): number =>
      Math.max(0, Math.min(to, startTime + duration) - Math.max(to - ms, startTime))
    return Math.round(this.#pauses.reduce((sum, each) => sum + overlap(each), 0))
  }

  close(): void {
    this.#observer?.disconnect()
  }

  #record(entries: readonly PerformanceEntry[]): void {
    const long = entries
      .filter(({ duration }) => duration >= PAUSE_MIN_MS)
      .map(({ startTime, duration }) => ({ startTime, duration }))
    if (long.length > 0) this.#pauses = [...this.#pauses, ...long].slice(-PAUSES_MAX)
  }
}
