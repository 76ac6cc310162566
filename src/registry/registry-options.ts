/** The options of a registry, and the snapshot that `inspect` returns. */
import type { Random } from '../base/random.ts'
import type { RecheckCounts } from './hash-check.ts'
import type { Sha256 } from './records/meta-fetcher.ts'

export interface RegistryOptions {
  readonly node: string
  readonly bootId: string
  /** This node's RPC address, as `host:port`. */
  readonly rpcAddress: string
  readonly random: Random
  /** This node's zone, if it has one. */
  readonly zone?: string | undefined
  /** Returns the SHA-256 of bytes, in hex. Large metadata is identified by this hash. */
  readonly sha256: Sha256
  /** False if no node can answer this registry's requests for large metadata. Default true. */
  readonly fetchesMeta?: boolean | undefined
  /** The largest gossiped message, in bytes. Default 1,200. */
  readonly packetBytesMax?: number | undefined
  /** Approximate limit for records sent in one direction of a push/pull. Default 8 MiB. */
  readonly syncBytesMax?: number | undefined
  /** Returns the number of this node's in-flight calls to a node, for the `least-pending` policy. Default 0. */
  readonly pending?: ((node: string) => number) | undefined
  /** Returns the round-trip time to a node in ms, for the `nearest` policy. Default unknown. */
  readonly rttMs?: ((node: string) => number | undefined) | undefined
  /** How long later messages keep including a change, in ms. Default 10,000. */
  readonly recentMs?: number | undefined
  /** The maximum number of nodes whose records are buffered until membership reports the node. Default 4,096. */
  readonly earlyNodesMax?: number | undefined
  /** The approximate size limit of those buffered records. Default 16 MiB. */
  readonly earlyBytesMax?: number | undefined
  /**
   * The approximate size limit for the large metadata of other nodes. Beyond it, metadata stays pending. Default 64
   * MiB.
   */
  readonly metaBytesMax?: number | undefined
}

/** A snapshot of the registry, ready for JSON. */
export interface RegistryInspection {
  readonly node: string
  readonly bootId: string
  readonly rev: number
  /** All known members, this node and those without services included. */
  readonly nodes: number
  /** The number of nodes whose records have arrived before membership reported the node. */
  readonly early: number
  /** Live nodes that have changes which have not arrived here. */
  readonly behind: readonly string[]
  /** Large metadata: the number of stored objects, their approximate bytes, and the number still being fetched. */
  readonly metas: { readonly held: number; readonly weight: number; readonly pending: number }
  readonly rechecks: RecheckCounts
  /** Number of callable instances by service. */
  readonly services: Readonly<Record<string, number>>
  readonly drops: Readonly<DropCounts> & {
    /** Nodes whose early records were dropped for lack of room. */
    readonly earlyEvicted: number
  }
}

/** Messages and parts of messages that were ignored, by reason. */
export interface DropCounts {
  /** Not a shoal message. */
  foreign: number
  /** Begins like a shoal message but cannot be decoded. */
  malformed: number
  /** A kind of message that is not allowed there, such as a digest outside a push/pull. */
  misplaced: number
  /** Already known, or about an earlier boot of the node. */
  stale: number
  /** Earlier changes are missing, so they were requested. */
  gap: number
  /** About our own services, which only this node may change. */
  own: number
  /** Exceeds the limits for one node. */
  tooLarge: number
  /** Large metadata that was not requested, or a request that is not allowed or exceeds the rate limit. */
  unwanted: number
}

export function newDropCounts(): DropCounts {
  return { foreign: 0, malformed: 0, misplaced: 0, stale: 0, gap: 0, own: 0, tooLarge: 0, unwanted: 0 }
}
