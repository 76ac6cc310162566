/**
 * The bounded member table. It holds the members by name, and in a shuffled list from which each member is probed once
 * per round (SWIM 4.3). It does not decide the state of a member, or which member is evicted when the table is full.
 */
import { type HostPort, isSameEndpoint } from '../../base/address.ts'
import { type Random, randomInt, shuffle } from '../../base/random.ts'
import { isLive, type MemberEntry } from '../core/member.ts'

/** How long the departure of a member counts as recent. */
export const RECENT_DEPARTURE_MS = 600_000
/**
 * The maximum number of members that are ranked for one eviction, so that a list of many new names cannot block the
 * event loop.
 */
const RANKED_MAX = 1_024

export class MemberTable {
  readonly #random: Random
  readonly #limit: number
  readonly #byName = new Map<string, MemberEntry>()
  readonly #probeList: MemberEntry[] = []
  #probeIndex = 0
  #gossipIndex = 0
  #evictIndex = 0
  #agedAt = Number.NEGATIVE_INFINITY

  constructor(random: Random, limit: number) {
    this.#random = random
    this.#limit = limit
  }

  get size(): number {
    return this.#byName.size
  }

  get isFull(): boolean {
    return this.#byName.size >= this.#limit
  }

  get(name: string): MemberEntry | undefined {
    return this.#byName.get(name)
  }

  values(): IterableIterator<MemberEntry> {
    return this.#byName.values()
  }

  count(accepts: (entry: MemberEntry) => boolean): number {
    let count = 0
    for (const entry of this.#byName.values()) if (accepts(entry)) count++
    return count
  }

  /** Sets the time against which `departedLongAgo` measures. It is called periodically. */
  age(now: number): void {
    this.#agedAt = now
  }

  /** Whether the member died or left more than `RECENT_DEPARTURE_MS` ago. */
  departedLongAgo(entry: MemberEntry): boolean {
    return !isLive(entry) && this.#agedAt - entry.stateChangedAt > RECENT_DEPARTURE_MS
  }

  /** Returns the member that has this address, if the address is validated. */
  findValidated(address: HostPort): MemberEntry | undefined {
    for (const entry of this.#byName.values()) if (entry.validated && isSameEndpoint(entry, address)) return entry
    return undefined
  }

  /**
   * Inserts a member at a random position of the probe list, as memberlist does. Returns false if the table is full.
   */
  add(entry: MemberEntry): boolean {
    if (this.isFull) return false
    this.#byName.set(entry.name, entry)
    const at = randomInt(this.#random, this.#probeList.length + 1)
    this.#probeList.push(entry)
    const last = this.#probeList.length - 1
    this.#probeList[last] = this.#probeList[at] as MemberEntry
    this.#probeList[at] = entry
    return true
  }

  delete(name: string): void {
    const entry = this.#byName.get(name)
    if (entry === undefined) return
    this.#byName.delete(name)
    const at = this.#probeList.indexOf(entry)
    this.#probeList.splice(at, 1)
    if (at < this.#probeIndex) this.#probeIndex--
  }

  /**
   * Replaces the member with the lowest rank by `entry`, and returns the evicted member. A member with rank `Infinity`
   * is never evicted. In a large table, each call ranks only a part of the members. Each search starts after the
   * position of the previous eviction, so a flood of new names evicts its own earlier names, oldest first.
   */
  replaceLowest(entry: MemberEntry, rankOf: (entry: MemberEntry) => number): MemberEntry | undefined {
    const total = this.#probeList.length
    let lowest = Number.POSITIVE_INFINITY
    let foundAt: number | undefined
    let at = this.#evictIndex
    for (let visited = 0; visited < Math.min(total, RANKED_MAX) && lowest > 0; visited++) {
      at = (at + 1) % total
      const rank = rankOf(this.#probeList[at] as MemberEntry)
      if (rank >= lowest) continue
      lowest = rank
      foundAt = at
    }
    this.#evictIndex = foundAt ?? at
    if (foundAt === undefined) return undefined
    const replaced = this.#probeList[foundAt] as MemberEntry
    this.#byName.delete(replaced.name)
    this.#byName.set(entry.name, entry)
    this.#probeList[foundAt] = entry
    return replaced
  }

  /** Returns the next live member to probe, or undefined if there is none. Shuffles the list after each round. */
  nextToProbe(except: string): MemberEntry | undefined {
    // Search the rest of this round and all of the next, because the only live member may be last after the shuffle.
    const visitsMax = 2 * this.#probeList.length
    for (let visited = 0; visited < visitsMax; visited++) {
      if (this.#probeIndex >= this.#probeList.length) {
        this.#probeIndex = 0
        shuffle(this.#probeList, this.#random)
      }
      const entry = this.#probeList[this.#probeIndex++]
      if (entry !== undefined && entry.name !== except && isLive(entry)) return entry
    }
    return undefined
  }

  /**
   * Returns the next `count` gossip targets in round-robin order. Unlike with random targets, a broadcast that is
   * transmitted k times reaches k different members, which in a small cluster is all of them.
   */
  nextToGossip(count: number, accepts: (entry: MemberEntry) => boolean): MemberEntry[] {
    const total = this.#probeList.length
    const targets: MemberEntry[] = []
    for (let visited = 0; visited < total && targets.length < count; visited++) {
      this.#gossipIndex = (this.#gossipIndex + 1) % total
      const entry = this.#probeList[this.#gossipIndex]
      if (entry !== undefined && accepts(entry)) targets.push(entry)
    }
    return targets
  }

  /** Returns `count` distinct random members that pass `accepts`, or all of them if there are fewer. */
  pick(count: number, accepts: (entry: MemberEntry) => boolean): MemberEntry[] {
    const total = this.#probeList.length
    const picked: MemberEntry[] = []
    if (total === 0 || count <= 0) return picked
    // A few random draws are enough in a healthy cluster. Otherwise the list is scanned from a random position.
    for (let draw = 0; draw < 3 * count && picked.length < count; draw++) {
      const entry = this.#probeList[randomInt(this.#random, total)]
      if (entry !== undefined && !picked.includes(entry) && accepts(entry)) picked.push(entry)
    }
    if (picked.length >= count) return picked
    const start = randomInt(this.#random, total)
    for (let i = 0; i < total && picked.length < count; i++) {
      const entry = this.#probeList[(start + i) % total]
      if (entry !== undefined && !picked.includes(entry) && accepts(entry)) picked.push(entry)
    }
    return picked
  }
}
