/**
 * The health record of one instance: how many calls of this node keep it busy, whether it answers, whether it is at its
 * concurrency limit, and whether it is in slow start. Its methods have their measurements in `method-health.ts`.
 */

/** During slow start, the share of a new instance grows from `FIRST_SHARE` to its full share. */
export const SLOW_START_MS = 10_000
const FIRST_SHARE = 0.1
/** After this many failures in a row, the fault lies with the whole instance. */
const FAILURES_MAX = 5
/** A call counts as active in the window in which it began and in the next one. After that it is taken to be waiting. */
const WINDOW_MS = 1_000
/** The backoff between trial calls. It doubles with each trial. */
const BACKOFF_MS = 1_000
const BACKOFF_MS_MAX = 30_000

export class InstanceHealth {
  readonly bootId: string
  /** The trials of an ejected instance, which all its methods share. */
  readonly trials: Trials = new Trials()
  /** The circuit is open: the instance has failed repeatedly, and its latest failure was a missing answer. */
  isEjected = false
  calledAt: number
  /** Every method tries the instance last until this time, because a limit of the whole service has refused a call. */
  atLimitUntil = 0
  readonly #slowStartEndsAt: number
  readonly #onEjected: () => void
  /** Failures since the last answer. Consecutive errors of one method count once, so one broken method stays at 1. */
  #failures = 0
  #lastFailedMethod: object | undefined
  #window = 0
  #windowEndsAt = 0
  #activeInWindow = 0
  #activeInPreviousWindow = 0

  constructor(bootId: string, now: number, isNew: boolean, onEjected: () => void) {
    this.bootId = bootId
    this.calledAt = now
    this.#slowStartEndsAt = isNew ? now + SLOW_START_MS : Number.NEGATIVE_INFINITY
    this.#onEjected = onEjected
  }

  get hasFailedSinceLastAnswer(): boolean {
    return this.#failures > 0
  }

  /** Whether calls fail here regardless of their method. */
  get keepsFailing(): boolean {
    return this.#failures >= FAILURES_MAX
  }

  recordAnswer(): void {
    this.#failures = 0
    this.#closeCircuit()
  }

  /** Records that the handler of `method` has failed. That is an answer, so it ends an ejection. */
  recordError(method: object): void {
    if (this.#failures === 0 || method !== this.#lastFailedMethod) this.#failures++
    this.#lastFailedMethod = method
    this.#closeCircuit()
  }

  /** The instance did not answer, lost a hedged race, or refused a call that another instance accepted. */
  recordNoAnswer(now: number): void {
    this.#failures++
    if (!this.keepsFailing || this.isEjected) return
    this.isEjected = true
    this.trials.postpone(now)
    this.#onEjected()
  }

  #closeCircuit(): void {
    if (!this.isEjected) return
    this.isEjected = false
    this.trials.reset()
  }

  /** The part of its full share that slow start allows the instance, up to 1. */
  slowStartShare(now: number): number {
    return now >= this.#slowStartEndsAt ? 1 : Math.max(FIRST_SHARE, 1 - (this.#slowStartEndsAt - now) / SLOW_START_MS)
  }

  /** The number of active calls, of all methods. */
  activeCalls(now: number): number {
    this.#advanceWindow(now)
    return this.#activeInWindow + this.#activeInPreviousWindow
  }

  /** Counts a call as active. Returns the window to pass to `removeActive`. */
  addActive(now: number): number {
    this.#advanceWindow(now)
    this.#activeInWindow++
    return this.#window
  }

  removeActive(window: number): void {
    if (window === this.#window) this.#activeInWindow--
    else if (window === this.#window - 1) this.#activeInPreviousWindow--
  }

  #advanceWindow(now: number): void {
    if (now < this.#windowEndsAt) return
    const isAdjacent = now < this.#windowEndsAt + WINDOW_MS
    this.#window += isAdjacent ? 1 : 2
    this.#windowEndsAt = (isAdjacent ? this.#windowEndsAt : now) + WINDOW_MS
    this.#activeInPreviousWindow = isAdjacent ? this.#activeInWindow : 0
    this.#activeInWindow = 0
  }
}

/** Paces the trial calls that show whether an avoided instance has recovered. Only one trial runs at a time. */
export class Trials {
  #nextAt = 0
  #backoffMs = BACKOFF_MS
  #isGranted = false
  #running: object | undefined

  /** False if there has been no trial since the last `reset`. */
  get hasBackedOff(): boolean {
    return this.#backoffMs > BACKOFF_MS
  }

  isDue(now: number): boolean {
    return now >= this.#nextAt
  }

  /** If a trial is due, makes the next call the trial and returns true. */
  tryGrant(now: number): boolean {
    if (!this.isDue(now)) return false
    this.#isGranted = true
    // The call may go elsewhere after all, so the backoff grows only when the trial begins.
    this.#nextAt = now + BACKOFF_MS
    return true
  }

  began(call: object, now: number): void {
    if (!this.#isGranted) return
    this.#isGranted = false
    this.#running = call
    this.#backoffMs = Math.min(BACKOFF_MS_MAX, 2 * this.#backoffMs)
    // A call that runs for longer than this, such as a stream, must not block the next trial.
    this.#nextAt = now + BACKOFF_MS_MAX
  }

  /** Returns whether the call was the trial. */
  ended(call: object, now: () => number): boolean {
    if (this.#running !== call) return false
    this.#running = undefined
    this.#nextAt = now() + this.#backoffMs
    return true
  }

  /** The instance has just shown its fault again, so the next trial can wait. */
  postpone(now: number): void {
    this.#nextAt = Math.max(this.#nextAt, now + this.#backoffMs)
  }

  reset(): void {
    this.#backoffMs = BACKOFF_MS
    this.#nextAt = 0
  }
}
