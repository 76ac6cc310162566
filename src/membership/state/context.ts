/** The data and services that all components of the membership core share. */
import type { Random } from '../../base/random.ts'
import { AckHandlers } from '../core/ack-handlers.ts'
import { AmplificationLimit } from '../core/amplification-limit.ts'
import type { SwimConfig } from '../core/config.ts'
import type { MemberEntry, Self } from '../core/member.ts'
import { Outbound, type OutboundParts } from '../core/outbound.ts'
import type { DropReason, SwimOptions } from '../core/swim-contract.ts'
import { Timers } from '../core/timers.ts'
import type { Alive, Dead, Suspect } from '../wire/messages.ts'
import { Awareness } from './awareness.ts'
import { type Evidence, type FailureVerifier, type Load, NO_LOAD_CONTROL, NO_VERIFIER } from './extensions.ts'
import { MemberTable } from './member-table.ts'

/**
 * An internal event. A component queues it in `changes`, and `swim.ts` dispatches it before the current input ends. The
 * queue keeps components from calling each other in the middle of a state transition.
 */
export type Change =
  /** A message to gossip. `own` means that the update originates at this node, which gives it priority. */
  | {
      readonly type: 'broadcast'
      readonly message: Alive | Suspect | Dead
      readonly own: boolean
      readonly isTagChange?: boolean
    }
  | { readonly type: 'joined'; readonly member: MemberEntry }
  /** The member has left, has died, or refuses connections. */
  | { readonly type: 'departed'; readonly member: MemberEntry }
  /**
   * An `alive` message has our name and another address. It describes another node, or a previous process of this node.
   */
  | { readonly type: 'name-claimed'; readonly claim: Alive }
  /** A push/pull carried user state that is not in shoal's format. */
  | { readonly type: 'foreign-state'; readonly state: Uint8Array }
  | { readonly type: 'verify'; readonly member: MemberEntry; readonly evidence: Evidence }

export interface SwimContext {
  readonly config: SwimConfig
  readonly self: Self
  readonly members: MemberTable
  readonly awareness: Awareness
  readonly timers: Timers
  readonly acks: AckHandlers
  readonly outbound: Outbound
  readonly amplification: AmplificationLimit
  readonly random: Random
  readonly changes: Change[]
  readonly wallOffsetMs: number
  /** Counts a dropped packet or message. */
  readonly count: (reason: DropReason) => void
  /** The two extensions start as memberlist's behaviour. `swim-parts.ts` replaces them before the first input. */
  verifier: FailureVerifier
  load: Load
}

export function createContext(
  { config, name, identity, incarnation, random, wallOffsetMs }: SwimOptions,
  { piggyback, count }: Pick<OutboundParts, 'piggyback'> & Pick<SwimContext, 'count'>,
): SwimContext {
  const self = { name, identity, incarnation, leaving: false }
  return {
    config,
    self,
    members: new MemberTable(random, config.memberMax),
    awareness: new Awareness(config.awarenessMax),
    timers: new Timers(),
    acks: new AckHandlers(),
    outbound: new Outbound({ config, self, wallOffsetMs, piggyback }),
    amplification: new AmplificationLimit(),
    random,
    changes: [],
    wallOffsetMs,
    count,
    verifier: NO_VERIFIER,
    load: NO_LOAD_CONTROL,
  }
}
