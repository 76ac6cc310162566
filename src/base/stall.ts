/**
 * Keeps timeouts from blaming a peer for a stall of this process. This is called the stall rule.
 *
 * After the event loop was blocked by CPU-bound work or garbage collection, Node.js runs expired timers before it reads
 * the sockets. A reply that arrived long ago then looks overdue. A timeout therefore lets the event loop read pending
 * input first, and is told how long the stall lasted. Membership extends its deadlines by that time, and connections do
 * not count it as idle time. The deadlines of calls are not extended.
 */
import type { Clock } from './clock.ts'
import { TIMER_MS_MAX } from './options.ts'

export interface StallRule {
  readonly clock: Pick<Clock, 'monotonicMs' | 'setImmediate'>
  /** A timer or an event loop turn that is later than this counts as a stall. */
  readonly lateMs: number
  /** The callback runs after at most this many turns, because the process may stay slow. */
  readonly turnsMax: number
  /**
   * Returns a counter of reads, for sockets that take several turns to empty. Without it, one punctual turn is enough.
   */
  readonly readCount?: () => number
  /**
   * Called after each turn that took longer than `lateMs`, with the excess. The final callback receives only the total.
   */
  readonly onSlowTurn?: (delayMs: number) => void
}

/**
 * Call this from a timer that was due at `dueAt`. It calls `callback` after the first turn of the event loop that was
 * punctual and read no further input. The callback receives the stall time, which is the sum of the delays beyond
 * `lateMs` of the timer and of each turn. Returns a function that cancels the callback.
 */
export function afterPendingReads(rule: StallRule, dueAt: number, callback: (stalledMs: number) => void): () => void {
  const { clock, lateMs, turnsMax, readCount = () => 0 } = rule
  let seenAt = clock.monotonicMs()
  let stalledMs = Math.max(0, seenAt - dueAt - lateMs)
  let read = readCount()
  let turns = 0
  let isCancelled = false
  const checkTurn = (): void => {
    const now = clock.monotonicMs()
    const lostMs = Math.max(0, now - seenAt - lateMs)
    const before = read
    stalledMs += lostMs
    seenAt = now
    read = readCount()
    turns++
    if (lostMs > 0) rule.onSlowTurn?.(lostMs)
    if (isCancelled) return // `onSlowTurn` may have cancelled the callback.
    if ((lostMs === 0 && read === before) || turns >= turnsMax) callback(stalledMs)
    else cancel = clock.setImmediate(checkTurn)
  }
  let cancel = clock.setImmediate(checkTurn)
  return () => {
    isCancelled = true
    cancel()
  }
}

/** The limits of the stall rule for deadlines and for `setStallAwareTimeout`. */
export const TIMEOUT_LIMITS = { lateMs: 50, turnsMax: 16 } as const

/**
 * Sets a timeout that allows for a stall of this process. If the timer fires late, it is restarted once with the full
 * `ms`. Returns a function that cancels the timeout.
 */
export function setStallAwareTimeout(clock: Clock, callback: () => void, ms: number, isRestarted = false): () => void {
  const delayMs = Math.min(ms, TIMER_MS_MAX)
  const dueAt = clock.monotonicMs() + delayMs
  const onTimeout = (stalledMs: number): void => {
    if (stalledMs === 0 || isRestarted) callback()
    else cancel = setStallAwareTimeout(clock, callback, ms, true)
  }
  const timer = clock.setTimeout(() => {
    cancel = afterPendingReads({ clock, ...TIMEOUT_LIMITS }, dueAt, onTimeout)
  }, delayMs)
  let cancel = (): void => clock.clearTimer(timer)
  return () => cancel()
}
