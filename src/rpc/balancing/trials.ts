/** The backoff between trial calls. It doubles with each trial. */
const BACKOFF_MS = 1_000
const BACKOFF_MS_MAX = 30_000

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
