/**
 * The calls that a callee is running, or the streams of calls.
 *
 * A plain `Map` would retain finished calls and their arguments until the next full garbage collection, because the
 * hash tables that V8 has replaced keep their entries. This table stores each entry in a slot, and empties the slot when
 * the entry is deleted.
 */
export class CallTable<Entry> {
  readonly #slots = new Map<number, { entry: Entry | undefined }>()

  get size(): number {
    return this.#slots.size
  }

  has(id: number): boolean {
    return this.#slots.has(id)
  }

  get(id: number): Entry | undefined {
    return this.#slots.get(id)?.entry
  }

  set(id: number, entry: Entry): void {
    this.#slots.set(id, { entry })
  }

  delete(id: number): void {
    const slot = this.#slots.get(id)
    if (slot === undefined) return
    slot.entry = undefined
    this.#slots.delete(id)
  }

  *values(): IterableIterator<Entry> {
    for (const { entry } of this.#slots.values()) if (entry !== undefined) yield entry
  }
}
