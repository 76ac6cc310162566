/**
 * The effects that the membership core returns. The driver collects them with `drain()` after each input and carries
 * them out.
 */
import type { HostPort } from '../../base/address.ts'
import type { Member } from './member.ts'

export type MemberEventType = 'join' | 'suspect' | 'alive' | 'update' | 'leave' | 'dead' | 'reap' | 'conflict'

/** A change in the state of a member, emitted as the `member` event of a node. */
export interface MemberEvent {
  readonly type: MemberEventType
  readonly member: Member
}

/** Problems that a user should be able to see. None of them stops the node. */
export type Notice =
  | { readonly kind: 'version-conflict'; readonly peer: string; readonly reason: string }
  /** The member answers over TCP but not over UDP. Reported once, until UDP is answered again. */
  | { readonly kind: 'udp-blocked'; readonly member: string; readonly address: string; readonly local: string }
  | { readonly kind: 'peer-error'; readonly peer: string; readonly reason: string }
  /** The hook `admitMember` refused this node, or did not answer in time. */
  | { readonly kind: 'member-refused'; readonly member: string; readonly address: string; readonly reason: string }
  /** The hook `admitMerge` refused a joining node, or did not answer in time. */
  | { readonly kind: 'merge-refused'; readonly peer: string; readonly reason: string }
  | { readonly kind: 'hook-failed'; readonly hook: 'admitMember' | 'admitMerge'; readonly cause: unknown }
  /**
   * The event loop was blocked for `ms` without a break. With `laggedMs`, the loop kept running but was slow for that
   * long, and `ms` is the longest single pause in that time. With `isSuspended`, the whole process did not run, so no
   * code of the application is to blame.
   */
  | { readonly kind: 'stalled'; readonly ms: number; readonly laggedMs?: number; readonly isSuspended?: true }
  /** The gossip socket reported an error and stays open. Reported once for each code. */
  | { readonly kind: 'socket-error'; readonly code: string; readonly reason: string }
  /** A node of this cluster has other keys, or only one of the two has any. */
  | { readonly kind: 'other-keys'; readonly peer: string; readonly reason: 'bad-seal' | 'encrypted' | 'plaintext' }
  /**
   * Another member has an entry with our name that is not ours. It describes a previous process of this node, or
   * another node.
   */
  | { readonly kind: 'foreign-self'; readonly meta: Uint8Array; readonly address: string }
  /**
   * No seed has accepted a join for some time, and no other member is known. Reported once, until a member is found.
   */
  | { readonly kind: 'seeds-silent'; readonly seeds: readonly JoinResult[] }
  /**
   * Other members cannot reach the address that this node advertised. `now` is the address that it advertises instead.
   */
  | {
      readonly kind: 'own-address'
      readonly problem: 'loopback' | 'gone' | 'offline' | 'elsewhere' | 'missing' | 'found'
      readonly address: string
      readonly now: string | undefined
      /** Describes the missing address or interface. */
      readonly reason?: string
    }
  /** The snapshot file could not be used at the start, or not be written. */
  | { readonly kind: 'snapshot'; readonly path: string; readonly reason: string }
  /**
   * The result of a name conflict, after the other address was pinged. `freed`: nothing answered there. `kept`: this
   * node keeps the name. `lost`: the other node had the name first. A node that lost its name should shut down, and
   * should leave first if any member had `accepted` it.
   */
  | {
      readonly kind: 'name-settled'
      readonly outcome: 'kept' | 'freed' | 'lost'
      readonly address: string
      readonly accepted: boolean
    }

/** A request for a decision by one of the user's admission hooks. */
export type Question =
  { readonly kind: 'member'; readonly member: Member } | { readonly kind: 'merge'; readonly merge: MergeRequest }

/** Passed to `admitMerge` before two clusters, or a node and a cluster, merge their member lists. */
export interface MergeRequest {
  /**
   * The IP address and gossip port of the other node, such as `10.0.0.5:7946` or `[::1]:7946`. If `initiator` is false,
   * the IP address is the source of the connection, and the port is the one that the other node advertises.
   */
  readonly address: string
  /** True on the side that called `join`. */
  readonly initiator: boolean
  /** All members that the other side knows, itself included. */
  readonly members: readonly Member[]
}

/**
 * Why an accepted connection stays open: the peer monitors this node, or has just joined. Each side then notices when
 * the other exits.
 */
export type StaysFor = 'watcher' | 'joiner'

export type Effect =
  /** Send one UDP packet. The bytes are plaintext and fit `packetBytesMax`. */
  | { readonly type: 'packet'; readonly to: HostPort; readonly bytes: Uint8Array }
  /**
   * Connect, write, and read one reply if one is expected. Report the result with `handleExchange` within `timeoutMs`.
   */
  | {
      readonly type: 'exchange'
      readonly id: number
      readonly to: HostPort
      readonly bytes: Uint8Array
      readonly expectReply: boolean
      readonly timeoutMs: number
      /** The connect timeout, which is not part of `timeoutMs`. Defaults to `timeoutMs`. */
      readonly connectMs?: number
      /** If the stream is closed without an answer, find out whether that was a node of another cluster. */
      readonly isJoin?: boolean
    }
  /** Write the reply, if any, to an accepted stream. Then close the stream, unless `staysFor` is set. */
  | {
      readonly type: 'reply'
      readonly stream: number
      readonly bytes: Uint8Array | undefined
      readonly staysFor?: StaysFor | undefined
    }
  /**
   * Open a monitor connection: connect, write, and keep the connection open after the reply. Report with `handleWatch`.
   */
  | {
      readonly type: 'watch'
      readonly id: number
      readonly to: HostPort
      readonly bytes: Uint8Array
      readonly timeoutMs: number
    }
  /** Close one monitor connection, or all of them if there is no id, without reporting that. */
  | { readonly type: 'unwatch'; readonly id?: number }
  | Report

/** The effects that inform the node and need no network I/O. */
export type Report =
  | { readonly type: 'event'; readonly event: MemberEvent }
  | { readonly type: 'notice'; readonly notice: Notice }
  | Joined
  /** A user's ping has finished. `rttMs` is undefined if the ping timed out. */
  | { readonly type: 'pinged'; readonly id: number; readonly rttMs: number | undefined }
  /** A member answered a probe directly after this time. */
  | { readonly type: 'probed'; readonly rttMs: number }
  /** Call the user's admission hook, and report its decision with `handleVerdict`. */
  | { readonly type: 'judge'; readonly id: number; readonly question: Question }
  /** The broadcast of this node's leave has been transmitted for the last time. */
  | { readonly type: 'left' }

/** The result of a join. */
export interface Joined {
  readonly type: 'joined'
  readonly id: number
  readonly error: string | undefined
  /** A node runs at the address and has rejected the join. */
  readonly refused?: boolean
  /** The peer accepted the connection, but has not replied in time. */
  readonly isLate?: boolean
  /** @internal The peer has answered, but `allow` excludes every member that it knows. */
  readonly excluded?: boolean
}

/** The part of a `JoinResult` that describes a failure. */
export type JoinFailure = Pick<JoinResult, 'reason' | 'excluded'> & { readonly error: string }

/** The result of trying to join the cluster through one seed address. */
export interface JoinResult {
  /** The seed as it was configured, or `snapshot` for a member that was read from the snapshot file. */
  readonly seed: string
  /** The `host:port` that was tried. Empty if the seed did not resolve to an address. */
  readonly address: string
  /** Describes the failure. Undefined if the join succeeded. */
  readonly error: string | undefined
  /**
   * Identifies two failures that are often harmless, and is absent otherwise. `no-reply`: the seed accepted the
   * connection but has not replied yet. `no-other-node`: the seed led back to this node only, as a load balancer can,
   * is a vacant port of this node's own port range, or is `excluded`.
   */
  readonly reason?: 'no-reply' | 'no-other-node'
  /** True if the seed has answered, but this node's `allow` list excludes every member that the seed knows. */
  readonly excluded?: boolean
}
