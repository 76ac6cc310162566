/** A map with a maximum size, which evicts the entry that was written longest ago. */

/** Iteration order is the order of the last writes, oldest first. Reading an entry does not change its position. */
export class BoundedMap<K, V> extends Map<K, V> {
  readonly #capacity: number
  readonly #onEvict: ((value: V) => void) | undefined

  /** `onEvict` is called only for entries that are evicted to make room, and not for deleted or overwritten ones. */
  constructor(capacity: number, onEvict?: (value: V) => void) {
    super()
    this.#capacity = capacity
    this.#onEvict = onEvict
  }

  override set(key: K, value: V): this {
    this.delete(key)
    super.set(key, value)
    if (this.size <= this.#capacity) return this
    const [oldestKey, oldestValue] = this.entries().next().value as [K, V]
    this.delete(oldestKey)
    this.#onEvict?.(oldestValue)
    return this
  }

  /** The built-in method does not call `set`, so it would ignore the bound. */
  override getOrInsertComputed(key: K, compute: (key: K) => V): V {
    if (!this.has(key)) this.set(key, compute(key))
    return this.get(key) as V
  }

  override getOrInsert(key: K, value: V): V {
    return this.getOrInsertComputed(key, () => value)
  }
}
