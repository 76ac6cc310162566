/**
 * The state machine that acquires the lease on one ID. The node claims the ID at the arbiters one after another, oldest
 * first, so two competing nodes meet at the first arbiter that both can reach, and that arbiter rejects one of them. A
 * node whose claim is uncontested confirms it, and then holds the lease. Both steps need the quorum. README.md has the
 * state diagram.
 */

import { isShoalError } from '../base/errors.ts'
import type { FaultReasons } from '../base/fault-reasons.ts'
import { reportTakeover } from './interruptions.ts'
import type { Lease } from './lease.ts'
import { countGrants, isConflict, REPLY_TIMEOUT_MS, type Reply } from './lease-client.ts'
import { ARBITER_COUNT } from './roster.ts'
import { LEAVING, type Run, type RunParts } from './run.ts'
import { reservePollMs, WAKE_SPACING_MS } from './standbys.ts'

/**
 * A round of claims stops after this time, when its first claims expire. It is enough to skip three unresponsive
 * arbiters.
 */
const CLAIM_ROUND_MS = 3_500
/** How many rounds of a confirmation may miss the quorum or be outdated before the node stops repeating them. */
const CONFIRM_ATTEMPTS = 3
/**
 * After this time, another node may have taken over a claimed ID, or an ID with `retry`. The time is longer than one
 * reply timeout, and shorter than the 1.4 s in which the profile `local` declares a frozen node dead.
 */
const OUTDATED_MS = 1_300
/**
 * Members that fail to respond for this long without being suspected are refusing our calls, or a firewall blocks them.
 */
const ISOLATION_LIMIT_MS = 10_000
/** How often a node checks on a run that it may have to repeat. This is also the longest backoff after a claim. */
const POLL_MS = 1_000
const TOO_LATE = 'the other nodes took too long to respond'

export type AcquisitionResult =
  | { readonly name: 'acquired'; readonly run: Run }
  /** Another run holds the ID or has finished it. `lease` is the lease of that run. */
  | { readonly name: 'taken'; readonly lease: Lease }
  /** This node may not run the ID, and possibly no other node runs it. The reason is reported as `NOT_RUN`. */
  | {
      readonly name: 'denied'
      readonly kind: FaultReasons['NOT_RUN']
      readonly reason: string
      readonly cause?: Error | undefined
    }
  /** The lease is not needed any more, and there is nothing to report. */
  | { readonly name: 'cancelled' }

/** `grants` lists the arbiters that have stored this node's claim. `claimedAt` is a time of the node's clock. */
type State =
  | { readonly name: 'claiming' }
  | { readonly name: 'confirming'; readonly grants: readonly string[]; readonly claimedAt: number }
  | { readonly name: 'withdrawing'; readonly grants: readonly string[]; readonly next: State }
  | { readonly name: 'verifying'; readonly lease: Lease; readonly arbiter: string }
  | { readonly name: 'waiting'; readonly ms: number; readonly holder?: string }
  | { readonly name: 'in-reserve'; readonly holder: string }
  | AcquisitionResult

interface AcquisitionParts extends RunParts {
  readonly isLeaving: () => boolean
  /** Whether `leave` is past its hand-over step, during which it still waits for a job that is about to start. */
  readonly hasLeft: () => boolean
  /** Whether an operator has drained this node, which must then start no work. */
  readonly isDrained: () => boolean
  /** Whether the caller has stopped waiting for the lease. */
  readonly isAbandoned: () => boolean
  /** Waits for `ms`, or until `holder` departs, by default any member. Resolves with false if the node is closed. */
  readonly backOff: (ms: number, holder?: string) => Promise<boolean>
  /**
   * Creates the run. It is called synchronously after the last check, so that `leave` cannot miss the run.
   * `sentAt` is the time of the node's clock at which the lease was sent for confirmation.
   */
  readonly startRun: (grants: readonly string[], sentAt: number) => Run
}

export class Acquisition {
  readonly #parts: AcquisitionParts
  #round = 0
  #hasYielded = false
  #isConfirming = false
  /** Whether this node has withdrawn an outdated confirmation, after which competitors may have given up. */
  #wasOutdated = false
  /** When this node was last known not to be isolated, by the lease clock. */
  #connectedAt: number

  constructor(parts: AcquisitionParts) {
    this.#parts = parts
    this.#connectedAt = parts.clock.now()
  }

  /**
   * Whether other nodes may already rely on this node to run the job, so that a drain or a leave must wait for it. A
   * lock is acquired for a job that has already been confirmed.
   */
  get isCommitted(): boolean {
    return this.#isConfirming || this.#parts.options.isLock === true
  }

  /** Steps through the states until it reaches a final state. */
  async acquire(): Promise<AcquisitionResult> {
    const { client, owner, options, backOff } = this.#parts
    let state: State = { name: 'claiming' }
    for (;;) {
      const wasConfirming = this.#isConfirming
      this.#isConfirming = state.name === 'confirming'
      switch (state.name) {
        case 'claiming':
          state = await this.#claim()
          break
        case 'confirming':
          state = await this.#confirm(state.grants, state.claimedAt)
          break
        case 'withdrawing':
          await client.withdraw(state.grants, owner, wasConfirming)
          state = state.next
          break
        case 'verifying':
          state = await this.#verify(state.lease, state.arbiter)
          break
        case 'waiting':
          state = (await backOff(state.ms, state.holder)) ? { name: 'claiming' } : { name: 'cancelled' }
          break
        case 'in-reserve':
          state = await this.#waitInReserve(state.holder)
          break
        case 'cancelled':
          return this.#wasOutdated && !options.retry ? { name: 'denied', kind: 'leaving', reason: LEAVING } : state
        default:
          return state
      }
    }
  }

  async #claim(): Promise<State> {
    const { node, clock, roster, options, isLeaving, isAbandoned } = this.#parts
    if (isLeaving()) return { name: 'cancelled' }
    if (isAbandoned())
      return options.retry ? { name: 'cancelled' } : { name: 'denied', kind: 'too-late', reason: TOO_LATE }
    this.#round++
    const [participants, claimedAt] = [roster.participants(), node.clock.now()]
    const { grants, replaced, conflict, arbiter, cause } = await this.#sendClaims(participants)
    reportTakeover(this.#parts, replaced, conflict)

    const isIsolated = conflict === undefined && roster.isIsolated(grants.length)
    // A suspected member soon responds again or is declared dead, so the time spent waiting for it does not count.
    if (!isIsolated || participants.some((name) => roster.member(name)?.isSuspect)) this.#connectedAt = clock.now()
    if (conflict !== undefined) {
      if (this.#mayBeWithdrawn(conflict)) return withdraw(grants, { name: 'verifying', lease: conflict, arbiter })
      return withdraw(grants, this.#afterConflict(conflict))
    }
    if (isIsolated) {
      if (clock.now() - this.#connectedAt < ISOLATION_LIMIT_MS) return withdraw(grants, this.#backoff())
      const reason = `too few nodes that use shoal/once responded: ${cause?.message}`
      return withdraw(grants, { name: 'denied', kind: 'no-quorum', reason, cause })
    }
    const reason = roster.whyNoQuorum(grants.length, options.quorum)
    if (reason !== undefined) return withdraw(grants, { name: 'denied', kind: 'no-quorum', reason, cause })
    if (this.#parts.isDrained()) return withdraw(grants, this.#yieldToOthers())
    return isLeaving() || isAbandoned()
      ? withdraw(grants, { name: 'claiming' })
      : { name: 'confirming', grants, claimedAt }
  }

  /** Stops at the first conflict. The next oldest participant stands in for an arbiter that fails with `cause`. */
  async #sendClaims(participants: readonly string[]) {
    const { clock, client, owner, options } = this.#parts
    const claim = client.claimLease(owner)
    const wanted = Math.max(ARBITER_COUNT, options.quorum ?? 1)
    const endsAt = clock.now() + CLAIM_ROUND_MS
    const grants: string[] = []
    const replaced: Lease[] = []
    let cause: Error | undefined
    for (const arbiter of participants) {
      if (grants.length === wanted || clock.now() > endsAt) break
      const ask = (): Promise<Reply> => client.send(arbiter, claim, undefined, (lease) => replaced.push(lease))
      let reply = await ask()
      // Arbiters close their connections to a node that was frozen for long. They are still running, and a stand-in
      // would not know their leases, so the claim is repeated on a new connection.
      if (isShoalError(reply, 'CONNECTION_LOST')) reply = await ask()
      if (isConflict(reply)) return { grants, replaced, conflict: reply, arbiter }
      if (reply === 'granted') grants.push(arbiter)
      else cause = reply
    }
    return { grants, replaced, cause }
  }

  async #confirm(claimed: readonly string[], claimedAt: number): Promise<State> {
    const { roster, options, isLeaving, hasLeft, isAbandoned, startRun } = this.#parts
    const { grants, replies, sentAt, isOutdated } = await this.#sendConfirmations(claimed, claimedAt)
    const conflict = replies.find(isConflict)
    if (conflict !== undefined) {
      // The next round of claims verifies a lease that may be withdrawn.
      return withdraw(grants, this.#mayBeWithdrawn(conflict) ? this.#backoff() : this.#afterConflict(conflict))
    }
    const noQuorum = options.quorum === undefined ? undefined : roster.whyNoQuorum(countGrants(replies), options.quorum)
    if (noQuorum !== undefined) {
      const cause = replies.find((reply) => reply instanceof Error)
      return withdraw(grants, { name: 'denied', kind: 'no-quorum', reason: noQuorum, cause })
    }
    // The arbiters may have been replaced while this process was frozen. New claims wait until it knows the new ones.
    if (isOutdated && roster.isIsolated(countGrants(replies))) {
      this.#wasOutdated = true
      return withdraw(grants, this.#backoff())
    }
    // Without `retry`, competitors that saw the confirmed lease have given up. The work therefore starts even if this
    // node has just begun to leave, and a run that is skipped must be reported.
    const mustLeave = options.retry ? isLeaving() : hasLeft()
    if (!mustLeave && !isAbandoned()) return { name: 'acquired', run: startRun(grants, sentAt) }
    const [kind, reason] = mustLeave ? (['leaving', LEAVING] as const) : (['too-late', TOO_LATE] as const)
    return withdraw(grants, options.retry ? { name: 'cancelled' } : { name: 'denied', kind, reason })
  }

  /**
   * Repeats the confirmation until a quorum has stored it and it is not outdated, an arbiter rejects it, or the attempts
   * are used up. The lease is not withdrawn in between, because competitors that saw it may have given up. Returns the
   * replies of the last round, and as `grants` every node that may have stored the lease.
   */
  async #sendConfirmations(claimed: readonly string[], claimedAt: number) {
    const { node, roster, options, isAbandoned } = this.#parts
    const { quorum, retry } = options
    const contacted = new Set(claimed)
    let arbiters = claimed
    for (let failures = 0, round = 1; ; round++) {
      const { replies, granted, sentAt, isOutdated } = await this.#sendConfirmation(arbiters, claimedAt)
      const result = { grants: [...contacted], replies, sentAt, isOutdated }
      if (replies.some(isConflict) || isAbandoned()) return result
      if (quorum === undefined || granted.length >= quorum) {
        if (isOutdated && round < CONFIRM_ATTEMPTS) continue
        // A lease with `retry` passes to another node if this node is declared dead, so old grants prove nothing.
        if (quorum === undefined || !retry || node.clock.now() - sentAt < REPLY_TIMEOUT_MS) return result
        arbiters = granted
      } else {
        if (++failures === CONFIRM_ATTEMPTS) return result
        arbiters = roster.voters(quorum)
        for (const arbiter of arbiters) contacted.add(arbiter)
      }
    }
  }

  /** Makes one round of the confirmation. */
  async #sendConfirmation(arbiters: readonly string[], claimedAt: number) {
    const { node, client, owner, options } = this.#parts
    const lease = client.runningLease(owner, options)
    const sentAt = node.clock.now()
    // This node's own table is written last. If the node dies now, its table is then never the only one that has told
    // a competitor that the work is running, so a surviving arbiter can report the lost run.
    const remote = arbiters.filter((arbiter) => arbiter !== node.name)
    const replies = await client.sendToAll(remote, lease)
    if (arbiters.includes(node.name)) replies.push(await client.send(node.name, lease))
    const granted = [...remote, node.name].filter((_, index) => replies[index] === 'granted')
    const isOld = (at: number): boolean => node.clock.now() - at > OUTDATED_MS
    // An arbiter that has missed the confirmation holds only the claim. A recent grant of another node makes up for that.
    const isIncomplete = granted.length < arbiters.length
    const restsOnClaims = isIncomplete && granted.every((name) => name === node.name)
    const isOutdated = isOld(sentAt) ? options.retry || isIncomplete : restsOnClaims && isOld(claimedAt)
    return { replies, granted, sentAt, isOutdated }
  }

  /**
   * A confirmation that misses its quorum is withdrawn, but the same network failure can also keep the withdrawal from
   * reaching an arbiter. Without `retry`, that arbiter would block the ID as if the job had run.
   */
  #mayBeWithdrawn({ phase, again }: Lease): boolean {
    return phase === 'runs' && !again && this.#parts.options.quorum !== undefined
  }

  /** Passes the owner's withdrawal on to the arbiter that has missed it. Without a withdrawal, the lease is valid. */
  async #verify(lease: Lease, arbiter: string): Promise<State> {
    const { client } = this.#parts
    const withdrawal = await client.fetchWithdrawal(lease)
    if (withdrawal === undefined) return { name: 'taken', lease }
    await client.send(arbiter, withdrawal)
    return this.#backoff()
  }

  /**
   * A competing claim may still be withdrawn, and a run with `retry` may have to be repeated, so the node waits for
   * both.
   */
  #afterConflict(lease: Lease): State {
    const { phase, again } = lease
    if (phase === 'ended') return { name: 'taken', lease }
    if (phase !== 'runs') return this.#backoff()
    if (!again || !this.#parts.options.retry) return { name: 'taken', lease }
    // If the holder is gone and the arbiter has not learned of that yet, no further event about the holder will come.
    if (this.#parts.roster.member(lease.node)?.bootId !== lease.boot) return { name: 'waiting', ms: POLL_MS }
    const holder = lease.node
    return lease.reserve === true ? { name: 'in-reserve', holder } : { name: 'waiting', ms: POLL_MS, holder }
  }

  /** The holder's departure ends the wait, because the active standbys may have departed together with the holder. */
  async #waitInReserve(holder: string): Promise<State> {
    const { node, clock, roster, backOff, isLeaving, isAbandoned } = this.#parts
    const rank = roster.ownRank()
    if (isLeaving() || isAbandoned()) return { name: 'cancelled' }
    const isOpen = await backOff(Math.max(POLL_MS, reservePollMs(rank, roster.participants().length)), holder)
    if (!isOpen || isLeaving() || isAbandoned()) return { name: 'cancelled' }
    this.#connectedAt = clock.now()
    return { name: 'waiting', ms: rank * WAKE_SPACING_MS, holder: node.name }
  }

  /**
   * A drained node claims an ID only to learn whether another node runs it. Without `retry`, it gives the other nodes
   * one more round before it reports the ID as not run.
   */
  #yieldToOthers(): State {
    if (this.#hasYielded && !this.#parts.options.retry)
      return { name: 'denied', kind: 'drained', reason: 'this node is drained' }
    this.#hasYielded = true
    return { name: 'waiting', ms: POLL_MS }
  }

  /** The backoff depends on the node's rank by age, so that two competitors do not collide again in every round. */
  #backoff(): State {
    const rank = 1 + (this.#parts.roster.ownRank() % 20)
    return { name: 'waiting', ms: Math.min(POLL_MS, 5 * rank * this.#round) }
  }
}

function withdraw(grants: readonly string[], next: State): State {
  return { name: 'withdrawing', grants, next }
}
