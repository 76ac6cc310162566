/**
 * The two interfaces through which shoal extends SWIM. The folders `state`, `probe`, `gossip` and `sync` know the
 * extensions only through this file. Each interface has a default that behaves like memberlist.
 */
import type { MemberEntry } from '../core/member.ts'
import type { PushNodeState, PushPull } from '../wire/messages.ts'

/** A reason to believe that a member has failed. */
export type Evidence =
  | 'failed-probe' // this node's probe got no ack
  | 'suspect-message' // another member suspects the member
  | 'dead-message' // another member has declared the member dead
  | 'listed-down' // the member list of a push/pull has the member as suspect or dead
  | 'suspicion-timeout' // this node's suspicion has timed out

/** Checks a member before it is suspected or declared dead. Implemented in `verify/verifier.ts`. */
export interface FailureVerifier {
  /** Returns true if the verifier takes over the decision. Otherwise the caller applies the plain SWIM rule. */
  tryVerify(entry: MemberEntry, evidence: Evidence): boolean
  /** Whether a `dead` message about this member counts only as a suspicion, until this node has verified it. */
  doubtsDeath(entry: MemberEntry, now: number): boolean
  /** True while no member answers this node, so that its own verdicts are unreliable. */
  readonly isIsolated: boolean
  handleProbe(target: MemberEntry, phase: 'started' | 'failed'): void
}

export const NO_VERIFIER: FailureVerifier = {
  tryVerify: () => false,
  doubtsDeath: () => false,
  isIsolated: false,
  handleProbe: () => {},
}

/**
 * `mass-start`: many members are starting or returning at once, so optional traffic is left out. `bulk`: in addition,
 * all nodes fetch the state by push/pull, so updates about starting members are not relayed.
 */
export type LoadMode = 'normal' | 'mass-start' | 'bulk'

/** How much a node sends under its current load. Deaths and leaves are always sent at full pace. */
export interface Pace {
  /** Whether an update is pushed at once, instead of waiting for the gossip interval. */
  readonly isEager: boolean
  /** The gossip interval is multiplied by this factor. */
  readonly intervalFactor: number
  /** Reduced transmit limits for broadcasts that originate at this node and for relayed broadcasts. */
  readonly transmitLimits: { readonly own: number; readonly relayed: number } | undefined
  /** How many probe intervals in a row may be skipped in a large cluster. */
  readonly skippedProbes: number
}

/** Reduces the traffic of a node under load. Implemented in `load/load.ts`. */
export interface Load {
  mode(now: number): LoadMode
  /** The pace as of the last call of `handleTimer`. */
  readonly pace: Pace
  /** Whether the cluster has enough members that other nodes make up for what this node leaves out. */
  isLargeCluster(now: number): boolean
  /** Whether the start of this member is left to push/pull instead of being relayed. */
  isFetchedInBulk(entry: MemberEntry, now: number): boolean
  /** Whether one broadcast may be sent at full pace despite the load. */
  tryExempt(now: number): boolean
  /** Returns the members to which a push/pull request is redirected. The request is answered if there are none. */
  redirect(request: PushPull, now: number): readonly MemberEntry[]
  /** Measures how late a timer is that was due at `dueAt`, recomputes `pace`, and starts any missing fetches. */
  handleTimer(dueAt: number | undefined, now: number): void
  /** A member has joined, restarted or returned. The entry still has its previous incarnation. */
  handleArrival(entry: MemberEntry, now: number): void
  /** A member list has arrived `tookMs` after it was requested. */
  handleList(nodes: readonly PushNodeState[], tookMs: number, now: number): void
  /** An update was not gossiped in full, so a push/pull should follow soon. */
  requestSync(now: number): void
}

export const NO_LOAD_CONTROL: Load = {
  mode: () => 'normal',
  pace: { isEager: true, intervalFactor: 1, transmitLimits: undefined, skippedProbes: 0 },
  isLargeCluster: () => false,
  isFetchedInBulk: () => false,
  tryExempt: () => false,
  redirect: () => [],
  handleTimer: () => {},
  handleArrival: () => {},
  handleList: () => {},
  requestSync: () => {},
}
