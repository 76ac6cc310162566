/**
 * The service map that `shoal ui` draws and `shoal top` lists: who calls whom, and which service is the cause of slow or
 * failing calls. It covers about the last ten seconds. This file has no imports, so that the browser script can use its
 * types. All names come from the network and must be displayed as text.
 */

export interface ServiceMapView {
  /** Sorted by ID, so that the order does not change with the stats. */
  readonly vertices: readonly MapVertex[]
  /** Sorted by ID. Both ends of each edge are in `vertices`. Edges may form cycles, but none leads to its own start. */
  readonly edges: readonly MapEdge[]
  /** The number of live nodes that report no traffic, for example because they have too many readers. */
  readonly nodesWithoutTraffic: number
  /** Whether some traffic is left out because a limit on the number of names was reached. */
  readonly isTruncated: boolean
}

export interface MapVertex {
  /** The kind and the name, such as `service:cart`. */
  readonly id: string
  /** A `process` makes calls outside any handler. Its replicas are merged into one vertex. */
  readonly kind: 'service' | 'group' | 'process'
  readonly name: string
  readonly verdict: Verdict
  /** The position among all causes, with the most severe at 0. Only causes have this field and `isOnlySlow`. */
  readonly causeRank?: number
  readonly isOnlySlow?: boolean
  /**
   * Present if all its calls have failed, but they are too few for a verdict. It is displayed as `unknown`. The field
   * `verdict` stays `healthy`, because scripts take every other value for an incident.
   */
  readonly isUndecided?: true
  /** A short explanation, such as `own work takes 702 ms` or `waits for payments`. It is empty for `healthy`. */
  readonly reason: string
  /** The handled calls or events, or the outgoing calls of a process. It is `null` if no instance reports traffic. */
  readonly stats: TrafficStats | null
  /** The methods or subscription patterns: first the one that `reason` describes, and then by name. */
  readonly methods: readonly MapMethod[]
  /** The instances of a service, the members of a group or the replicas of a process, sorted by node. */
  readonly instances: readonly MapInstance[]
  /** The number of events that wait for a group, or `null` for the other kinds. */
  readonly backlog: number | null
  /**
   * The sum of all methods. For a process, it counts the running handlers of its subscribers and its own calls that
   * wait. It is `null` if no node reports it.
   */
  readonly unfinished: UnfinishedStats | null
}

export interface UnfinishedStats {
  readonly running: number
  /** The age of the oldest running call, or `null` if none is running. */
  readonly oldestMs: number | null
  /** The calls or events that wait at their callers for a concurrency slot. */
  readonly waiting: number
}

/**
 * - `cause`: its own work is slow or failing, or it refuses calls or does not respond.
 * - `absent`: it is needed but has no instance or member. This is also a cause of problems.
 * - `waiting`: it is slow or failing only because of a vertex that it calls.
 */
export type Verdict = 'healthy' | 'cause' | 'waiting' | 'absent'

/** Times are `null` if no call finished, or if they are not measured. */
export interface TrafficStats {
  /** Calls or events per second, including those that failed or were refused. */
  readonly perSecond: number
  /** From 0 to 100. Errors that the contract declares do not count. */
  readonly failedPercent: number
  /** From 0 to 100. */
  readonly refusedPercent: number
  readonly meanMs: number | null
  readonly p50Ms: number | null
  readonly p99Ms: number | null
  /** The part of `meanMs` that was not spent waiting for shoal calls. It is `null` for edges and processes. */
  readonly ownMs: number | null
  /** Present if the four durations include uploads. */
  readonly withoutUploads?: Pick<TrafficStats, 'meanMs' | 'p50Ms' | 'p99Ms' | 'ownMs'>
}

export interface MapMethod {
  readonly name: string
  readonly stats: TrafficStats | null
  readonly unfinished: UnfinishedStats | null
  /** Whether the verdict `cause` is due to this method. */
  readonly isCause: boolean
}

export interface MapInstance {
  readonly node: string
  /** The status of the instance, such as `running` or `failed`, or the state of its node, such as `suspect`. */
  readonly status: string
  /** The version and the weight are `null` for groups and processes. */
  readonly version: string | null
  readonly weight: number | null
  readonly zone: string | null
  /** The shortened `meta` of a service instance. It is `null` if it has not arrived, and for groups and processes. */
  readonly meta: string | null
  readonly stats: TrafficStats | null
  /** Whether the verdict `cause` is due to this instance. */
  readonly isCause: boolean
}

export interface MapEdge {
  readonly id: string
  /** The IDs of the vertices. */
  readonly from: string
  readonly to: string
  readonly kind: 'call' | 'event'
  /** The methods or events, sorted by name. */
  readonly names: readonly string[]
  /** The traffic as the caller sees it. */
  readonly stats: TrafficStats
  /** Whether the traffic is slow, failing or waiting, and leads to a vertex that is not `healthy`. */
  readonly isAffected: boolean
}
