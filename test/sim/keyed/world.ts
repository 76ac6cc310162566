/** What all parts of one run share: the network, the random numbers and the records. */
import { type Random, randomInt, seededRandom } from '../../../src/base/random.js'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.js'
import type { Counters } from './counters.js'
import type { History } from './history.js'

export class World {
  readonly net: TestNetwork
  readonly counters: Counters
  readonly history: History = { operations: [], commits: [], feeds: [], views: [] }
  /** Undefined in a sweep, so that `log?.()` does not build its text. */
  readonly log: ((text: string) => void) | undefined
  readonly #random: Random

  constructor(seed: number, counters: Counters, print?: (line: string) => void) {
    this.#random = seededRandom(seed)
    this.net = createTestNetwork({ seed, latencyMs: this.pick([0.5, 2, 10]), jitterMs: 1 })
    this.counters = counters
    this.log = print && ((text) => print(`${this.net.now().toFixed(1).padStart(9)} ${text}`))
  }

  chance(probability: number): boolean {
    return this.#random() < probability
  }

  between(min: number, max: number): number {
    return min + this.#random() * (max - min)
  }

  pick<const Item>(items: readonly Item[]): Item {
    return items[randomInt(this.#random, items.length)] as Item
  }
}
