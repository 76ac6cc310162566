/**
 * The leases that one arbiter knows, at most one per ID. The table grants an ID to the first owner that asks, and
 * rejects other owners until that lease expires or becomes available. It has no clock: `now` is an argument.
 */
import { hasSameOwner, isWorkerId, type Lease, PHASES, TTL_MS_MAX } from './lease.js'

export const LEASES_MAX = 10_000

export class LeaseTable {
  readonly #entries = new Map<string, { readonly lease: Lease; readonly expiresAt: number }>()
  readonly #isOwnerGone: (lease: Lease) => boolean
  readonly #onOverflow: () => void
  #hasOverflowed = false

  /**
   * `isOwnerGone` returns whether the process that owns a lease has left or was declared dead. `onOverflow` is called
   * only once, when the table first has to evict a lease that has not expired.
   */
  constructor(isOwnerGone: (lease: Lease) => boolean, onOverflow: () => void = () => {}) {
    this.#isOwnerGone = isOwnerGone
    this.#onOverflow = onOverflow
  }

  /** Stores a lease that its owner has sent. If another owner holds the ID, returns that conflicting lease instead. */
  write(lease: Lease, now: number): Lease | undefined {
    const current = this.find(lease.id, now)
    if (current !== undefined && !hasSameOwner(current, lease)) {
      if (!this.#isAvailable(current)) return current
    } else if (current !== undefined && current.step > lease.step) return undefined // ignores a delayed message
    this.#store(lease, now)
    return undefined
  }

  /** Merges the leases of another arbiter. If two owners hold one ID, the run in the later phase wins. */
  merge(leases: readonly Lease[], now: number): void {
    for (const lease of leases) {
      const current = this.find(lease.id, now)
      if (current === undefined || this.#supersedes(lease, current)) this.#store(lease, now)
    }
  }

  /** Returns all leases, or those in one phase, with their remaining time to live, as `merge` expects them. */
  all(now: number, phase?: Lease['phase']): Lease[] {
    const leases: Lease[] = []
    for (const { lease, expiresAt } of this.#entries.values()) {
      if (expiresAt <= now) this.#entries.delete(lease.id)
      else if (phase === undefined || lease.phase === phase) leases.push({ ...lease, keepMs: expiresAt - now })
    }
    return leases
  }

  /** Returns the leases of running jobs whose process is gone. */
  lost(now: number): Lease[] {
    return this.all(now, 'runs').filter((lease) => !isWorkerId(lease.id) && this.#isOwnerGone(lease))
  }

  find(id: string, now: number): Lease | undefined {
    const entry = this.#entries.get(id)
    return entry === undefined || entry.expiresAt <= now ? undefined : entry.lease
  }

  #supersedes(lease: Lease, current: Lease): boolean {
    if (hasSameOwner(lease, current)) return lease.step > current.step
    if (this.#isAvailable(lease)) return false
    return this.#isAvailable(current) || PHASES.indexOf(lease.phase) > PHASES.indexOf(current.phase)
  }

  /** Whether another owner may take the ID although this lease has not expired. */
  #isAvailable(lease: Lease): boolean {
    if (lease.phase === 'free') return true
    return (lease.phase === 'asks' || (lease.phase === 'runs' && lease.again)) && this.#isOwnerGone(lease)
  }

  #store(lease: Lease, now: number): void {
    this.#entries.set(lease.id, { lease, expiresAt: now + lease.keepMs })
    if (this.#entries.size <= LEASES_MAX) return
    this.#removeExpired(now)
    if (this.#entries.size <= LEASES_MAX) return
    this.#entries.delete(this.#idToEvict(lease.id))
    if (!this.#hasOverflowed) this.#onOverflow()
    this.#hasOverflowed = true
  }

  /** Picks the lease that expires first. The lease of an unfinished run is picked only if no finished run is left. */
  #idToEvict(exceptId: string): string {
    let victim = exceptId
    let lowestRank = Number.POSITIVE_INFINITY
    for (const [id, { lease, expiresAt }] of this.#entries) {
      const rank = lease.phase === 'ended' || lease.phase === 'free' ? expiresAt : expiresAt + 2 * TTL_MS_MAX
      if (id === exceptId || rank >= lowestRank) continue
      victim = id
      lowestRank = rank
    }
    return victim
  }

  #removeExpired(now: number): void {
    for (const [id, { expiresAt }] of this.#entries) if (expiresAt <= now) this.#entries.delete(id)
  }
}
