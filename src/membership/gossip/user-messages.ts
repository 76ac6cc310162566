/**
 * Handles incoming user messages and foreign user state. A message in shoal's format goes to the payload handler (the
 * service registry), and is relayed if it was new. In a Serf cluster, other messages go to `SerfGuest`. Everything else
 * is counted and dropped.
 */
import { isShoalPayload, type PayloadHandler } from '../../base/gossip-payload.ts'
import { isLive, isShoalNode, type MemberEntry } from '../core/member.ts'
import { SerfGuest } from '../serf/serf-guest.ts'
import type { RelayedAnswer } from '../serf/serf-messages.ts'
import type { SwimContext } from '../state/context.ts'
import { encodeMessage } from '../wire/encode.ts'
import type { Gossip } from './gossip.ts'

interface UserMessagesParts {
  readonly payload: PayloadHandler | undefined
  readonly gossip: Gossip
  readonly sync: { syncWith(member: string): void }
  /** The members that are not shoal nodes are Serf agents. */
  readonly isGuest: boolean
  /** Broadcasts the memberlist leave of this node. */
  readonly leave: (now: number) => void
}

/**
 * The queue key of this node's own Serf intent. It cannot collide with the keys of relayed messages, which contain a
 * space.
 */
const OWN_INTENT = 'own'

export class UserMessages {
  /** Undefined unless the cluster has Serf agents. */
  readonly guest: SerfGuest | undefined
  readonly #context: SwimContext
  readonly #parts: UserMessagesParts

  constructor(context: SwimContext, parts: UserMessagesParts) {
    this.#context = context
    this.#parts = parts
    const guest = parts.isGuest ? this.#createGuest() : undefined
    this.guest = guest
    if (guest === undefined) return
    context.timers.poll('serf', {
      nextDeadline: () => guest.nextDeadline(),
      handleTimeout: (now) => guest.takeLeave(now) && parts.leave(now),
    })
  }

  handleMessage(bytes: Uint8Array, now: number): void {
    const { payload, gossip } = this.#parts
    const { load } = this.#context
    if (payload === undefined || !isShoalPayload(bytes)) {
      const drop = this.guest === undefined ? 'foreign-user-message' : this.guest.handleMessage(bytes, now)
      if (drop !== undefined) this.#context.count(drop)
      return
    }
    const verdict = payload.handleMessage(bytes)
    if (!verdict.fresh) return
    if (load.mode(now) === 'bulk') load.requestSync(now)
    else gossip.addUserMessage({ key: verdict.key, bytes, own: false, canDelay: true }, now)
  }

  /** Handles user state from a push/pull that is not in shoal's format. */
  handleForeignState(state: Uint8Array, now: number): void {
    const drop = this.guest?.handleState(state, now)
    if (drop !== undefined) this.#context.count(drop)
  }

  handleJoin(entry: MemberEntry, now: number): void {
    if (this.#isAgent(entry)) this.guest?.handleAgent(entry.name, now)
  }

  /**
   * Leaves the cluster. If there are Serf agents, they first receive a leave intent, and a timer completes the leave.
   */
  leave(timeoutMs: number, now: number): void {
    this.guest?.leave(this.#agentCount() > 0 ? timeoutMs : 0, now)
    if (this.guest === undefined || this.guest.takeLeave(now)) this.#parts.leave(now)
  }

  #createGuest(): SerfGuest {
    const { self, config } = this.#context
    const { gossip, sync } = this.#parts
    return new SerfGuest({
      name: self.name,
      announce: (bytes, now) => gossip.addAgentMessage({ key: OWN_INTENT, bytes, own: true }, now),
      relay: (bytes, key, now) => {
        if (this.#agentCount() > 0) gossip.addAgentMessage({ key, bytes, own: false }, now)
      },
      forwardResponse: (relayed) => this.#relayAnswer(relayed),
      requestState: (member) => sync.syncWith(member),
      leadMs: 2 * config.gossipIntervalMs,
    })
  }

  /**
   * Relays the answer to a Serf query. The target must be a validated agent, because anyone could have sent the
   * request.
   */
  #relayAnswer({ to, answer }: RelayedAnswer): void {
    const { members, amplification, outbound, count } = this.#context
    const requester = members.findValidated(to)
    const message = encodeMessage({ type: 'user', payload: answer })
    if (requester === undefined || !this.#isAgent(requester)) count('foreign-user-message')
    else if (!amplification.tryReflect(message.length)) count('answers-full')
    else outbound.sendIfFits(to, message)
  }

  #agentCount(): number {
    return this.#context.members.count((entry) => this.#isAgent(entry))
  }

  #isAgent(entry: MemberEntry): boolean {
    return isLive(entry) && !isShoalNode(entry) && entry.name !== this.#context.self.name
  }
}
