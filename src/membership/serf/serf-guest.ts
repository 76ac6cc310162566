/**
 * Implements what Serf agents expect of a member beyond memberlist. Agents distinguish a leave from a failure by a
 * leave intent that arrives first, and they order intents with a Lamport clock. This class follows that clock,
 * announces our joins and leaves, refutes false leave intents about us, and relays the agents' broadcasts and query
 * responses.
 */

import type { WireDrop } from '../wire/messages.ts'
import {
  encodeSerfIntent,
  LAMPORT_TIME_MAX,
  type RelayedAnswer,
  type SerfIntent,
  tryDecodeRelayedAnswer,
  tryDecodeSerfIntent,
  tryDecodeSerfState,
} from './serf-messages.ts'
import { SerfRelay } from './serf-relay.ts'

interface SerfGuestOptions {
  readonly name: string
  /** Gossips our intent to the agents, replacing an older one. */
  readonly announce: (intent: Uint8Array, now: number) => void
  /** Gossips an agent's message under this key. */
  readonly relay: (message: Uint8Array, key: string, now: number) => void
  /** Forwards an agent's query response to the agent that sent the query. */
  readonly forwardResponse: (relayed: RelayedAnswer) => void
  /** Starts a push/pull with this member. */
  readonly requestState: (member: string) => void
  /** How long before the leave the leave intent is sent, so that it can spread. */
  readonly leadMs: number
}

/** The minimum interval between requests for the Lamport time, until an agent has answered. */
const STATE_REQUEST_INTERVAL_MS = 1_000

export class SerfGuest {
  readonly #options: SerfGuestOptions
  readonly #relay = new SerfRelay()
  /** The next Lamport time, as far as we know. Serf starts at 1 too. */
  #clock = 1
  /** The Lamport time of our latest intent. Older intents about us are ignored. */
  #statusTime = 0
  #knowsTime = false
  #nextRequestAt = Number.NEGATIVE_INFINITY
  #leaving = false
  /** When the leave intent is repeated, and when the leave itself is sent. */
  #repeatAt: number | undefined
  #leaveAt: number | undefined

  constructor(options: SerfGuestOptions) {
    this.#options = options
  }

  nextDeadline(): number | undefined {
    return this.#repeatAt ?? this.#leaveAt
  }

  /** Handles a user message that is not shoal's own. Returns why it was dropped, if it was. */
  handleMessage(bytes: Uint8Array, now: number): WireDrop | 'foreign-user-message' | undefined {
    const relayed = tryDecodeRelayedAnswer(bytes)
    if (relayed !== undefined) {
      if ('drop' in relayed) return relayed.drop
      this.#options.forwardResponse(relayed)
      return undefined
    }
    const intent = tryDecodeSerfIntent(bytes)
    if (intent !== undefined && 'drop' in intent) return intent.drop
    if (intent !== undefined) this.#witness(intent.time)
    if (intent?.node === this.#options.name) this.#handleOwnIntent(intent, now)
    else return this.#relayOnce(bytes, now)
    return undefined
  }

  /**
   * Handles the user state of a push/pull that is not shoal's own. Returns the reason if it is an agent's state and
   * cannot be read.
   */
  handleState(bytes: Uint8Array, now: number): WireDrop | undefined {
    const state = tryDecodeSerfState(bytes, this.#options.name)
    if (state === undefined) return undefined
    if ('drop' in state) return state.drop
    if (state.time > 0) this.#witness(state.time - 1)
    const isFirst = !this.#knowsTime
    this.#knowsTime = true
    if (isFirst) this.#announceJoin(now)
    else if (state.hasLeft)
      this.#handleOwnIntent({ kind: 'leave', node: this.#options.name, time: state.statusTime + 1 }, now)
    return undefined
  }

  /**
   * Called when an agent joins. Requests its state if we do not know the Lamport time yet, which is the case after
   * joining through nodes that are not agents.
   */
  handleAgent(name: string, now: number): void {
    if (this.#knowsTime || this.#leaving || now < this.#nextRequestAt) return
    this.#nextRequestAt = now + STATE_REQUEST_INTERVAL_MS
    this.#options.requestState(name)
  }

  /**
   * Broadcasts our leave intent. The leave itself is due after the lead time, or after half of `timeoutMs` if that is
   * shorter. If `timeoutMs` is 0, no intent is sent.
   */
  leave(timeoutMs: number, now: number): void {
    if (this.#leaving) return
    this.#leaving = true
    const leadMs = Math.min(this.#options.leadMs, timeoutMs / 2)
    this.#leaveAt = now + leadMs
    if (leadMs === 0) return
    this.#repeatAt = now + leadMs / 2
    this.#announce('leave', now)
  }

  /** Announces that we are back after a leave. */
  rejoin(now: number): void {
    if (!this.#leaving) return
    this.#leaving = false
    this.#repeatAt = undefined
    this.#leaveAt = undefined
    this.#announce('join', now)
  }

  /**
   * Returns true once, when the leave is due. Halfway through the lead time the intent is repeated with a later Lamport
   * time, because an agent that has already learned the first time from a push/pull ignores the first intent as old.
   */
  takeLeave(now: number): boolean {
    if (this.#repeatAt !== undefined && now >= this.#repeatAt) {
      // A blocked process has not sent the intent yet, so the leave is postponed by the same delay.
      if (this.#leaveAt !== undefined) this.#leaveAt += now - this.#repeatAt
      this.#repeatAt = undefined
      this.#announce('leave', now)
    }
    if (this.#leaveAt === undefined || now < this.#leaveAt) return false
    this.#leaveAt = undefined
    return true
  }

  #relayOnce(bytes: Uint8Array, now: number): 'foreign-user-message' | undefined {
    const relayed = this.#relay.classify(bytes)
    if (relayed === 'foreign') return 'foreign-user-message'
    if (relayed !== 'seen') this.#options.relay(bytes, relayed.key, now)
    return undefined
  }

  /** Handles an intent about us: from an earlier run of this node, or from an operator's force-leave. */
  #handleOwnIntent({ kind, time }: SerfIntent, now: number): void {
    if (time <= this.#statusTime) return
    if (kind === 'join') this.#statusTime = time
    else this.#announceJoin(now)
  }

  #announceJoin(now: number): void {
    if (!this.#leaving) this.#announce('join', now)
  }

  #announce(kind: SerfIntent['kind'], now: number): void {
    this.#statusTime = this.#clock
    this.#witness(this.#clock)
    this.#options.announce(encodeSerfIntent({ kind, time: this.#statusTime, node: this.#options.name }), now)
  }

  #witness(time: number): void {
    if (time >= this.#clock) this.#clock = Math.min(LAMPORT_TIME_MAX, time + 1)
  }
}
