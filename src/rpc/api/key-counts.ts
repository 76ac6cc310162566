/** Counts calls by the hash of their affinity key. A key without calls takes no memory. */
import { ChurnMap } from '../../base/churn-map.ts'

export class KeyCounts {
  readonly #counts = new ChurnMap<number, number>()
  #total = 0

  /** The number of calls beyond the first call of each key. */
  get repeats(): number {
    return this.#total - this.#counts.size
  }

  of(keyHash: number): number {
    return this.#counts.get(keyHash) ?? 0
  }

  /** Ignores a call without a key. */
  add(keyHash: number | undefined, change: 1 | -1): void {
    if (keyHash === undefined) return
    const count = this.of(keyHash) + change
    this.#total += change
    if (count === 0) this.#counts.delete(keyHash)
    else this.#counts.set(keyHash, count)
  }
}
