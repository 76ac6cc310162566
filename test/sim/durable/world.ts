/** What the parts of one run share, in both simulations of this folder: random numbers, counters and problems. */
import { type Random, randomInt, seededRandom } from '../../../src/base/random.ts'

export const SILENT = { debug(): void {}, info(): void {}, warn(): void {}, error(): void {} }
export const DAY_MS = 86_400_000

/** How often each fault and outcome has occurred. */
export type Totals = Record<string, number>

export class World {
  readonly seed: number
  /** Each problem begins with the name of the rule that it violates. */
  readonly problems: string[] = []
  readonly #random: Random
  readonly #totals: Totals

  constructor(seed: number, totals: Totals) {
    this.seed = seed
    this.#random = seededRandom(seed)
    this.#totals = totals
  }

  count(name: string): void {
    this.#totals[name] = (this.#totals[name] ?? 0) + 1
  }

  check(holds: boolean, rule: string, details: string): void {
    if (!holds) this.problems.push(`violates '${rule}': ${details}`)
  }

  chance(probability: number): boolean {
    return this.#random() < probability
  }

  upTo(max: number): number {
    return this.#random() * max
  }

  pick<const Item>(items: readonly Item[]): Item {
    return items[randomInt(this.#random, items.length)] as Item
  }
}

/** A process that has died gets no answer. */
export function never(): Promise<never> {
  return new Promise(() => {})
}
