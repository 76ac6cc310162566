/**
 * The queue of broadcasts (SWIM 4.1; memberlist's TransmitLimitedQueue). Each broadcast is transmitted a limited number
 * of times. Those with the fewest transmissions go first, and among them this node's own go before relayed ones. A new
 * broadcast replaces a queued one with the same key. When the queue is full, the most transmitted broadcast is dropped.
 */
import type { Broadcast } from '../../base/gossip-payload.ts'
import { LinkedList, type ListNode } from '../../base/linked-list.ts'
import type { Pace } from '../state/extensions.ts'

export interface Update extends Broadcast {
  /** The update originates at this node, so no other member is sending it yet. It has priority over relayed updates. */
  readonly own: boolean
  /**
   * Load control may delay the broadcast and transmit it less often. That applies to everything except deaths and
   * leaves.
   */
  readonly canDelay?: boolean
}

interface Item {
  readonly key: string
  readonly canDelay: boolean
  readonly bytes: Uint8Array
  readonly own: boolean
  /** Called once when the broadcast was transmitted for the last time or was dropped, but not when it was replaced. */
  readonly onFinished: (() => void) | undefined
  transmits: number
}

/** A packet counts as full after this many broadcasts were too large for the remaining space. */
const MISSES_MAX = 32
/**
 * The maximum number of broadcasts from one queue in one packet. Two queues and a message share the 255 parts of a
 * compound.
 */
const PARTS_MAX = 127

export class BroadcastQueue {
  readonly #capacity: number
  readonly #byKey = new Map<string, ListNode<Item>>()
  /**
   * In order of priority: by the number of transmissions, and then this node's own broadcasts before relayed ones. Each
   * tier lists its broadcasts oldest first. Each transmission moves a broadcast to another tier.
   */
  readonly #tiers: LinkedList<Item>[] = []
  #dropped = 0
  #urgent = 0

  constructor(capacity: number) {
    this.#capacity = capacity
  }

  /** Whether the queue holds a broadcast that must not be delayed. */
  get hasUrgent(): boolean {
    return this.#urgent > 0
  }

  get size(): number {
    return this.#byKey.size
  }

  /** The number of broadcasts that were dropped because the queue was full. */
  get dropped(): number {
    return this.#dropped
  }

  /** The length of the broadcast with the highest priority, or 0 if the queue is empty. */
  get nextBytes(): number {
    return this.#tiers.find((tier) => tier.first !== undefined)?.first?.value.bytes.length ?? 0
  }

  add({ key, bytes, own, canDelay = false }: Update, onFinished?: () => void): void {
    this.#remove(key)
    if (this.#byKey.size >= this.#capacity) this.#dropMostSent()
    this.#append({ key, canDelay, bytes, own, onFinished, transmits: 0 })
    if (!canDelay) this.#urgent++
  }

  /**
   * Returns the broadcasts for one packet of `budget` bytes, and counts their transmission. Each broadcast takes
   * `overhead` bytes in addition to its length. A broadcast leaves the queue when it reaches `limit`, or its limit in
   * `reduced` if it can be delayed. With an infinite `limit`, the transmission is not counted.
   */
  take(budget: number, overhead: number, limit: number, reduced?: Pace['transmitLimits']): Uint8Array[] {
    const taken: Item[] = []
    let left = budget
    let misses = 0
    for (const tier of this.#tiers) {
      for (let node = tier.first; node !== undefined; node = node.after) {
        const cost = node.value.bytes.length + overhead
        if (cost <= left) {
          taken.push(node.value)
          left -= cost
        } else misses++
        if (misses > MISSES_MAX || taken.length === PARTS_MAX) break
      }
      if (misses > MISSES_MAX || taken.length === PARTS_MAX) break
    }
    if (limit < Number.POSITIVE_INFINITY) {
      for (const item of taken) {
        const itemLimit = reduced === undefined || !item.canDelay ? limit : item.own ? reduced.own : reduced.relayed
        this.#countTransmit(item, Math.min(limit, itemLimit))
      }
    }
    return taken.map((item) => item.bytes)
  }

  /** Empties the queue and treats every broadcast as finished. Used when there is no member to send to. */
  clear(): void {
    const items = Array.from(this.#byKey.values(), ({ value }) => value)
    this.#byKey.clear()
    this.#tiers.length = 0
    this.#urgent = 0
    for (const item of items) item.onFinished?.()
  }

  #countTransmit(item: Item, limit: number): void {
    if (item.transmits + 1 < limit) {
      this.#tierOf(item).remove(this.#byKey.get(item.key) as ListNode<Item>)
      item.transmits++
      this.#append(item)
      return
    }
    this.#remove(item.key)
    item.onFinished?.()
  }

  #append(item: Item): void {
    this.#byKey.set(item.key, this.#tierOf(item).add(item))
  }

  #remove(key: string): void {
    const old = this.#byKey.get(key)
    if (old === undefined) return
    this.#byKey.delete(key)
    if (!old.value.canDelay) this.#urgent--
    this.#tierOf(old.value).remove(old)
  }

  #dropMostSent(): void {
    const oldest = this.#tiers.findLast((tier) => tier.first !== undefined)?.first?.value
    if (oldest === undefined) return
    this.#remove(oldest.key)
    this.#dropped++
    oldest.onFinished?.()
  }

  #tierOf({ transmits, own }: Item): LinkedList<Item> {
    const index = 2 * transmits + (own ? 0 : 1)
    for (let i = this.#tiers.length; i <= index; i++) this.#tiers.push(new LinkedList())
    return this.#tiers[index] as LinkedList<Item>
  }
}
