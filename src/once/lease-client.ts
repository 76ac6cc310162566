/** The owner's side of the lease protocol: creates the leases of this node's runs, and sends them to arbiters. */
import { BoundedMap } from '../base/bounded-map.ts'
import { asError } from '../base/errors.ts'
import type { ShoalNode } from '../index.ts'
import type { JobLog } from './job-log.ts'
import { hasSameOwner, isLease, type Lease, type LeaseOwner, ONCE_SERVICE, type Outcome } from './lease.ts'
import { type LeaseClock, TICK_MS } from './lease-clock.ts'
import { reportReplacedReply } from './replaced-replies.ts'
import type { Roster } from './roster.ts'

export const REPLY_TIMEOUT_MS = 1_000
const SUSPECT_REPLY_TIMEOUT_MS = 300
/** A claim expires quickly, so that a node that stalls after claiming an ID does not block the other nodes for long. */
const CLAIM_TTL_MS = 3_000
/** Longer than the failure detector takes to declare a stalled process dead. */
export const RUNNING_TTL_MS = 45_000
/** A lease in the phase `free` must outlive every delayed message of its run. */
export const FREE_TTL_MS: number = RUNNING_TTL_MS
/** How many of its withdrawn confirmations a node remembers. */
const WITHDRAWALS_MAX = 10_000

/** The components that acquiring, renewing and replicating leases all use. */
export interface OnceParts {
  readonly node: ShoalNode
  readonly clock: LeaseClock
  readonly roster: Roster
  readonly log: JobLog
}

export interface LeaseOptions {
  /** How long the ID is remembered after the run. With 0, the ID is free again at once. */
  readonly rememberMs: number
  /** Whether another node repeats the run if it is aborted or lost. Other nodes then wait until the run is over. */
  readonly retry: boolean
  /** The number of participants that must respond. */
  readonly quorum: number | undefined
  /** The option `lease` of `keepOne`, which replaces the default time to live of a running lease. */
  readonly leaseMs?: number | undefined
  /** A lock becomes available when its owner dies, as with `retry`, but other nodes do not wait for it. */
  readonly isLock?: boolean
}

/** An arbiter has stored the lease, has returned the conflicting lease of another owner, or has not responded. */
export type Reply = 'granted' | Lease | Error

export function isConflict(reply: Reply): reply is Lease {
  return reply !== 'granted' && !(reply instanceof Error)
}

/** Only these replies count toward a quorum. An arbiter that returns a conflict counts for the other owner. */
export function countGrants(replies: readonly Reply[]): number {
  return replies.filter((reply) => reply === 'granted').length
}

export class LeaseClient {
  readonly #parts: OnceParts
  /** The leases with which this node has withdrawn its confirmations, by run number, oldest first. */
  readonly #withdrawals = new BoundedMap<unknown, Lease>(WITHDRAWALS_MAX)
  #lastStep = 0

  constructor(parts: OnceParts) {
    this.#parts = parts
  }

  claimLease(owner: LeaseOwner): Lease {
    return this.#createLease(owner, 'asks', CLAIM_TTL_MS)
  }

  /** Without `retry`, the lease must block the ID for as long as a finished run would, even if its owner dies. */
  runningLease(owner: LeaseOwner, { retry, rememberMs, leaseMs = RUNNING_TTL_MS }: LeaseOptions): Lease {
    return this.#createLease(owner, 'runs', retry ? leaseMs : Math.max(leaseMs, rememberMs))
  }

  /** The lease that ends a run. With a `rememberMs` of 0, it frees the ID. */
  finalLease(owner: LeaseOwner, rememberMs: number, outcome?: Outcome): Lease {
    const lease =
      rememberMs > 0 ? this.#createLease(owner, 'ended', rememberMs) : this.#createLease(owner, 'free', FREE_TTL_MS)
    return outcome === undefined ? lease : { ...lease, outcome }
  }

  /** Never rejects. `onReplaced` receives the lease of an earlier run with `retry` that a claim has replaced. */
  async send(arbiter: string, lease: Lease, timeoutMs?: number, onReplaced?: (lease: Lease) => void): Promise<Reply> {
    const { log, node } = this.#parts
    try {
      const conflict = await this.#call(arbiter, 'ask', lease, timeoutMs)
      const replaced = (conflict as { readonly replaced?: unknown } | null)?.replaced
      if (isLease(replaced)) onReplaced?.(replaced)
      // An unknown reply still counts as a grant, because jobs work behind middleware that replaces only null.
      else if (conflict !== null && !isLease(conflict)) reportReplacedReply(node)
      if (isLease(conflict)) log.recordCopy(conflict)
      else log.record(lease)
      return isLease(conflict) ? conflict : 'granted'
    } catch (error) {
      return asError(error)
    }
  }

  sendToAll(arbiters: readonly string[], lease: Lease, timeoutMs?: number): Promise<Reply[]> {
    return Promise.all(arbiters.map((arbiter) => this.send(arbiter, lease, timeoutMs)))
  }

  /**
   * Sends a final lease. Resolves once each arbiter has replied or timed out. Live arbiters that did not reply are
   * retried in the background, with exponential backoff.
   */
  async release(arbiters: readonly string[], lease: Lease, backoffMs: number = TICK_MS): Promise<void> {
    const { clock, roster } = this.#parts
    const replies = await this.sendToAll(arbiters, lease)
    const missing = arbiters.filter((name, index) => replies[index] instanceof Error && roster.member(name))
    if (missing.length === 0 || backoffMs > RUNNING_TTL_MS) return
    void clock.sleep(backoffMs).then((isOpen) => (isOpen ? this.release(missing, lease, 2 * backoffMs) : undefined))
  }

  /** Frees an ID whose work has not started. An arbiter may miss that, so a withdrawn confirmation is remembered. */
  withdraw(arbiters: readonly string[], owner: LeaseOwner, wasConfirming: boolean): Promise<void> {
    const lease = this.finalLease(owner, 0)
    if (wasConfirming) this.#withdrawals.set(owner.run, lease)
    return this.release(arbiters, lease)
  }

  /** Returns the lease with which this node has withdrawn the confirmation of one of its runs, or else null. */
  withdrawalOf(run: unknown): Lease | null {
    return this.#withdrawals.get(run) ?? null
  }

  /** Asks the owner of a running lease for its withdrawal. Resolves with undefined if the owner returns none. */
  async fetchWithdrawal(lease: Lease): Promise<Lease | undefined> {
    if (this.#parts.roster.member(lease.node)?.bootId !== lease.boot) return undefined
    const reply = await this.#call(lease.node, 'withdrawal', lease.run).catch(() => undefined)
    return isLease(reply) && hasSameOwner(reply, lease) && reply.step > lease.step ? reply : undefined
  }

  async #call(name: string, method: string, argument: unknown, timeoutMs?: number): Promise<unknown> {
    const { node, roster } = this.#parts
    const defaultMs = roster.member(name)?.isSuspect === false ? REPLY_TIMEOUT_MS : SUSPECT_REPLY_TIMEOUT_MS
    const options = { nodes: [name], timeout: timeoutMs ?? defaultMs, idempotent: true }
    return await node.callCb(ONCE_SERVICE, method, [argument], options)
  }

  #createLease(owner: LeaseOwner, phase: Lease['phase'], keepMs: number): Lease {
    return { ...owner, phase, keepMs, step: ++this.#lastStep, at: this.#parts.node.clock.wallTime() }
  }
}
