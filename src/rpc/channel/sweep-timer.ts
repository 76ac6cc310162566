/**
 * The one timer that sweeps all outgoing connections of a node, or all incoming ones. It runs faster when a deadline is
 * near. It also measures how long this process was stalled, because that time must not count against peers whose data
 * could not be read.
 */
import type { Clock, Timer } from '../../base/clock.ts'
import { afterPendingReads, type StallRule } from '../../base/stall.ts'
import { HOUSEKEEPING_MS, SLOW_SWEEP_MS, SWEEP_MS } from '../wire/limits.ts'

/** A timer that is later than this indicates a stall. See `base/stall.ts`. */
const LATE_MS = 50
const TURNS_MAX = 16

interface SweepTimerOptions {
  readonly clock: Clock
  /**
   * Runs a sweep and returns when the next is needed: `Infinity` if nothing is pending, `undefined` to stop the timer.
   */
  readonly sweep: () => number | undefined
}

export class SweepTimer {
  readonly #options: SweepTimerOptions
  readonly #stallRule: StallRule
  /** The current interval, or 0 while the timer is stopped. */
  #intervalMs = 0
  #timer: Timer | undefined
  /** When the next sweep is due. A later sweep reveals a stall. It is `undefined` while all connections are idle. */
  #dueAt: number | undefined
  #stalledMs = 0
  #isSweepPending = false

  constructor(options: SweepTimerOptions) {
    this.#options = options
    this.#stallRule = { clock: options.clock, lateMs: LATE_MS, turnsMax: TURNS_MAX }
  }

  /** Requests a sweep by the time `at`, by default as soon as possible. */
  start(at = 0): void {
    // The next sweep is usually early enough, so most calls return here without reading the clock.
    if (this.#intervalMs === SWEEP_MS || (this.#intervalMs === SLOW_SWEEP_MS && at >= (this.#dueAt ?? 0))) return
    this.#speedUp(at)
  }

  #speedUp(at: number): void {
    const now = this.#options.clock.monotonicMs()
    // Do not reset the timer if a sweep is overdue, because that sweep has to measure the stall.
    if (this.#intervalMs === SLOW_SWEEP_MS && now >= (this.#dueAt ?? 0)) return
    this.#useInterval(at < now + SLOW_SWEEP_MS ? SWEEP_MS : SLOW_SWEEP_MS)
  }

  stop(): void {
    this.#options.clock.clearTimer(this.#timer)
    this.#timer = undefined
    this.#dueAt = undefined
    this.#intervalMs = 0
  }

  /**
   * Monotonic ms, excluding stalls of this process. Use it for the timeouts of peers, not for the deadlines of calls.
   */
  steadyNow(): number {
    const now = this.#options.clock.monotonicMs()
    return now - this.#stalledMs - this.#stallAt(now)
  }

  readonly #sweepSoon = (): void => {
    if (this.#isSweepPending) return
    this.#isSweepPending = true
    const { clock } = this.#options
    afterPendingReads(this.#stallRule, this.#dueAt ?? clock.monotonicMs(), (stalledMs) => {
      if (this.#dueAt !== undefined) {
        this.#stalledMs += stalledMs
        this.#dueAt = clock.monotonicMs()
      }
      // Delayed TLS records reach their connection only at the end of the turn that reads them. See `readTlsRecords`.
      if (stalledMs > 0) clock.setImmediate(this.#sweepNow)
      else this.#sweepNow()
    })
  }

  readonly #sweepNow = (): void => {
    this.#isSweepPending = false
    this.#scheduleNext(this.#options.sweep())
  }

  #scheduleNext(at: number | undefined): void {
    const now = this.#options.clock.monotonicMs()
    this.#stalledMs += this.#stallAt(now) // a slow sweep is a stall too
    if (at === undefined) this.stop()
    else if (at === Number.POSITIVE_INFINITY) this.#useInterval(HOUSEKEEPING_MS)
    else this.#useInterval(at < now + SLOW_SWEEP_MS ? SWEEP_MS : SLOW_SWEEP_MS)
    if (this.#dueAt !== undefined) this.#dueAt = now + this.#intervalMs
  }

  #useInterval(intervalMs: number): void {
    if (this.#intervalMs === intervalMs) return
    const { clock } = this.#options
    // The interval stays 0 until the timer is set, so that after a stack overflow here the next `start` sets it.
    this.#intervalMs = 0
    clock.clearTimer(this.#timer)
    this.#timer = clock.setInterval(this.#sweepSoon, intervalMs)
    this.#timer.unref()
    this.#dueAt = intervalMs === HOUSEKEEPING_MS ? undefined : clock.monotonicMs() + intervalMs
    this.#intervalMs = intervalMs
  }

  /** The length of a stall that is still in progress at `now`, judged by how overdue the sweep is. */
  #stallAt(now: number): number {
    return this.#dueAt === undefined ? 0 : Math.max(0, now - this.#dueAt - LATE_MS)
  }
}
