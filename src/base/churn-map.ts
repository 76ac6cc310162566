/**
 * A map and a set for long-lived owners that add and delete an entry for each call or event.
 *
 * Each hash table that V8 discards keeps its entries and refers to its successor. Once one table of a `Map` is in the
 * old generation, all later entries therefore survive until a full garbage collection. These collections break that
 * chain by regularly moving to a new `Map`. Prefer `LinkedList` where no lookup is needed.
 */

const DELETIONS_MIN = 16

export class ChurnMap<Key, Value> {
  #map = new Map<Key, Value>()
  #deletions = 0

  get size(): number {
    return this.#map.size
  }

  has(key: Key): boolean {
    return this.#map.has(key)
  }

  get(key: Key): Value | undefined {
    return this.#map.get(key)
  }

  set(key: Key, value: Value): void {
    this.#map.set(key, value)
  }

  /** Takes amortized constant time, because a larger map is copied less often. */
  delete(key: Key): void {
    if (!this.#map.delete(key) || ++this.#deletions < DELETIONS_MIN + this.#map.size) return
    this.#map = new Map(this.#map)
    this.#deletions = 0
  }

  clear(): void {
    this.#map = new Map()
  }

  /** Iterates over a snapshot, in insertion order. */
  [Symbol.iterator](): IterableIterator<[Key, Value]> {
    return [...this.#map].values()
  }
}

export class ChurnSet<Value> {
  readonly #map = new ChurnMap<Value, undefined>()

  get size(): number {
    return this.#map.size
  }

  has(value: Value): boolean {
    return this.#map.has(value)
  }

  add(value: Value): void {
    this.#map.set(value, undefined)
  }

  delete(value: Value): void {
    this.#map.delete(value)
  }

  /** Iterates over a snapshot, in insertion order. */
  *[Symbol.iterator](): IterableIterator<Value> {
    for (const [value] of this.#map) yield value
  }
}
