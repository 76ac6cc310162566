/**
 * Virtual time, which passes only when the test advances it. Events with no delay still run by themselves. The real
 * event loop gets a turn between two events, so that promises settle as they do in production. The order of events
 * depends only on the calls that the test makes.
 */
import { setImmediate as realImmediate } from 'node:timers'
import { captureContext, outsideCalls } from '../base/async-context.ts'
import type { Clock, Timer } from '../base/clock.ts'
import { EventQueue } from './event-queue.ts'
import { closedError, type TimeSource } from './time-source.ts'

/**
 * Fake timers in a user's tests must not stop this clock. A setup file may already have replaced the global
 * `setImmediate`, and the export of `node:timers` may be replaced later, so that export is captured at load time.
 */
const nextTurn = realImmediate

/** The wall clock always starts at 2025-01-01T00:00:00Z. */
const EPOCH_MS = 1_735_689_600_000
/** `until` checks its condition at least this often, because the condition may depend on the time alone. */
const POLL_MS = 10
/**
 * Due times are rounded up to this resolution. Otherwise floating-point error could fire a timer slightly early, and
 * its owner would set it again.
 */
const TICKS_PER_MS = 1_024

class VirtualTimer implements Timer {
  isSet = true
  /** Set by `unref`, which marks a background timer such as a periodic cleanup. */
  isHousekeeping = false

  ref(): void {
    this.isHousekeeping = false
  }

  unref(): void {
    this.isHousekeeping = true
  }
}

interface Waiter {
  readonly limitAt: number
  /** Whether the housekeeping timers have run at the time limit. */
  hasRunHousekeeping: boolean
  /** The condition of `until`. It is undefined for `advance`, which waits for the time limit. */
  readonly condition: (() => boolean) | undefined
  readonly resolve: (found: boolean) => void
  readonly reject: (error: unknown) => void
}

export class VirtualTime implements TimeSource {
  readonly clock: Clock
  readonly #queue = new EventQueue()
  readonly #waiters = new Set<Waiter>()
  readonly #intervals = new Map<VirtualTimer, () => void>()
  #pending = 0
  #hasRun = false
  #isTurnScheduled = false
  #isClosed = false

  constructor() {
    this.clock = {
      monotonicMs: () => this.#queue.now,
      wallMs: () => EPOCH_MS + Math.floor(this.#queue.now),
      setTimeout: (callback, ms) => this.#set(new VirtualTimer(), ms, callback),
      setInterval: (callback, ms) => this.#repeat(callback, Math.max(1, ms)),
      clearTimer: (timer) => this.#clear(timer),
      setImmediate: (callback) => {
        const timer = this.#set(new VirtualTimer(), 0, callback)
        return () => this.#clear(timer)
      },
    }
  }

  now(): number {
    return this.#queue.now
  }

  async advance(ms: number): Promise<void> {
    await this.#wait(ms, undefined)
  }

  until(condition: () => boolean, limitMs: number): Promise<boolean> {
    return this.#wait(limitMs, condition)
  }

  pending(): number {
    return this.#pending
  }

  close(): void {
    this.#isClosed = true
    this.#queue.clear()
    this.#intervals.clear()
    this.#pending = 0
    for (const { reject } of this.#waiters) reject(closedError())
    this.#waiters.clear()
  }

  #wait(ms: number, condition: (() => boolean) | undefined): Promise<boolean> {
    const { promise, resolve, reject } = Promise.withResolvers<boolean>()
    const hasRunHousekeeping = condition !== undefined
    this.#waiters.add({ limitAt: this.#at(ms), hasRunHousekeeping, condition, resolve, reject })
    this.#scheduleTurn()
    return promise
  }

  #at(ms: number): number {
    const delayMs = Math.max(ms || 0, 0) // This also maps NaN to 0.
    return Math.ceil((this.#queue.now + delayMs) * TICKS_PER_MS) / TICKS_PER_MS
  }

  #set(timer: VirtualTimer, ms: number, callback: () => void): VirtualTimer {
    if (this.#isClosed) return timer
    const inOwnContext = outsideCalls(captureContext)
    const at = this.#at(ms)
    this.#pending++
    this.#queue.at(at, () => {
      if (!timer.isSet) return
      timer.isSet = false
      this.#pending--
      this.#hasRun = true
      inOwnContext(callback)
    })
    if (at <= this.#queue.now) this.#scheduleTurn()
    return timer
  }

  #repeat(callback: () => void, ms: number): VirtualTimer {
    const timer = new VirtualTimer()
    const inOwnContext = outsideCalls(captureContext)
    this.#intervals.set(timer, () => inOwnContext(callback))
    const again = (): void => {
      timer.isSet = true
      this.#set(timer, ms, again)
      callback()
    }
    return this.#set(timer, ms, again)
  }

  #clear(timer: Timer | undefined): void {
    if (!(timer instanceof VirtualTimer) || !timer.isSet) return
    timer.isSet = false
    this.#intervals.delete(timer)
    this.#pending--
  }

  #scheduleTurn(): void {
    if (this.#isTurnScheduled || this.#isClosed) return
    this.#isTurnScheduled = true
    nextTurn(() => this.#turn())
  }

  /** Runs at most one event, no later than the earliest limit of all waiters. */
  #turn(): void {
    this.#isTurnScheduled = false
    if (this.#isClosed) return
    if (this.#settleReadyWaiters()) {
      this.#scheduleTurn() // Let the test continue before time advances.
      return
    }
    let limitAt = this.#waiters.size === 0 ? this.#queue.now : Number.POSITIVE_INFINITY
    for (const waiter of this.#waiters) limitAt = Math.min(limitAt, this.#nextPollAt(waiter))
    this.#hasRun = false
    try {
      while (!this.#hasRun && this.#queue.runNext(limitAt));
    } finally {
      // An error from an event becomes an uncaught exception, as with a real timer. The other events still run.
      if (this.#hasRun) this.#scheduleTurn()
    }
    if (this.#hasRun) return
    this.#queue.runUntil(limitAt)
    this.#settleReadyWaiters()
    for (const waiter of [...this.#waiters]) {
      if (waiter.limitAt > limitAt) continue
      if (waiter.hasRunHousekeeping) this.#end(waiter, false)
      else this.#runHousekeeping(waiter)
    }
    if (this.#waiters.size > 0) this.#scheduleTurn()
  }

  #nextPollAt({ condition, limitAt }: Waiter): number {
    return condition === undefined ? limitAt : Math.min(limitAt, this.#queue.now + POLL_MS)
  }

  /**
   * Runs the housekeeping timers at the end of an `advance`. What they would clean up could otherwise stay open,
   * because no time passes until the test moves it again.
   */
  #runHousekeeping(waiter: Waiter): void {
    waiter.hasRunHousekeeping = true
    for (const [timer, run] of this.#intervals) {
      if (timer.isHousekeeping) this.#set(new VirtualTimer(), 0, () => timer.isSet && run())
    }
  }

  /**
   * Resolves the waiters whose condition is true, and rejects those whose condition throws. Returns whether there were
   * any.
   */
  #settleReadyWaiters(): boolean {
    const before = this.#waiters.size
    for (const waiter of [...this.#waiters]) {
      try {
        if (waiter.condition?.() === true) this.#end(waiter, true)
      } catch (error) {
        this.#waiters.delete(waiter)
        waiter.reject(error)
      }
    }
    return this.#waiters.size < before
  }

  #end(waiter: Waiter, found: boolean): void {
    this.#waiters.delete(waiter)
    waiter.resolve(found)
  }
}
