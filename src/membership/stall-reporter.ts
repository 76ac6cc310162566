/**
 * Decides which delays of the event loop are reported. It observes one gossip timer: how late the timer fired, and then
 * each turn of the event loop until the loop has caught up. One long pause and a series of slow turns have different
 * causes, so they are reported differently, and their durations are never added up into a pause.
 *
 * The part of a pause before the timer was due is not measured. The event loop's active time cannot replace that part,
 * because it is the same for one pause as for the many short turns of a busy, healthy process.
 *
 * A timer is also late after the machine has slept, because the monotonic clocks of macOS and Windows keep running. The
 * event loop spends such a pause waiting for events, whereas code that blocks the loop keeps it active.
 */
import type { Notice } from './core/effects.ts'

/** Other members begin to suspect a process whose event loop is blocked for longer than this. */
const STALLED_MS = 1_000
/** A timer that is this late may mark the end of a pause of `STALLED_MS`. `shoal doctor` counts these pauses. */
const PAUSE_MS = 500
/** A machine can also fall asleep while code is running, which is the likely cause of a pause as long as this. */
const SUSPENDED_MS = 600_000

export class StallReporter {
  /** Receives the delay of each timer that is at least `PAUSE_MS` late, unless the process was suspended. */
  onPause: ((ms: number) => void) | undefined
  readonly #report: (notice: Notice) => void
  readonly #loopIdleMs: () => number
  /** The clock minus the idle time at the previous timer. This difference grows only while the event loop is active. */
  #activeMs: number
  #dueAt = 0
  #longestPauseMs = 0
  /** The total delay of the turns that were too short to be reported as pauses. */
  #slowTurnsMs = 0

  constructor(report: (notice: Notice) => void, now: number, loopIdleMs: () => number = () => 0) {
    this.#report = report
    this.#loopIdleMs = loopIdleMs
    this.#activeMs = now - loopIdleMs()
  }

  /** Starts an observation with a timer that was due at `dueAt`. */
  handleTimer(dueAt: number, now: number): void {
    this.#dueAt = dueAt
    this.#longestPauseMs = 0
    this.#slowTurnsMs = 0
    const activeBeforeMs = this.#activeMs
    this.#activeMs = now - this.#loopIdleMs()
    const lateMs = now - dueAt
    const wasIdle = this.#activeMs - activeBeforeMs < lateMs / 2
    const isSuspended = wasIdle || lateMs >= SUSPENDED_MS
    if (lateMs >= PAUSE_MS && !isSuspended) this.onPause?.(lateMs)
    this.#handlePause(lateMs, wasIdle)
  }

  handleSlowTurn(delayMs: number): void {
    if (delayMs < STALLED_MS) this.#slowTurnsMs += delayMs
    this.#handlePause(delayMs, false)
  }

  /** Ends the observation, and reports sustained lag if there was any. */
  finish(now: number): void {
    if (this.#slowTurnsMs < STALLED_MS) return
    this.#report({ kind: 'stalled', ms: Math.round(this.#longestPauseMs), laggedMs: Math.round(now - this.#dueAt) })
  }

  /**
   * A pause is reported at once, so that the fault can name the call that preceded it. Later pauses of the same
   * observation are reported only if they are longer.
   */
  #handlePause(ms: number, wasIdle: boolean): void {
    if (ms <= this.#longestPauseMs) return
    this.#longestPauseMs = ms
    if (ms < STALLED_MS) return
    const isSuspended = wasIdle || ms >= SUSPENDED_MS
    this.#report({ kind: 'stalled', ms: Math.round(ms), ...(isSuspended && { isSuspended }) })
  }
}
