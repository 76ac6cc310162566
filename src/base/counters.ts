/** Counts events by reason, for `inspect()`. Reasons must be literals in the code, so that their number is limited. */

export class Counters {
  readonly #counts = new Map<string, number>()

  add(reason: string): void {
    this.#counts.set(reason, (this.#counts.get(reason) ?? 0) + 1)
  }

  get(reason: string): number {
    return this.#counts.get(reason) ?? 0
  }

  snapshot(): Readonly<Record<string, number>> {
    return Object.fromEntries(this.#counts)
  }
}

/** Changes the count of a key and returns the new count. A key whose count is no longer positive is deleted. */
export function addCount<Key>(counts: Map<Key, number>, key: Key, change: number): number {
  const count = (counts.get(key) ?? 0) + change
  if (count > 0) counts.set(key, count)
  else counts.delete(key)
  return count
}
