/**
 * What is normal for one method across all instances of its service. An instance is compared with the median and never
 * with the fastest instance, which may be fast because it is broken. At most half of the instances can therefore be slow.
 */

/** An instance is much slower than another one if it takes `SLOWER_FACTOR` times as long, plus `SLOWER_MS`. */
const SLOWER_FACTOR = 5
export const SLOWER_MS = 20
/** The wider margin for a comparison that takes unmeasured instances to be as fast as the service used to be. */
const SLOWER_THAN_BEFORE_MS = 250
/** A method is failing on an instance if its failure rate there exceeds the lowest rate by this much. */
const FAILING_RATE_GAP = 0.5
/** An instance is in use for `calledMs` after a call. It exceeds `timeoutRate` if one of its last seven calls timed out. */
const RECENT = { calledMs: 60_000, timeoutRate: 0.05 } as const
/** The calls of a method usually take less than their mean plus this many deviations. */
const USUAL_DEVIATIONS = 4
/** The baseline follows a higher median by doubling in this time. */
const BASELINE_DOUBLING_MS = 60_000
/** An update sorts the instances, so the interval grows with their number. */
const UPDATE_MS = 20
const UPDATE_MS_PER_INSTANCE = 0.2

interface Measurements {
  readonly meanMs: number | undefined
  readonly deviationMs: number
  readonly failureRate: number
  readonly timeoutRate: number
  readonly calledAt: number
  latencyMs(now: number): number
}

export class MethodNorm {
  /** An instance whose latest calls all took longer is slow. */
  slowMs: number = Number.POSITIVE_INFINITY
  /** An instance with a lower mean latency is so much faster than the healthy majority that it may be doing no work. */
  suspiciousMs = 0
  /** An instance with a higher failure rate is failing. */
  failingRate: number = FAILING_RATE_GAP
  /** The method has recently timed out on each of several instances in use, so the cause is something that they share. */
  timesOutEverywhere = false
  /** An instance with a higher timeout rate has a fault of its own, even if the method times out everywhere. */
  hangingRate: number = FAILING_RATE_GAP
  usualMs: number | undefined
  nextUpdateAt: number = Number.NEGATIVE_INFINITY
  /** The lowest recent median, which is the latency of the service when it is healthy. */
  #pastMs = Number.POSITIVE_INFINITY
  /** The same, but only since the number of measured instances last changed. */
  #baselineMs = 0
  #measuredCount = 0
  #updatedAt = 0

  update(instances: readonly Measurements[], now: number): void {
    const measured = instances.filter((each) => each.meanMs !== undefined || each.latencyMs(now) > 0)
    const answering = measured.filter(({ meanMs }) => meanMs !== undefined)
    this.usualMs = lowerMedian(answering.map(({ meanMs = 0, deviationMs }) => meanMs + USUAL_DEVIATIONS * deviationMs))
    this.failingRate = FAILING_RATE_GAP + instances.reduce((low, { failureRate }) => Math.min(low, failureRate), 1)
    const called = instances.filter(({ calledAt }) => calledAt > Math.max(0, now - RECENT.calledMs))
    this.timesOutEverywhere = called.length > 1 && called.every((each) => each.timeoutRate > RECENT.timeoutRate)
    this.hangingRate = FAILING_RATE_GAP + (lowerMedian(called.map(({ timeoutRate }) => timeoutRate)) ?? 0)
    // A method that has no measurement yet is looked at again for each call.
    this.nextUpdateAt = now + (this.usualMs === undefined ? 0 : UPDATE_MS) + UPDATE_MS_PER_INSTANCE * instances.length
    this.#compare(
      measured.map((each) => each.latencyMs(now)),
      instances.length,
      now,
    )
  }

  #compare(latencies: number[], count: number, now: number): void {
    const medianMs = lowerMedian(latencies)
    if (medianMs === undefined) return
    const measuredCount = latencies.length
    const rise = 2 ** ((now - this.#updatedAt) / BASELINE_DOUBLING_MS)
    const lowest = (earlierMs: number): number => Math.min(medianMs, Math.max(1, earlierMs) * rise)
    this.#pastMs = lowest(this.#pastMs)
    this.#baselineMs = measuredCount === this.#measuredCount ? lowest(this.#baselineMs) : medianMs
    this.#measuredCount = measuredCount
    this.#updatedAt = now
    while (latencies.length < count) latencies.push(this.#pastMs)
    const presumedMs = lowerMedian(latencies) ?? medianMs
    this.slowMs = Math.min(SLOWER_FACTOR * medianMs + SLOWER_MS, SLOWER_FACTOR * presumedMs + SLOWER_THAN_BEFORE_MS)
    // If the majority has become slower, a fast instance is the healthy one.
    this.suspiciousMs = medianMs > 2 * this.#baselineMs ? 0 : (medianMs - SLOWER_MS) / SLOWER_FACTOR
  }
}

function lowerMedian(values: number[]): number | undefined {
  return values.sort((a, b) => a - b)[(values.length - 1) >> 1]
}
