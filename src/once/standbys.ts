/**
 * Limits how often the standbys of a worker poll the arbiter. For each worker, the arbiter lets a few standbys stay
 * active. They poll every second, so failover does not depend on the size of the cluster. All other standbys are in
 * reserve and poll less often. This file has no clock: `now` is an argument.
 */

const ACTIVE_STANDBYS_MAX = 16
/** An active standby that has not polled for this long is replaced by the next standby that polls. */
const ACTIVE_TTL_MS = 3_000
/** If every participant stands by, the standbys in reserve together poll about once in this time. */
const RESERVE_SPACING_MS = 20
const RESERVE_POLL_MS_MAX = 30_000
/** When the worker's node departs, the standbys in reserve poll one after another, this far apart. */
export const WAKE_SPACING_MS = 2

/** How long a standby in reserve waits. The time depends on the rank by age, so that the polls are spread out. */
export function reservePollMs(rank: number, participants: number): number {
  const shortestMs = Math.min(RESERVE_POLL_MS_MAX / 3, (participants * RESERVE_SPACING_MS) / 2)
  return Math.round(shortestMs * (1 + (2 * rank) / Math.max(1, participants)))
}

/** One arbiter's list of the active standbys of each worker. */
export class ActiveStandbys {
  /** The time of each standby's last poll, by worker ID and then by node. */
  readonly #polledAt = new Map<string, Map<string, number>>()

  /** Records a poll, and returns whether the node is an active standby. */
  admit(id: string, node: string, now: number): boolean {
    const active = this.#polledAt.getOrInsert(id, new Map())
    if (active.size === ACTIVE_STANDBYS_MAX && !active.has(node)) return false
    active.set(node, now)
    return true
  }

  removeExpired(now: number): void {
    for (const [id, active] of this.#polledAt) {
      for (const [node, polledAt] of active) if (now - polledAt >= ACTIVE_TTL_MS) active.delete(node)
      if (active.size === 0) this.#polledAt.delete(id)
    }
  }
}
