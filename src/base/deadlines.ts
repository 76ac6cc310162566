/**
 * Tracks all deadlines of a node in one unsorted list with a single timer, which is set for the earliest deadline. A
 * call that finishes in time therefore needs no timer of its own. Deadlines that are close together are handled by one
 * scan of the list, so an entry may expire a few ms late but never early. If many entries expire at once, they are
 * spread over several turns of the event loop.
 */
import { type Clock, systemClock, type Timer } from './clock.ts'
import { TIMER_MS_MAX } from './options.ts'
import { afterPendingReads, type StallRule, TIMEOUT_LIMITS } from './stall.ts'

/** The minimum time between two scans of the list. */
const SCAN_GAP_MS = 5
/**
 * The gap between scans grows by 1 ms per this many entries. A scan of 100,000 entries takes 1.1 ms, so scanning uses
 * about 5% of the time at most.
 */
const ENTRIES_PER_MS = 5_000
/** The maximum number of entries that expire in one turn of the event loop, because each runs user code. */
const EXPIRE_BATCH_SIZE = 16

/**
 * An entry that expires at `deadlineAt` unless it is removed first. The list is intrusive, so an entry can be in only
 * one list. With a `Set` instead, a call takes 1.6 times the processor time, mostly in garbage collection.
 */
export interface Expiring {
  readonly deadlineAt: number
  expire(): void
  /** Called instead of `expire` when the node is closed. */
  close?(): void
  /**
   * The list's links, which only the list may set. A class should declare both, so that its objects keep one V8 shape.
   */
  before?: Expiring | undefined
  after?: Expiring | undefined
}

export class Deadlines {
  readonly #now: () => number
  readonly #clock: Clock
  readonly #stallRule: StallRule
  #first: Expiring | undefined
  #last: Expiring | undefined
  #size = 0
  #timer: Timer | undefined
  #timerAt = Number.POSITIVE_INFINITY
  #isClosed = false

  constructor(now: () => number, clock: Clock = systemClock) {
    this.#now = now
    this.#clock = clock
    this.#stallRule = { clock, ...TIMEOUT_LIMITS }
  }

  /** Adds the entry unless it is already in the list. After `close`, the entry is closed immediately instead. */
  add(entry: Expiring): void {
    if (this.#isClosed) {
      entry.close?.()
      return
    }
    if (!this.#has(entry)) {
      entry.before = this.#last
      if (this.#last === undefined) this.#first = entry
      else this.#last.after = entry
      this.#last = entry
      this.#size++
    }
    if (entry.deadlineAt < this.#timerAt) this.#arm(entry.deadlineAt)
    else if (this.#size === 1) this.#timer?.ref()
  }

  /** Does nothing if the entry is not in the list. */
  remove(entry: Expiring): void {
    if (!this.#has(entry)) return
    const { before, after } = entry
    if (before === undefined) this.#first = after
    else before.after = after
    if (after === undefined) this.#last = before
    else after.before = before
    entry.before = undefined
    entry.after = undefined
    this.#size--
    // The timer stays set to save work, but it must not keep the process alive while the list is empty.
    if (this.#size === 0) this.#timer?.unref()
  }

  /** The list must not change during the iteration. */
  *entries(): Generator<Expiring> {
    for (let entry = this.#first; entry !== undefined; entry = entry.after) yield entry
  }

  /** Stops the timer, and removes and returns the remaining entries without expiring them. */
  stop(): Expiring[] {
    this.#disarm()
    const remaining: Expiring[] = []
    while (this.#first !== undefined) {
      remaining.push(this.#first)
      this.remove(this.#first)
    }
    return remaining
  }

  /** Closes all entries, newest first, so that a handler's nested calls are closed before the handler. Returns them. */
  close(): Expiring[] {
    const closed: Expiring[] = []
    this.#isClosed = true
    this.#disarm()
    for (let entry = this.#last; entry !== undefined; entry = this.#last) {
      this.remove(entry)
      closed.push(entry)
      entry.close?.()
    }
    return closed
  }

  #has(entry: Expiring): boolean {
    return entry.before !== undefined || this.#first === entry
  }

  #arm(at: number): void {
    this.#disarm()
    const delay = Math.ceil(at - this.#now())
    const scan = (): void => void afterPendingReads(this.#stallRule, at, () => this.#scan())
    this.#timer = this.#clock.setTimeout(scan, Math.min(Math.max(delay, 0), TIMER_MS_MAX))
    // This is assigned last, so that the next `add` sets the timer if the lines above overflowed the stack.
    this.#timerAt = at
  }

  #disarm(): void {
    this.#timerAt = Number.POSITIVE_INFINITY
    this.#clock.clearTimer(this.#timer)
    this.#timer = undefined
  }

  #scan(): void {
    this.#disarm()
    const now = this.#now()
    const expired: Expiring[] = []
    let next = Number.POSITIVE_INFINITY
    for (let entry = this.#first; entry !== undefined; entry = entry.after) {
      if (entry.deadlineAt <= now) expired.push(entry)
      else if (entry.deadlineAt < next) next = entry.deadlineAt
    }
    if (next < Number.POSITIVE_INFINITY) this.#arm(Math.max(next, now + SCAN_GAP_MS + this.#size / ENTRIES_PER_MS))
    this.#expire(expired, now)
  }

  /**
   * Expires one batch. While entries wait for their batch, they may be removed, or added again with a later deadline.
   */
  #expire(expired: Expiring[], now: number): void {
    for (const entry of expired.splice(0, EXPIRE_BATCH_SIZE)) {
      if (!this.#has(entry) || entry.deadlineAt > now) continue
      this.remove(entry)
      entry.expire()
    }
    if (expired.length > 0) this.#clock.setImmediate(() => this.#expire(expired, now))
  }
}
