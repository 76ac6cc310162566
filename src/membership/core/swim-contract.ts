/** The options, inputs and statistics of the membership core, which the driver, the tests and the simulator use. */

import type { PayloadHandler } from '../../base/gossip-payload.ts'
import type { Random } from '../../base/random.ts'
import type { StreamMessage, WireDrop } from '../wire/messages.ts'
import type { SwimConfig } from './config.ts'
import type { Identity } from './member.ts'

export interface SwimOptions {
  readonly config: SwimConfig
  readonly name: string
  readonly identity: Identity
  /** Boot time in seconds since 1970. */
  readonly incarnation: number
  readonly random: Random
  readonly payload: PayloadHandler | undefined
  /** Members that are not shoal nodes are Serf's agents, which expect intents of our join and leave. Default false. */
  readonly amongSerf?: boolean
  /** Which admission hooks the user has set. Their decisions arrive through `handleVerdict`. Default none. */
  readonly asks?: { readonly members: boolean; readonly merges: boolean }
  /** Whether members may have this address. Default all addresses. */
  readonly isAllowed?: ((host: string) => boolean) | undefined
  /** Wall clock minus monotonic clock, in ms. It converts the times that users see, and the boot times of members. */
  readonly wallOffsetMs: number
}

export type DropReason =
  | WireDrop
  | 'wrong-name' // a ping for another node
  | 'foreign-user-message'
  | 'unexpected-stream'
  | 'bad-incarnation'
  | 'members-full'
  | 'address-conflict'
  | 'relays-full' // too many requests to ping other members
  | 'answers-full' // a reply would have exceeded the limits of `amplification-limit.ts`
  | 'not-allowed' // an address outside the allow list
  | 'refused' // the hook admitMember refused it
  | 'verdicts-full' // too many members are waiting for a hook

/**
 * The outcome of a TCP connection that brought no reply. `refused`: the peer's OS refused the connection. `accepted`:
 * the OS accepted it, but the process did not reply. `closed`: the connection ended with no valid reply. `silent`: the
 * connection attempt timed out. `untried`: the local OS had no free file descriptor or port, which says nothing about
 * the peer.
 */
export type ConnectOutcome = 'refused' | 'accepted' | 'closed' | 'silent' | 'untried'

/**
 * Why an exchange failed, for code that must not read the error message. `no-reply`: the peer accepted the connection
 * and did not reply in time. `closed-early`: the peer closed the connection right away, as a node of another cluster
 * does. A `WireDrop`: the reply was dropped for that reason. A system error has its code, such as `ECONNREFUSED`.
 */
export type ExchangeFailureReason = 'connect-timeout' | 'no-reply' | 'closed-early' | WireDrop | Uppercase<string>

/** The hint in the error of a connection that was accepted but got no reply. */
export const NO_ANSWER =
  'the peer is stalled, or the network drops large packets (check the MTU along the path), or this is not a gossip port'

/** How long a seed that has accepted the connection may take to answer a join. Seeds are slow during a mass start. */
export const JOIN_TIMEOUT_MS = 60_000

/** The error message for an exchange that timed out. A late reply to a join is still processed. */
export function lateError(ms: number): string {
  return `no reply within ${Math.round(ms)} ms: ${NO_ANSWER}`
}

export type ExchangeResult =
  | { readonly ok: true; readonly message: StreamMessage | undefined }
  | {
      readonly ok: false
      readonly error: string
      readonly door: ConnectOutcome
      readonly reason?: ExchangeFailureReason
      /** A node runs at the address and has rejected this node because of its `cluster` or `keys`. */
      readonly refused?: boolean
    }

export interface SwimStats {
  readonly healthScore: number
  /** Members in the table, whatever their state. */
  readonly members: number
  readonly live: number
  readonly suspicions: number
  readonly queued: { readonly rumours: number; readonly userMessages: number; readonly dropped: number }
  readonly drops: Readonly<Partial<Record<DropReason, number>>>
}
