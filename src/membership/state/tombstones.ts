/**
 * Decides which members enter the member table and when they are removed, and keeps tombstones for removed members.
 *
 * A tombstone holds the last incarnation of a departed member that is not in the table, so that a delayed `alive`
 * message cannot resurrect the member. Tombstones are never sent to other nodes, or a removed name would circulate
 * forever.
 */
import { BoundedMap } from '../../base/bounded-map.ts'
import { createEntry, isLive, type MemberEntry } from '../core/member.ts'
import type { Alive } from '../wire/messages.ts'
import type { SwimContext } from './context.ts'

interface Added {
  readonly entry: MemberEntry
  /** The member that was evicted, if the table was full. */
  readonly evicted: MemberEntry | undefined
}

interface Tombstone {
  readonly incarnation: number
  readonly createdAt: number
}

const TOMBSTONES_MAX = 4_096
/** The eviction rank of a member that is never evicted. */
const PINNED = Number.POSITIVE_INFINITY

export class Retention {
  readonly #context: SwimContext
  readonly #tombstones = new BoundedMap<string, Tombstone>(TOMBSTONES_MAX)

  constructor(context: SwimContext) {
    this.#context = context
  }

  /** Returns the incarnation of the tombstone that overrides this message, if there is one. */
  tombstoneFor(alive: Alive): number | undefined {
    const incarnation = this.#tombstones.get(alive.node)?.incarnation
    return incarnation !== undefined && alive.incarnation <= incarnation ? incarnation : undefined
  }

  /** Does nothing if the name is in the table, or already has a tombstone with at least this incarnation. */
  addTombstone(name: string, incarnation: number, now: number): void {
    if (this.#context.members.get(name) !== undefined) return
    if (incarnation > (this.#tombstones.get(name)?.incarnation ?? -1))
      this.#tombstones.set(name, { incarnation, createdAt: now })
  }

  /** Creates the entry for a new name. Returns undefined if the table is full and no member can be evicted. */
  tryAdd(alive: Alive, now: number): Added | undefined {
    const { members } = this.#context
    const entry = createEntry(alive.node, alive, now)
    const evicted = members.isFull ? this.#evictFor(entry, now) : undefined
    if (evicted === undefined && !members.add(entry)) return undefined
    this.#tombstones.delete(entry.name)
    return { entry, evicted }
  }

  /** Removes and returns the members that died or left at least `reapAfterMs` ago. Also expires old tombstones. */
  reap(now: number): MemberEntry[] {
    const { config, members } = this.#context
    members.age(now)
    const reaped = [...members.values()].filter(
      (entry) => now - entry.stateChangedAt >= config.reapAfterMs && this.tryRemove(entry, now),
    )
    for (const [name, { createdAt }] of this.#tombstones) {
      if (now - createdAt < config.reapAfterMs) break
      this.#tombstones.delete(name)
    }
    return reaped
  }

  /** Replaces a member that is dead or has left by a tombstone. Returns false for a live member and for this node. */
  tryRemove(entry: MemberEntry, now: number): boolean {
    const { members, self } = this.#context
    if (isLive(entry) || entry.name === self.name) return false
    members.delete(entry.name)
    this.addTombstone(entry.name, entry.incarnation, now)
    return true
  }

  #evictFor(entry: MemberEntry, now: number): MemberEntry | undefined {
    const { members, self } = this.#context
    const evicted = members.replaceLowest(entry, (each) => (each.name === self.name ? PINNED : evictionRank(each)))
    if (evicted !== undefined && !isLive(evicted)) this.addTombstone(evicted.name, evicted.incarnation, now)
    return evicted
  }
}

/**
 * The member with the lowest rank is evicted first. Forged names cannot displace a live member with a validated
 * address. A dead member with a validated address is evicted last, because it may only be partitioned and can still
 * reconnect.
 */
function evictionRank({ state, validated }: MemberEntry): number {
  if (state === 'left') return 0
  if (state === 'dead') return validated ? 2 : 0
  return validated ? PINNED : 1
}
