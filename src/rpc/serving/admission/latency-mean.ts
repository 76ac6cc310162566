/**
 * Moving statistics of the latency and the concurrency of calls, in which each call is weighted by its latency. With
 * plain averages, quick answers from a cache would hide the queue in which the other calls wait.
 */

export class LatencyMean {
  latencyMs = 0
  concurrency = 0
  #weight = 0
  #weightSquared = 0
  #latencyVariance = 0
  #concurrencyVariance = 0
  #covariance = 0

  /** Calls per millisecond, by Little's law. It is NaN before the first call. */
  get throughput(): number {
    return this.concurrency / this.latencyMs
  }

  /** The standard deviation of the concurrency, relative to its mean. */
  get spread(): number {
    return Math.sqrt(this.#concurrencyVariance) / this.concurrency
  }

  /** Adds a call to statistics that cover about `window` calls. `latencyMs` must be above 0. */
  add(concurrency: number, latencyMs: number, window: number): void {
    const decay = 1 - 1 / window
    this.#weight = this.#weight * decay + latencyMs
    this.#weightSquared = this.#weightSquared * decay ** 2 + latencyMs ** 2
    const share = latencyMs / this.#weight
    const latencyStep = latencyMs - this.latencyMs
    const concurrencyStep = concurrency - this.concurrency
    this.latencyMs += share * latencyStep
    this.concurrency += share * concurrencyStep
    this.#latencyVariance = (1 - share) * (this.#latencyVariance + share * latencyStep ** 2)
    this.#concurrencyVariance = (1 - share) * (this.#concurrencyVariance + share * concurrencyStep ** 2)
    this.#covariance = (1 - share) * (this.#covariance + share * latencyStep * concurrencyStep)
  }

  /**
   * Fits a line to latency over concurrency, and returns by how many standard errors its elasticity is above the given
   * one. The elasticity is 1 if latency is proportional to concurrency, and 0 if it is independent of concurrency. The
   * result is 0 if the calls are too few or too alike to tell.
   */
  errorsAbove(elasticity: number): number {
    // A line through a few points always fits well, so they count for nothing.
    const freedom = this.#weight ** 2 / this.#weightSquared - 4
    if (freedom <= 0 || this.#concurrencyVariance < 1) return 0
    const slope = this.#covariance / this.#concurrencyVariance
    const residual = Math.max(Number.EPSILON, this.#latencyVariance - slope * this.#covariance)
    const standardError = Math.sqrt(residual / this.#concurrencyVariance / freedom)
    return (slope - (elasticity * this.latencyMs) / this.concurrency) / standardError
  }
}
