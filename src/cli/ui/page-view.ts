/**
 * The data that `shoal ui` sends to its page, about once a second and immediately after a change. This file imports
 * nothing from Node.js, so that the browser script can use its types.
 */
import type { ServiceMapView } from '../service-map/service-map-view.ts'

export interface PageView {
  readonly cluster: string
  /** The node from which the member list was fetched. */
  readonly seenBy: string
  /** Why the view is out of date, or `null` if it is current. */
  readonly lost: string | null
  /** The time since the member list was fetched. */
  readonly ageMs: number
  readonly map: ServiceMapView
  /** Live nodes come first, sorted by severity. Former members follow, with the most recent first. */
  readonly nodes: readonly NodeView[]
  /** The application's services come before shoal's own. Each group is sorted with the most severe first. */
  readonly services: readonly ServiceView[]
  readonly groups: readonly Pick<ServiceView, 'name' | 'others' | 'lastError' | 'isErrorOld' | 'restarts'>[]
  /** The incoming calls of all nodes. */
  readonly trend: Trend
  /** The changes since the command started, newest first. */
  readonly events: readonly EventView[]
}

export interface NodeView {
  readonly name: string
  /** The member state, or the reason why a live node reports no stats, as in `top`. `unknown` if neither is current. */
  readonly state: string
  readonly mark: Mark
  /** `died` means a recent death. `gone` means that the member has left, or died long ago or at an unknown time. */
  readonly life: 'lives' | 'died' | 'gone'
  /** Short descriptions of the node's problems, with the most severe first. */
  readonly troubles: readonly string[]
  readonly address: string
  /** Each tag as `name=value`. */
  readonly tags: readonly string[]
  /** The formatted uptime, or `null` if it is unknown or the node is gone. */
  readonly up: string | null
  readonly upMs: number | null
  /** The gauges of the last ten seconds, or `null` if the node reports no stats. */
  readonly figures: GaugeValues | null
  /** The severity of each gauge that has reached a threshold. */
  readonly marks: Readonly<Partial<Record<Gauge, Mark>>>
  /** Incoming and outgoing calls per second, and how many of them failed. */
  readonly trend: Trend
}

/**
 * `good` is healthy, `odd` is a warning, `bad` is critical, and `off` is neutral, for example after a graceful stop.
 */
export type Mark = 'good' | 'odd' | 'bad' | 'off'

/**
 * Rates are per second, times are in ms, and `failed`, `madeFailed`, `busy` and `memoryUsed` are percentages. Gauges
 * that start with `made` describe outgoing calls.
 */
export type Gauge =
  | ('calls' | 'failed' | 'refused' | 'p50' | 'p99' | 'running')
  | ('made' | 'madeFailed' | 'madeP99')
  | ('busy' | 'lag' | 'memory' | 'memoryUsed')

export type GaugeValues = Readonly<Record<Gauge, number | null>>

/**
 * One value for each second of the last minute, oldest first, with `null` for gaps. The arrays are empty without any
 * data.
 */
export interface Trend {
  readonly calls: readonly (number | null)[]
  readonly failed: readonly (number | null)[]
}

export interface ServiceView {
  readonly name: string
  readonly mark: Mark
  /** Whether this is one of shoal's own services, such as `shoal.events`. */
  readonly isBuiltIn: boolean
  readonly versions: readonly string[]
  /** The nodes on which the service is running. */
  readonly running: readonly string[]
  /** The nodes on which the service is not running or has problems, with the most severe first. */
  readonly others: readonly { readonly node: string; readonly status: string; readonly mark: Mark }[]
  /** Descriptions of the last error and of the restarts of its nodes, if there were any in the last 15 minutes. */
  readonly lastError?: string | undefined
  readonly restarts?: string | undefined
  /** Whether the last error happened before the period that the map covers. */
  readonly isErrorOld?: boolean | undefined
}

export interface EventView {
  readonly id: number
  /** The wall-clock time in ms. */
  readonly at: number
  readonly what: string
  readonly mark: Mark
  /** The name of the node or service. */
  readonly name: string
  readonly node: string
  readonly detail: string
}
