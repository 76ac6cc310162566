/**
 * The member state machine of SWIM (section 4.2; memberlist state.go). It applies `alive`, `suspect` and `dead`
 * messages to the member table, emits the member events, and queues each accepted update for gossip.
 *
 *   (unknown) ──► alive ──► suspect ──► dead
 *
 *   from any state:  the member's own leave             ──► left
 *                    `alive` with a higher incarnation  ──► alive
 *
 * A failed probe (`probe/probe.ts`) arrives at `handleFailedProbe`. A memberlist node becomes a suspect at once, and is
 * declared dead when the suspicion times out. A shoal node is handed to `verify/verifier.ts` at both of these points,
 * and the verifier then calls `declareSuspect` and `declareDead`.
 */
import { type HostPort, isSameEndpoint } from '../../base/address.ts'
import { equalBytes } from '../../base/bytes.ts'
import { TokenBucket } from '../../base/token-bucket.ts'
import {
  adoptIdentity,
  aliveOf,
  bootTimeOf,
  changesTags,
  endpointOf,
  isKnown,
  isLive,
  isSameAddress,
  isShoalNode,
  type MemberEntry,
  type MemberState,
  unvalidatedBudget,
} from '../core/member.ts'
import { encodeMessage } from '../wire/encode.ts'
import { type Alive, type Dead, type PushNodeState, type Suspect, WIRE_STATE } from '../wire/messages.ts'
import { bootIdOf } from '../wire/tags.ts'
import type { SwimContext } from './context.ts'
import { LocalNode } from './local-node.ts'
import { INCARNATION_MAX, mayMove, supersedes } from './precedence.ts'
import { Suspicion, Suspicions, suspicionLimits } from './suspicion.ts'
import { Retention } from './tombstones.ts'

/** Decides whether an `alive` message may be applied now (memberlist's AliveDelegate). */
interface AliveFilter {
  permits(alive: Alive, known: MemberEntry | undefined, now: number): boolean
}

const REAP_INTERVAL_MS = 15_000 // Serf's ReapInterval
/** Limits the traffic that packets with forged senders can cause. */
const CORRECTION_RATE = { perSecond: 20, burst: 20 }

export class State {
  readonly local: LocalNode
  readonly suspicions: Suspicions
  readonly #context: SwimContext
  readonly #filter: AliveFilter
  readonly #retention: Retention
  readonly #corrections: TokenBucket
  /** The members of the seed's list that are still to be added. It is undefined until this node has received a list. */
  #listedBySeed: Set<string> | undefined
  #revision = 0
  #lastChangeAt = Number.NEGATIVE_INFINITY
  #recoveredAt = Number.NEGATIVE_INFINITY
  #liveCount = 0
  #shoalCount = 0
  #deadCount = 0

  constructor(context: SwimContext, filter: AliveFilter, now: number) {
    const { config, timers } = context
    this.#context = context
    this.#filter = filter
    this.#retention = new Retention(context)
    this.#corrections = new TokenBucket(CORRECTION_RATE, now)
    this.local = new LocalNode(context, {
      becomeAlive: (entry, alive, at) => this.#becomeAlive(entry, alive, at),
      becomeDown: (entry, dead, at) => this.#becomeDown(entry, dead, at),
      reportConflict: (entry, claim) => this.#reportConflict(entry, claim),
    })
    this.suspicions = new Suspicions(timers, config.probeIntervalMs, {
      onTimeout: (entry, at) => context.verifier.tryVerify(entry, 'suspicion-timeout') || this.declareDead(entry, at),
      onWarning: (entry) => this.warnSuspect(entry),
    })
    const reapTimer = timers.create('reap', now + REAP_INTERVAL_MS, (at) => {
      reapTimer.set(at + REAP_INTERVAL_MS)
      for (const entry of this.#retention.reap(at)) this.#handleRemoval(entry)
    })
  }

  /** The number of alive and suspect members, including this node. */
  get liveCount(): number {
    return this.#liveCount
  }

  /** The number of alive and suspect members other than this node. */
  get otherCount(): number {
    return this.#context.self.leaving ? this.#liveCount : this.#liveCount - 1
  }

  /** The number of live members that are shoal nodes. */
  get shoalCount(): number {
    return this.#shoalCount
  }

  /** The number of dead members, not counting those that left. */
  get deadCount(): number {
    return this.#deadCount
  }

  /** Increases with every change of a member, so that results derived from the whole table can be cached. */
  get revision(): number {
    return this.#revision
  }

  get lastChangeAt(): number {
    return this.#lastChangeAt
  }

  /** When a member last turned out to be running after it had been suspected or declared dead. */
  get recoveredAt(): number {
    return this.#recoveredAt
  }

  /** Whether this node has received a member list. */
  get hasList(): boolean {
    return this.#listedBySeed !== undefined
  }

  // This node's own verdicts

  handleFailedProbe(entry: MemberEntry, now: number): void {
    if (!this.#context.verifier.tryVerify(entry, 'failed-probe')) this.declareSuspect(entry, now)
  }

  declareSuspect(entry: MemberEntry, now: number): void {
    this.#applySuspect(this.#suspectMessage(entry), now)
  }

  /**
   * If the verdict is unconfirmed, or no member answers this node, the fault may be local. The member is then marked
   * dead only in this node's table, and the other members receive a suspicion.
   */
  declareDead(entry: MemberEntry, now: number, isConfirmed: boolean = true): void {
    if (!isLive(entry)) return
    const suspect = this.#suspectMessage(entry)
    const dead: Dead = { ...suspect, type: 'dead' }
    if (isConfirmed && !this.#context.verifier.isIsolated) this.#applyDead(dead, now)
    else {
      this.#becomeDown(entry, dead, now)
      this.#broadcast(suspect)
    }
  }

  /** Sends the suspicion directly to the suspect, so that it can refute before the timeout. */
  warnSuspect(entry: MemberEntry): void {
    this.#context.outbound.sendBare(entry, this.#suspectMessage(entry))
  }

  /** Removes a member that is dead or has left, without waiting for `reapAfterMs`. */
  forget(name: string, now: number): void {
    const entry = this.#context.members.get(name)
    if (entry !== undefined && this.#retention.tryRemove(entry, now)) this.#handleRemoval(entry)
  }

  // Messages from other members

  /**
   * Must be called before a peer's list is merged. If this node's first list is the reply to its join, the members in
   * that list are not gossiped, because they would go back to the cluster that they came from. Another seed may belong
   * to a separate cluster, so the members that its reply lacks are gossiped then.
   */
  handleList(nodes: readonly PushNodeState[], isJoinReply: boolean, now: number): void {
    const { changes, load, members, self } = this.#context
    if (this.#listedBySeed === undefined) {
      const isNew = ({ name, state }: PushNodeState): boolean =>
        state === WIRE_STATE.alive && members.get(name) === undefined
      this.#listedBySeed = new Set(isJoinReply ? nodes.filter(isNew).map(({ name }) => name) : [])
    } else if (isJoinReply) {
      const listed = new Set([self.name, ...nodes.map(({ name }) => name)])
      for (const entry of members.values()) {
        if (entry.state === 'alive' && !listed.has(entry.name) && !load.isFetchedInBulk(entry, now))
          changes.push({ type: 'broadcast', message: aliveOf(entry), own: false })
      }
    }
  }

  /** `isListed` means that the message was made from the member list of a push/pull. */
  handleAlive(alive: Alive, now: number, isListed: boolean = false): void {
    const { self, members, load, changes } = this.#context
    if (!this.#isValidIncarnation(alive.incarnation)) return
    if (alive.node === self.name) {
      this.local.handleAlive(alive, now)
      return
    }
    const known = members.get(alive.node)
    if (known === undefined ? this.#rejectByTombstone(alive, now) : !this.#isNewer(alive, known, now)) return
    if (!this.#filter.permits(alive, known, now)) return
    const entry = known ?? this.#tryAdd(alive, now)
    if (entry === undefined) return
    const isTagChange = changesTags(entry, alive)
    this.#becomeAlive(entry, alive, now)
    if (this.#listedBySeed?.delete(alive.node) === true) return
    const isFetchedByOthers = (isListed || known === undefined) && load.isFetchedInBulk(entry, now)
    if (!isFetchedByOthers) changes.push({ type: 'broadcast', message: alive, own: false, isTagChange })
  }

  handleSuspect(suspect: Suspect, now: number): void {
    if (this.#isRefutable(suspect.incarnation)) this.#applySuspect(suspect, now)
  }

  handleDead(dead: Dead, now: number): void {
    if (!this.#isRefutable(dead.incarnation)) return
    const { members, verifier } = this.#context
    const entry = members.get(dead.node)
    const isLeave = dead.from === dead.node
    const accuserState = isLeave ? undefined : members.get(dead.from)?.state
    if (accuserState === 'dead' || accuserState === 'suspect') {
      // When a partition heals, each side receives the deaths that the other side declared. Those must not be believed.
      this.handleListedDown({ ...dead, type: 'suspect' }, now)
    } else if (!isLeave && entry !== undefined && verifier.doubtsDeath(entry, now)) {
      this.#applySuspect({ ...dead, type: 'suspect' }, now)
      if (entry.state === 'suspect') verifier.tryVerify(entry, 'dead-message')
    } else this.#applyDead(dead, now)
  }

  /**
   * Handles a member that a peer lists as suspect or dead, as happens for half of the cluster when a partition heals.
   * If possible, the member is verified first, so that it can refute before the suspicion spreads. A higher incarnation
   * than the known one is always applied, because this node has missed an `alive` message, which the member must then
   * repeat.
   */
  handleListedDown(suspect: Suspect, now: number): void {
    const { members, self, verifier } = this.#context
    const entry = members.get(suspect.node)
    const isCurrent = entry?.state === 'alive' && entry.name !== self.name && suspect.incarnation === entry.incarnation
    if (!isCurrent || !verifier.tryVerify(entry, 'listed-down')) this.handleSuspect(suspect, now)
  }

  /** Records the death of a member that is not in the table, so that an older `alive` message cannot add it. */
  addTombstone(name: string, incarnation: number, now: number): void {
    // A tombstone at the maximum incarnation would block the name for good.
    if (incarnation < INCARNATION_MAX) this.#retention.addTombstone(name, incarnation, now)
  }

  /**
   * Replies to an outdated `suspect` or `dead` message with the newer `alive`. The sender has missed the refutation,
   * and would otherwise treat a healthy member as dead until its next push/pull. Call this after the message was
   * applied.
   */
  correctSender(message: Suspect | Dead, from: HostPort, now: number): void {
    const { members } = this.#context
    const entry = members.get(message.node)
    if (entry?.state !== 'alive' || entry.incarnation <= message.incarnation) return
    const accuser = members.get(message.from)
    const sender = accuser !== undefined && isSameEndpoint(accuser, from) ? accuser : undefined
    this.#sendCorrection(from, aliveOf(entry), now, sender)
  }

  #applySuspect(suspect: Suspect, now: number): void {
    const { self, members, verifier } = this.#context
    const { node, incarnation, from } = suspect
    const entry = members.get(node)
    if (node === self.name) this.local.handleAccusation(incarnation, now)
    // An unknown suspect may still be alive at this incarnation, so the tombstone covers only the earlier ones.
    else if (entry === undefined) this.#retention.addTombstone(node, incarnation - 1, now)
    else if (!supersedes({ state: 'suspect', incarnation }, entry)) raiseIncarnation(entry, incarnation)
    else if (entry.state === 'suspect') {
      raiseIncarnation(entry, incarnation)
      if (this.suspicions.confirm(node, from, now)) this.#broadcast(suspect)
    } else {
      this.#becomeSuspect(entry, suspect, now)
      this.#broadcast(suspect)
      if (from !== self.name) verifier.tryVerify(entry, 'suspect-message')
    }
  }

  #applyDead(dead: Dead, now: number): void {
    const { self, members } = this.#context
    const { node, incarnation } = dead
    const entry = members.get(node)
    if (node === self.name) this.local.handleAccusation(incarnation, now)
    else if (entry === undefined) this.#retention.addTombstone(node, incarnation, now)
    else if (!supersedes({ state: downStateOf(dead), incarnation }, entry)) raiseIncarnation(entry, incarnation)
    else {
      this.#becomeDown(entry, dead, now)
      this.#broadcast(dead)
    }
  }

  /**
   * Whether the message overrides the known entry. Reports a name conflict if the message may not change the address.
   */
  #isNewer(alive: Alive, entry: MemberEntry, now: number): boolean {
    const hasMoved = !isSameAddress(alive, entry)
    if (hasMoved && !mayMove(entry, this.#context.config.deadNodeReclaimMs, now)) {
      // A message with a lower incarnation only describes a previous address.
      if (alive.incarnation < entry.incarnation) return false
      this.#reportConflict(entry, alive)
      // Two shoal nodes can resolve the conflict themselves, once the known member learns about the other one.
      if (isLive(entry) && isShoalNode(entry) && bootIdOf(alive.meta) !== undefined)
        this.#sendCorrection(entry, alive, now)
      return false
    }
    // A memberlist node restarts at incarnation 1, whereas a shoal node always exceeds its previous incarnation.
    const mayBeLower = hasMoved && bootIdOf(alive.meta) === undefined
    return mayBeLower || supersedes({ state: 'alive', incarnation: alive.incarnation }, entry)
  }

  /** Returns true if a tombstone overrides the message. The node is then told which incarnation it must exceed. */
  #rejectByTombstone(alive: Alive, now: number): boolean {
    const incarnation = this.#retention.tombstoneFor(alive)
    if (incarnation === undefined) return false
    this.#sendCorrection(endpointOf(alive), this.#suspectMessage({ name: alive.node, incarnation }), now)
    return true
  }

  #isValidIncarnation(incarnation: number): boolean {
    if (incarnation > INCARNATION_MAX) this.#context.count('bad-incarnation')
    return incarnation <= INCARNATION_MAX
  }

  /** A member could not refute an accusation at the maximum incarnation. */
  #isRefutable(incarnation: number): boolean {
    return this.#isValidIncarnation(incarnation + 1)
  }

  // Transitions

  #tryAdd(alive: Alive, now: number): MemberEntry | undefined {
    const added = this.#retention.tryAdd(alive, now)
    if (added === undefined) this.#context.count('members-full')
    else if (added.evicted !== undefined) this.#handleRemoval(added.evicted)
    return added?.entry
  }

  #handleRemoval(entry: MemberEntry): void {
    this.#exitState(entry)
    this.#context.outbound.event('reap', entry)
  }

  #becomeAlive(entry: MemberEntry, alive: Alive, now: number): void {
    const { outbound, changes, load, wallOffsetMs } = this.#context
    const wasLive = isLive(entry)
    const wasSuspect = entry.state === 'suspect'
    const isUpdated = !equalBytes(entry.meta, alive.meta) || !isSameAddress(entry, alive)
    const isSameBoot = bootIdOf(entry.meta) === bootIdOf(alive.meta)
    if (isKnown(entry) && entry.state !== 'alive' && isSameBoot) this.#recoveredAt = now
    if (!wasLive || !isSameBoot) {
      entry.joinedAt = now
      entry.bootAt = bootTimeOf(alive.incarnation, wallOffsetMs, now)
      load.handleArrival(entry, now)
    }
    this.#exitState(entry)
    if (isUpdated || !equalBytes(entry.vsn, alive.vsn)) adoptIdentity(entry, alive)
    this.#enterState(entry, 'alive', alive.incarnation, now)
    if (!wasLive) {
      changes.push({ type: 'joined', member: entry })
      outbound.event('join', entry)
      return
    }
    if (wasSuspect) outbound.event('alive', entry)
    if (isUpdated) outbound.event('update', entry)
  }

  #becomeSuspect(entry: MemberEntry, { incarnation, from }: Suspect, now: number): void {
    const { config, outbound } = this.#context
    this.#exitState(entry)
    this.#enterState(entry, 'suspect', incarnation, now)
    this.suspicions.start(entry, new Suspicion(from, suspicionLimits(config, this.#liveCount), now))
    outbound.event('suspect', entry)
  }

  #becomeDown(entry: MemberEntry, dead: Dead, now: number): void {
    const { changes, outbound } = this.#context
    this.#exitState(entry)
    this.#enterState(entry, downStateOf(dead), dead.incarnation, now)
    changes.push({ type: 'departed', member: entry })
    outbound.event(entry.state === 'left' ? 'leave' : 'dead', entry)
  }

  #exitState(entry: MemberEntry): void {
    this.#revision++
    this.suspicions.delete(entry.name)
    // A new entry has a negative incarnation and has not been counted yet.
    if (isKnown(entry)) this.#adjustCounts(entry, -1)
  }

  #enterState(entry: MemberEntry, state: MemberState, incarnation: number, now: number): void {
    if (entry.state !== state) entry.stateChangedAt = now
    this.#lastChangeAt = now
    entry.state = state
    entry.incarnation = incarnation
    if (state !== 'suspect') entry.busy = false
    entry.snapshot = undefined
    this.#adjustCounts(entry, 1)
  }

  #adjustCounts(entry: MemberEntry, delta: 1 | -1): void {
    if (entry.state === 'dead') this.#deadCount += delta
    if (!isLive(entry)) return
    this.#liveCount += delta
    if (isShoalNode(entry)) this.#shoalCount += delta
  }

  // Output

  #broadcast(message: Suspect | Dead): void {
    // A death that this node detected has priority, because no other member may know about it.
    const own = message.type === 'dead' && message.from === this.#context.self.name
    this.#context.changes.push({ type: 'broadcast', message, own })
  }

  #suspectMessage({ name: node, incarnation }: Pick<MemberEntry, 'name' | 'incarnation'>): Suspect {
    return { type: 'suspect', node, incarnation, from: this.#context.self.name }
  }

  /** Emits one `conflict` event for each incarnation with which another address claims the member's name. */
  #reportConflict(entry: MemberEntry, claim: Alive): void {
    this.#context.count('address-conflict')
    if (claim.incarnation <= entry.claimedIncarnation) return
    entry.claimedIncarnation = claim.incarnation
    this.#context.outbound.event('conflict', entry)
  }

  /** Sends one node a message that it has missed. `member` is the member at that address, if one is known. */
  #sendCorrection(to: HostPort, message: Alive | Suspect, now: number, member?: MemberEntry): void {
    const bytes = encodeMessage(message)
    if (this.#corrections.tryTake(now) && this.#mayReply(to, bytes.length, member))
      this.#context.outbound.sendIfFits(to, bytes)
  }

  /**
   * An `alive` message is larger than the accusation that it answers, so an unvalidated address would never get one. In
   * a large cluster most members stay unvalidated for a long time. A known member may therefore use its gossip budget
   * instead.
   */
  #mayReply(to: HostPort, bytes: number, member: MemberEntry | undefined): boolean {
    const { amplification, members } = this.#context
    if (members.findValidated(to) !== undefined) return amplification.tryReply()
    if (member === undefined || unvalidatedBudget(member) < bytes) return amplification.tryReplyUnvalidated(bytes)
    member.unvalidatedBytes += bytes
    return amplification.tryReply()
  }
}

/** A `dead` message that a member sends about itself is a leave. */
function downStateOf({ node, from }: Dead): 'dead' | 'left' {
  return from === node ? 'left' : 'dead'
}

/** Later `alive` messages must exceed this incarnation, even if the accusation did not change the member's state. */
function raiseIncarnation(entry: MemberEntry, incarnation: number): void {
  if (incarnation <= entry.incarnation) return
  entry.incarnation = incarnation
  entry.snapshot = undefined
}
