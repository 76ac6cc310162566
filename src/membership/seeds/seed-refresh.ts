/**
 * Decides when a node calls its seed functions and the Kubernetes API again, instead of reusing their last answers.
 * Such APIs have rate limits, which a healthy cluster should leave to the nodes that are starting.
 *
 * - A node that is alone asks in every round.
 * - While members are missing, and shortly after a node has joined, a separate cluster may exist that only a new answer
 *   reveals. A few members then ask in each round, however large the cluster is.
 * - Otherwise a node asks once per interval.
 */
import type { Random } from '../../base/random.ts'
import type { MemberEventType } from '../core/effects.ts'

export const SEED_INTERVAL_MS = 60_000
/** The interval is longer by up to this share, so that nodes that started together do not keep asking together. */
const JITTER = 0.2
/** An API may list a new node late, so nodes that start together can form separate clusters at first. */
const AFTER_JOIN_MS = 10_000
/** A dead member that has neither returned nor been replaced after this time is probably gone for good. */
const AFTER_DEATH_MS = 300_000
/** How many members ask in each round, on average, while a separate cluster may exist. */
const ASKING_MEMBERS = 3

export class SeedRefresh {
  readonly #intervalMs: number
  readonly #random: Random
  #dueAt = 0
  #joinedAt = Number.NEGATIVE_INFINITY
  #lastDeathAt = Number.NEGATIVE_INFINITY
  /** The number of members that died and have neither returned nor been replaced. */
  #missing = 0

  /** With an interval of 0, the node asks in every round. */
  constructor(intervalMs: number, random: Random) {
    this.#intervalMs = intervalMs
    this.#random = random
  }

  handleEvent(type: MemberEventType, now: number): void {
    if (type === 'join') this.#missing = Math.max(0, this.#missing - 1)
    if (type !== 'dead') return
    this.#missing = this.#isMissingMembers(now) ? this.#missing + 1 : 1
    this.#lastDeathAt = now
  }

  /**
   * Returns true if the round that starts now must ask again. `peers` counts the other live members, and is 0 for the
   * first round of a join.
   */
  handleRound(peers: number, now: number): boolean {
    if (this.#intervalMs === 0) return true
    if (peers === 0) this.#joinedAt = now // The node is alone, so it joins in this round at the earliest.
    const mayBeSplit = now - this.#joinedAt < AFTER_JOIN_MS || this.#isMissingMembers(now)
    const isDue = peers === 0 || now >= this.#dueAt || (mayBeSplit && this.#random() * (peers + 1) < ASKING_MEMBERS)
    if (isDue) this.#dueAt = now + this.#intervalMs * (1 + JITTER * this.#random())
    return isDue
  }

  #isMissingMembers(now: number): boolean {
    return this.#missing > 0 && now - this.#lastDeathAt < AFTER_DEATH_MS
  }
}
