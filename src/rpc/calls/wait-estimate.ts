/**
 * Estimates, for one lane of the `SlotQueue`, how long each method takes and how fast the queued calls advance. Both
 * estimates are optimistic on purpose: they decide which calls are given up, and giving up too many would leave concurrency
 * slots unused.
 *
 * A stall of this process or of an instance would inflate the estimates, so calls that overlap a stall are not measured.
 *
 *                     handleStall
 *     measuring  -------------------->  stalled
 *                <--------------------
 *                    handleAnswer, which restarts the throughput measurement
 */

/** Throughput is known once it has been measured for this many times the duration of the slowest method. */
const WARM_UP_DURATIONS = 3
/** The measurement window is halved when it reaches this length, or twice the warm-up if that is longer. */
const WINDOW_MS = 10_000

export interface MethodDuration {
  /** A moving average that falls quickly and rises slowly. It is 0 until the first call has been measured. */
  ms: number
  samples: number
}

export class WaitEstimate {
  /** The end of the last stall, or the creation of the lane. Calls that were sent before this time are not measured. */
  validSince: number
  #state: 'measuring' | 'stalled' = 'measuring'
  readonly #durations = new Map<string, MethodDuration>()
  /** Throughput is measured from `#windowStartAt` to `#lastAnswerAt`. */
  #windowStartAt: number
  #lastAnswerAt: number
  /** The number of calls that were answered in the window, and the sum of their estimated durations. */
  #answers = 0
  #workMs = 0

  constructor(now: number) {
    this.validSince = now
    this.#windowStartAt = now
    this.#lastAnswerAt = now
  }

  /** Returns the estimate for a method. Later answers update the returned object. */
  durationOf(method: string): MethodDuration {
    return this.#durations.getOrInsert(method, { ms: 0, samples: 0 })
  }

  /**
   * How much a queued call delays the calls behind it, as a fraction of its own duration. With four slots this
   * approaches 1/4. It is 0 during the warm-up, and is discounted while there are few samples.
   */
  delayFactor(): number {
    const windowMs = this.#lastAnswerAt - this.#windowStartAt
    if (this.#workMs === 0 || windowMs < WARM_UP_DURATIONS * this.#longestMs()) return 0
    return (windowMs / this.#workMs) * (1 - 1 / Math.sqrt(this.#answers + 1))
  }

  handleStall(): void {
    this.#state = 'stalled'
  }

  handleAnswer(method: string, sentAt: number, now: number): void {
    this.#lastAnswerAt = now
    if (this.#state === 'stalled') {
      this.#state = 'measuring'
      this.validSince = now
      this.#answers = 0
      this.#workMs = 0
    }
    if (sentAt < this.validSince) {
      this.#windowStartAt = now
      return
    }
    const duration = this.durationOf(method)
    const ms = now - sentAt
    duration.samples++
    duration.ms += (ms - duration.ms) / Math.min(duration.samples, ms < duration.ms ? 2 : 16)
    this.#answers++
    this.#workMs += duration.ms
    if (now - this.#windowStartAt < Math.max(WINDOW_MS, 2 * WARM_UP_DURATIONS * this.#longestMs())) return
    this.#windowStartAt += (now - this.#windowStartAt) / 2
    this.#answers /= 2
    this.#workMs /= 2
  }

  #longestMs(): number {
    let longest = 0
    for (const { ms } of this.#durations.values()) longest = Math.max(longest, ms)
    return longest
  }
}
