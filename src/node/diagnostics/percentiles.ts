/** Estimates percentiles of durations to within 5 %, using a fixed-size histogram with logarithmic buckets. */

const PER_OCTAVE = 8
/** Each octave doubles the duration, so the buckets range from one microsecond to about half an hour. */
const OCTAVES = 31

/** This type is part of the wire protocol. */
export interface Durations {
  readonly sumMs: number
  /** The buckets that are not empty, for `merge`. Their counts add up to the number of timed calls. */
  readonly buckets: readonly (readonly [index: number, count: number])[]
}

export class Percentiles {
  readonly #counts = new Uint32Array(PER_OCTAVE * OCTAVES)
  #total = 0
  #sumMs = 0

  add(ms: number): void {
    const quantile = Math.floor(PER_OCTAVE * Math.log2(Math.max(1, 1_000 * ms)))
    const index = Math.min(quantile, this.#counts.length - 1)
    this.#counts[index] = (this.#counts[index] ?? 0) + 1
    this.#total++
    this.#sumMs += ms
  }

  /** Returns the duration in ms at this quantile (0 to 1), or undefined if nothing was recorded. */
  quantile(fraction: number): number | undefined {
    let remaining = fraction * this.#total
    if (this.#total === 0) return undefined
    const index = this.#counts.findIndex((count) => {
      remaining -= count
      return count > 0 && remaining <= 0
    })
    return 2 ** ((index + 0.5) / PER_OCTAVE) / 1_000
  }

  read(): Durations {
    const buckets: [number, number][] = []
    this.#counts.forEach((count, index) => {
      if (count > 0) buckets.push([index, count])
    })
    return { sumMs: this.#sumMs, buckets }
  }

  /** Adds the buckets of another histogram. Invalid buckets are skipped, because they come from the network. */
  merge(buckets: Durations['buckets']): void {
    for (const bucket of buckets) {
      if (!Array.isArray(bucket)) continue
      const [index, count] = bucket
      const before = Number.isInteger(index) ? this.#counts[index] : undefined
      if (before === undefined || !Number.isInteger(count) || count < 0 || before + count >= 2 ** 32) continue
      this.#counts[index] = before + count
      this.#total += count
    }
  }

  clear(): void {
    this.#counts.fill(0)
    this.#total = 0
    this.#sumMs = 0
  }
}
