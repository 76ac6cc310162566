/**
 * Resolves a conflict in which another address claims this node's name.
 *
 * The problem: a node that restarts at a new address, as containers do, finds its name taken by its own previous
 * process. memberlist rejects the new address until the old entry has been dead for a while, and never resolves a real
 * duplicate.
 *
 * The rule: the other address is pinged (`challenge.ts`). If nothing answers, the entry belongs to a previous process,
 * and this node retires it so that its own is accepted at once. If two nodes are running, the one that booted first
 * keeps the name, except that a node that no member has accepted yet always yields. The rule applies only to nodes with
 * boot ids.
 *
 * `test/sim/membership/name-conflicts.test.ts` covers restarts and duplicates.
 */
import { formatHostPort, type HostPort } from '../../base/address.ts'
import { endpointOf, isSameAddress } from '../core/member.ts'
import type { SwimContext } from '../state/context.ts'
import type { LocalNode } from '../state/local-node.ts'
import type { PushPuller } from '../sync/push-pull.ts'
import { type Alive, type Ping, type PushNodeState, WIRE_STATE } from '../wire/messages.ts'
import { bootIdOf } from '../wire/tags.ts'
import { Challenge } from './challenge.ts'

interface NameConflictParts {
  readonly local: LocalNode
  readonly sync: PushPuller
}

/**
 * Whether another node may have this node's name: `open` while that is being checked, and `recent` for a while
 * afterwards.
 */
export type NameConflictState = 'none' | 'open' | 'recent'

type Claim = Pick<Alive, 'addr' | 'port' | 'meta' | 'incarnation'>

interface Rival {
  claim: Claim
  /** A third member lists the rival, and therefore rejects this node's `alive` messages. */
  isListed: boolean
  /** The rival is the only node that this node has met so far. */
  isOnlyPeer: boolean
}

type Phase =
  | { readonly type: 'idle' }
  | { readonly type: 'challenging'; readonly rival: Rival; readonly challenge: Challenge }
  /**
   * The rival answered and booted first. It is challenged again before this node yields, because it may yield itself.
   */
  | { readonly type: 'waiting'; readonly rival: Rival; readonly until: number }
  /** The rival answered. This node waits for its joins to finish, which show whether any member accepts it. */
  | { readonly type: 'joining'; readonly rival: Rival; readonly until: number }
  | { readonly type: 'lost' }

/**
 * A founder has never tried to join another node. A newcomer has tried to join and is not accepted yet. A member is
 * listed by another member, or its name was unknown to the node that it joined.
 */
type Standing = 'founder' | 'newcomer' | 'member'

/** This is longer than a newcomer needs to find out that it must yield. */
const CONFIRM_MS = 5_000
const JOINING_CHECK_MS = 100
/** After a conflict is resolved, further claims are ignored for this long. */
const COOLDOWN_MS = 10_000
/**
 * If a retired claim is still listed somewhere, it is retired again after this time, with exponential backoff. Members
 * that are not shoal nodes may keep the old entry for days.
 */
const REPEAT_MS = 1_000

interface Retired {
  readonly claim: Claim
  readonly repeatAt: number
  /** The backoff that applies after the next repetition. */
  readonly backoffMs: number
}

export class NameConflict {
  readonly #context: SwimContext
  readonly #parts: NameConflictParts
  #phase: Phase = { type: 'idle' }
  #standing: Standing = 'founder'
  #cooldownUntil = Number.NEGATIVE_INFINITY
  #retired: Retired | undefined

  constructor(context: SwimContext, parts: NameConflictParts) {
    this.#context = context
    this.#parts = parts
    context.timers.poll('nameConflict', this)
  }

  stateAt(now: number): NameConflictState {
    if (this.#phase.type !== 'idle' && this.#phase.type !== 'lost') return 'open'
    return this.#phase.type === 'lost' || now < this.#cooldownUntil ? 'recent' : 'none'
  }

  /** Returns to the initial state, because this node leaves or rejoins. */
  reset(): void {
    if (this.#phase.type === 'challenging') this.#phase.challenge.cancel()
    this.#phase = { type: 'idle' }
    this.#standing = 'founder'
    this.#cooldownUntil = Number.NEGATIVE_INFINITY
  }

  /** This node starts a join. */
  handleJoin(): void {
    if (this.#standing === 'founder') this.#standing = 'newcomer'
  }

  /** Changes this node's address, and retires the entry with the previous address. */
  moveTo(addr: Uint8Array, now: number): void {
    const { local } = this.#parts
    const claim = { ...local.toAlive(), incarnation: this.#context.self.incarnation + 1 }
    local.setAddress(addr)
    this.#retire(claim, REPEAT_MS, now)
  }

  /** Sends the messages of the last `moveTo` directly to members that gossip cannot reach. */
  announceMove(targets: readonly HostPort[]): void {
    const { self, outbound } = this.#context
    if (this.#retired === undefined || self.leaving) return
    const { incarnation } = this.#retired.claim
    for (const to of targets) {
      outbound.sendBare(to, { type: 'dead', node: self.name, incarnation, from: self.name })
      outbound.sendBare(to, this.#parts.local.toAlive())
    }
  }

  /** Looks for this node's name in the member list of a push/pull. */
  handleList(nodes: readonly PushNodeState[], isJoinReply: boolean, now: number): void {
    const { self, config } = this.#context
    const own = nodes.find(({ name }) => name === self.name)
    if (own === undefined) {
      if (isJoinReply) this.#standing = 'member'
    } else if (isSameAddress(own, self.identity)) this.#standing = 'member'
    else if (own.state !== WIRE_STATE.left && (own.state !== WIRE_STATE.dead || config.deadNodeReclaimMs > 0)) {
      const isOnlyPeer = nodes.every(({ name }) => name === self.name)
      this.#handleRival(own, { isListed: !isOnlyPeer, isOnlyPeer }, now)
    }
  }

  /** Handles an `alive` message that has this node's name and another address. */
  handleClaim(alive: Alive, now: number): void {
    this.#handleRival(alive, { isListed: false, isOnlyPeer: false }, now)
  }

  /** Returns true if the ping is this node's own challenge, which must not be answered. */
  handlePing(ping: Ping, now: number): boolean {
    return this.#phase.type === 'challenging' && this.#phase.challenge.handlePing(ping, now)
  }

  nextDeadline(): number | undefined {
    const phase = this.#phase
    return phase.type === 'waiting' || phase.type === 'joining' ? phase.until : undefined
  }

  handleTimeout(now: number): void {
    const phase = this.#phase
    if (phase.type === 'idle') return
    if (this.#context.self.leaving) this.reset()
    else if (phase.type === 'waiting' && phase.until <= now) this.#challenge(phase.rival, true, now)
    else if (phase.type === 'joining' && phase.until <= now) this.#resolve(phase.rival, false, now)
  }

  #handleRival(claim: Claim, source: Omit<Rival, 'claim'>, now: number): void {
    if (this.#ownBootId() === undefined || this.#context.self.leaving) return
    const phase = this.#phase
    if (phase.type === 'idle') {
      if (this.#isRetired(claim)) this.#retireAgain(source.isListed, now)
      else if (now >= this.#cooldownUntil) this.#challenge({ claim, ...source }, false, now)
      return
    }
    if (phase.type === 'lost' || !isSameAddress(phase.rival.claim, claim)) return
    phase.rival.isListed ||= source.isListed
    if (claim.incarnation >= phase.rival.claim.incarnation) phase.rival.claim = claim
  }

  #challenge(rival: Rival, isRepeat: boolean, now: number): void {
    const challenge = new Challenge(this.#context, rival.claim, now, (result, at) => {
      if (this.#context.self.leaving) this.reset()
      else if (result === 'answered') this.#resolve(rival, isRepeat, at)
      else this.#takeOver(rival, at)
    })
    this.#phase = { type: 'challenging', rival, challenge }
  }

  /**
   * Nothing answers at the other address. This node takes over the name, unless it is an accepted member that booted
   * before the rival. In that case the failure detector removes the rival.
   */
  #takeOver(rival: Rival, now: number): void {
    this.#settle('freed', rival, now)
    this.#cooldownUntil = Number.NEGATIVE_INFINITY
    if (!rival.isListed || (this.#isAccepted && !this.#bootedAfter(rival))) return
    this.#retire(rival.claim, REPEAT_MS, now)
  }

  #resolve(rival: Rival, isRepeat: boolean, now: number): void {
    if (!this.#isAccepted && !rival.isOnlyPeer) {
      if (this.#parts.sync.isJoining) this.#phase = { type: 'joining', rival, until: now + JOINING_CHECK_MS }
      else this.#lose(rival, now)
    } else if (bootIdOf(rival.claim.meta) === undefined || !this.#bootedAfter(rival)) this.#keep(rival, now)
    else if (isRepeat || !this.#isAccepted) this.#lose(rival, now)
    else {
      this.#phase = { type: 'waiting', rival, until: now + CONFIRM_MS }
      this.#parts.sync.introduce(endpointOf(rival.claim))
    }
  }

  #keep(rival: Rival, now: number): void {
    this.#settle('kept', rival, now)
    // This node's incarnation must exceed the rival's, or the rival's leave would apply to this node.
    if (bootIdOf(rival.claim.meta) !== undefined) this.#parts.local.skipIncarnation(rival.claim.incarnation, now)
  }

  #lose(rival: Rival, now: number): void {
    this.#settle('lost', rival, now)
    this.#phase = { type: 'lost' }
  }

  #settle(outcome: 'kept' | 'freed' | 'lost', { claim }: Rival, now: number): void {
    this.#phase = { type: 'idle' }
    this.#cooldownUntil = now + COOLDOWN_MS
    const address = formatHostPort(endpointOf(claim))
    this.#context.outbound.notice({ kind: 'name-settled', outcome, address, accepted: this.#isAccepted })
  }

  #retire(claim: Claim, backoffMs: number, now: number): void {
    this.#retired = { claim, repeatAt: now + backoffMs, backoffMs: 2 * backoffMs }
    this.#parts.local.retireClaim(claim.incarnation, now)
  }

  #retireAgain(isListed: boolean, now: number): void {
    const retired = this.#retired
    if (isListed && retired !== undefined && now >= retired.repeatAt)
      this.#retire(retired.claim, retired.backoffMs, now)
  }

  #isRetired(claim: Claim): boolean {
    const retired = this.#retired?.claim
    return retired !== undefined && isSameAddress(retired, claim) && claim.incarnation <= retired.incarnation
  }

  #bootedAfter(rival: Rival): boolean {
    const own = this.#ownBootId() ?? ''
    const other = bootIdOf(rival.claim.meta)
    if (own !== other) return own > (other ?? '')
    return formatHostPort(endpointOf(this.#context.self.identity)) > formatHostPort(endpointOf(rival.claim))
  }

  get #isAccepted(): boolean {
    return this.#standing !== 'newcomer'
  }

  #ownBootId(): string | undefined {
    return bootIdOf(this.#context.self.identity.meta)
  }
}
