/** Judges the steps of a search for capacity, and finds the highest rate that held. */
import type { LoadOptions } from './load-options.ts'
import { type Latencies, LoadResults, type Succeeded } from './load-results.ts'

/** The times are in ms since the end of the warm-up. */
export interface TimedCall {
  readonly dueAt: number
  readonly measuredFrom: number
  readonly step: Step | undefined
  endedAt?: number
  hasFailed?: boolean
}

type Limits = Pick<LoadOptions, 'maxFailedPercent' | 'maxP99Ms'>
type Verdict = 'held' | 'max-failed' | 'max-p99' | 'rising-latency' | 'tool' | 'stopped'

export interface Capacity {
  readonly capacity: number | null
  readonly limitedBy: Exclude<Verdict, 'held'> | 'range'
  readonly steps: readonly (Latencies & { rate: number; succeeded: Succeeded; verdict: Verdict })[]
}

/** In a step with fewer successful calls, a rising latency can go unnoticed. */
export const RELIABLE_CALLS_MIN = 12
const SAMPLES_MAX = 3_000
/** A rate that is 2% above the capacity adds 20 ms of latency each second. The other values exclude noise. */
const RISE = { slopeMin: 0.02, msMin: 10, standardErrors: 2.5 }

/** A period with one rate. A call belongs to the step that sent it, whenever the call ends. */
export class Step {
  readonly rate: number
  readonly startsAt: number
  readonly durationMs: number
  readonly plannedCalls: number
  readonly results: LoadResults = new LoadResults()
  lateCalls = 0
  /** The longest delay with which this process has sent a call. */
  lateMsMax = 0
  verdict: Verdict | undefined
  readonly #samples: TimedCall[] = []
  #sent = 0

  constructor(rate: number, startsAt: number, durationMs: number) {
    this.rate = rate
    this.startsAt = startsAt
    this.durationMs = durationMs
    this.plannedCalls = Math.ceil((rate * durationMs) / 1_000)
  }

  addSent(call: TimedCall): void {
    if (this.#sent++ / this.plannedCalls >= this.#samples.length / SAMPLES_MAX) this.#samples.push(call)
  }

  /** Judges a step that sends no more calls. While calls with these ages are unanswered, it can break but not hold. */
  judge({ maxFailedPercent, maxP99Ms = Infinity }: Limits, now: number, ages: readonly number[]): Verdict | undefined {
    const { calls, failed } = this.results.total
    const isTooMany = (count: number): boolean => 100 * count > maxFailedPercent * this.plannedCalls
    const notSent = calls + ages.length - this.#sent
    const lateShare = this.lateCalls / this.plannedCalls
    if (isTooMany(failed - notSent)) return 'max-failed'
    if (this.#keepsRising(now)) return lateShare > 0.5 ? 'tool' : 'rising-latency'
    const excessMs = this.results.worstP99Ms(ages) - maxP99Ms
    const ownPauseMs = this.lateMsMax + 1_000 / this.rate // A pause can begin right after the previous call.
    if (excessMs > 0) return lateShare > 0.01 && excessMs <= ownPauseMs ? 'tool' : 'max-p99'
    if (calls + ages.length < this.plannedCalls) return 'tool'
    if (ages.length > 0) return undefined
    return isTooMany(failed) ? 'tool' : 'held'
  }

  /**
   * Whether the latency rises from each third of the step to the next, and by more than chance explains. The p90 finds
   * a queue that only some calls enter, such as cache misses.
   */
  #keepsRising(now: number): boolean {
    const latencies = this.#samples.flatMap((call) => (call.hasFailed ? [] : (call.endedAt ?? now) - call.measuredFrom))
    const size = Math.floor(latencies.length / 3)
    if (latencies.length < RELIABLE_CALLS_MIN) {
      // The thirds are too small to compare, but six latencies rarely rise one after another by chance.
      const riseMs = Math.max(RISE.msMin, (RISE.slopeMin * 1_000) / this.rate)
      return (
        latencies.length >= 6 && latencies.slice(1).every((ms, previous) => ms - (latencies[previous] ?? 0) > riseMs)
      )
    }
    const thirds = [0, 1, 2].map((third) => latencies.slice(third * size, (third + 1) * size).sort((a, b) => a - b))
    const at = (third: number, quantile: number): number =>
      thirds[third]?.[Math.max(0, Math.min(size - 1, Math.floor(quantile * size)))] ?? 0
    const riseMs = Math.max(RISE.msMin, (RISE.slopeMin * this.durationMs) / 3)
    return [0.5, 0.9].some((quantile) => {
      const margin = RISE.standardErrors * Math.sqrt((quantile * (1 - quantile)) / size)
      if (quantile > 0.5 && quantile + margin >= 1) return false // There are too few calls for this quantile.
      const rises = [1, 2].every((third) => at(third, quantile) - at(third - 1, quantile) > riseMs)
      return rises && at(2, quantile - margin) > at(0, quantile + margin)
    })
  }
}

/** The result ends with the first step that did not hold. */
export function capacityOf(all: readonly Step[], now: number): Capacity {
  const steps: Capacity['steps'][number][] = []
  let capacity: number | null = null
  for (const { rate, results, startsAt, durationMs, verdict = 'stopped' } of all) {
    steps.push({ rate, ...results.total, succeeded: results.succeeded(Math.min(durationMs, now - startsAt)), verdict })
    if (verdict !== 'held') return { capacity, limitedBy: verdict, steps }
    capacity = rate
  }
  return { capacity, limitedBy: 'range', steps }
}
