/** What all parts of one run share: the network, the random numbers and the records. */
import { type Random, randomInt, seededRandom } from '../../../src/base/random.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import type { Counters } from './counters.ts'
import { type Answer, emptyHistory, type History, type Operation } from './history.ts'

export class World {
  readonly net: TestNetwork
  readonly counters: Counters
  readonly history: History = emptyHistory()
  /** The store of every fourth seed has only `load` and `save`. Such a seed has no deletions, alarms or migrations. */
  readonly hasFullStore: boolean
  /** Whether the store tracks attempts, as it does in five of six seeds with a full store. */
  readonly tracksAttempts: boolean
  /** The alarms of this key crash their node. */
  crashingKey: string | undefined
  /** Whether a deploy between two minor versions is running. */
  runsTwoMinors = false
  /** Undefined in a sweep, so that `log?.()` does not build its text. */
  readonly log: ((text: string) => void) | undefined
  readonly #random: Random
  #lastUpdateId = 0

  constructor(seed: number, counters: Counters, print?: (line: string) => void) {
    this.#random = seededRandom(seed)
    this.net = createTestNetwork({ seed, latencyMs: this.pick([0.5, 2, 10]), jitterMs: 1 })
    this.hasFullStore = seed % 4 !== 0
    this.tracksAttempts = this.hasFullStore && seed % 8 !== 7
    this.counters = counters
    this.log = print && ((text) => print(`${this.net.now().toFixed(1).padStart(9)} ${text}`))
  }

  nextUpdateId(): number {
    return ++this.#lastUpdateId
  }

  begin(fields: Pick<Operation, 'name' | 'key'> & Partial<Operation>): Operation {
    const operation = { startedAt: this.net.now(), maxAge: 0, updates: [], isIdempotent: false, ...fields }
    this.history.operations.push(operation)
    return operation
  }

  end(operation: Operation, answer: Answer): Answer {
    operation.end = { at: this.net.now(), answer }
    const result = answer.type === 'failed' ? answer.code : `length ${answer.state.length}`
    this.log?.(`${operation.name} of ${operation.key} [${operation.updates}]: ${answer.type}, ${result}`)
    return answer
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
