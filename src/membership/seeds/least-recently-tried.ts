/**
 * Orders seeds from least to most recently tried, so that in a long list every seed is tried before any is tried twice.
 */
import { BoundedMap } from '../../base/bounded-map.ts'
import { type Random, shuffle } from '../../base/random.ts'

/** Beyond this many keys, the least recently tried one is forgotten. */
const REMEMBERED_MAX = 16_384

export class LeastRecentlyTried {
  readonly #random: Random
  readonly #last = new BoundedMap<string, number>(REMEMBERED_MAX)
  #count = 0

  constructor(random: Random) {
    this.#random = random
  }

  /**
   * Returns the untried items, followed by the others from least to most recently tried. The untried items are ordered
   * by `rankOf`, and randomly within a rank.
   */
  inOrder<T>(items: readonly T[], keyOf: (item: T) => string, rankOf: (item: T) => number = () => 0): T[] {
    const lastOf = new Map(items.map((item) => [item, this.#last.get(keyOf(item)) ?? 0]))
    return shuffle([...items], this.#random).sort(
      (a, b) => (lastOf.get(a) ?? 0) - (lastOf.get(b) ?? 0) || rankOf(a) - rankOf(b),
    )
  }

  markTried(key: string): void {
    this.#last.set(key, ++this.#count)
  }
}
