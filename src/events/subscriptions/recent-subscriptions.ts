/** Remembers subscriptions for a limited time after they have ended, and finds those that match an event. */
import { BoundedMap } from '../../base/bounded-map.ts'
import { type PatternEntry, PatternTree } from './pattern-tree.ts'

const ENTRIES_MAX = 10_000

export class RecentSubscriptions<Entry extends PatternEntry> {
  readonly #tree = new PatternTree<Entry>()
  readonly #entries = new BoundedMap<string, Entry & { expiresAt: number }>(ENTRIES_MAX, (old) =>
    this.#tree.remove(old),
  )

  get size(): number {
    return this.#entries.size
  }

  /** Entries must be added in the order in which they expire. */
  set(key: string, subscription: Entry, expiresAt: number): void {
    const entry = { ...subscription, expiresAt }
    this.delete(key)
    this.#entries.set(key, entry)
    this.#tree.add(entry)
  }

  delete(key: string): Entry | undefined {
    const entry = this.#entries.get(key)
    if (entry !== undefined) this.#tree.remove(entry)
    this.#entries.delete(key)
    return entry
  }

  find(event: string, now: () => number): Entry[] {
    if (this.#entries.size === 0) return []
    this.expire(now)
    return [...this.#tree.find(event).values()].flat()
  }

  /** Releases the expired entries, except those that are still needed. */
  expire(now: () => number, isNeeded?: (entry: Entry) => boolean): void {
    for (const [key, entry] of this.#entries) {
      if (entry.expiresAt > now()) break
      if (!isNeeded?.(entry)) this.delete(key)
    }
  }
}
