/**
 * Tells the moves of a deploy from those of an unstable instance, whose feeds count as failed calls. A deploy takes a key
 * from a node only once, and stops each instance only once.
 */
import { BoundedMap } from '../../base/bounded-map.ts'
import type { NodeClock } from '../../index.ts'

const REPEAT_MS = 300_000
const REMEMBERED_MAX = 10_000

export class Departures {
  readonly #clock: NodeClock
  /** When each watched key last left this node. */
  readonly #keys = new BoundedMap<string, number>(REMEMBERED_MAX)
  /** When the instance on each node last went down. This reveals flapping even if no key is watched for long. */
  readonly #instances = new BoundedMap<string, number>(REMEMBERED_MAX)
  #unstableUntil = Number.NEGATIVE_INFINITY

  constructor(clock: NodeClock) {
    this.#clock = clock
  }

  handleInstanceDown(node: string): void {
    if (this.#record(this.#instances, node)) this.#unstableUntil = this.#clock.now() + REPEAT_MS
  }

  /** Records that a watched key leaves this node, and returns whether that move shows an unstable instance. */
  recordKey(key: string): boolean {
    return this.#record(this.#keys, key) || this.#clock.now() < this.#unstableUntil
  }

  /** Returns whether the name was also recorded recently. */
  #record(times: Map<string, number>, name: string): boolean {
    const [now, previous] = [this.#clock.now(), times.get(name)]
    times.set(name, now)
    return previous !== undefined && now - previous < REPEAT_MS
  }
}
