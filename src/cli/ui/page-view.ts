/** What the page of `shoal ui` is told, about once a second, and at once when something has changed. It has no imports, so that the page's script can use it too. */

export interface PageView {
  readonly cluster: string
  /** The node whose list this is. */
  readonly seenBy: string
  /** Why this list is out of date; `null` while it is not. */
  readonly lost: string | null
  /** The living first, and the worst of them first; then those that are gone, the latest first. */
  readonly nodes: readonly NodeView[]
  /** The worst first. */
  readonly services: readonly ServiceView[]
  /** Of the calls that all nodes served. */
  readonly trend: Trend
  /** What happened since the command began, newest first. */
  readonly events: readonly EventView[]
}

export interface NodeView {
  readonly name: string
  /** As `top` says it: the state, or why a live node tells no figures. */
  readonly state: string
  readonly mark: Mark
  /** `died` in the last minutes; `gone` has left, or has been dead for longer or since before the command began. */
  readonly life: 'lives' | 'died' | 'gone'
  /** What is wrong with it in a few words, the worst first. */
  readonly troubles: readonly string[]
  readonly address: string
  /** Each as `name=value`. */
  readonly tags: readonly string[]
  /** For how long it has run; `null` if unknown or no longer so. */
  readonly up: string | null
  readonly upMs: number | null
  /** Of the last ten seconds; `null` if it tells none. */
  readonly figures: FiguresView | null
  /** Those of its figures that are too high. */
  readonly marks: Readonly<Partial<Record<Gauge, Mark>>>
  /** Calls a second that it served and made, and those of them that failed. */
  readonly trend: Trend
}

/** `bad` wants attention now, `odd` perhaps, and `off` has ended as it should. */
export type Mark = 'good' | 'odd' | 'bad' | 'off'

/** Calls are in a second, times in ms, and `failed`, `madeFailed`, `busy` and `memoryUsed` in per cent. */
export type Gauge =
  | ('calls' | 'failed' | 'refused' | 'p50' | 'p99' | 'running')
  | ('made' | 'madeFailed' | 'madeP99')
  | ('busy' | 'lag' | 'memory' | 'memoryUsed')

export type FiguresView = Readonly<Record<Gauge, number | null>>

/** A value for each second of the last minute, oldest first, `null` where none is known. Empty if none is. */
export interface Trend {
  readonly calls: readonly (number | null)[]
  readonly failed: readonly (number | null)[]
}

export interface ServiceView {
  readonly name: string
  readonly mark: Mark
  readonly versions: readonly string[]
  /** Nodes on which it runs. */
  readonly running: readonly string[]
  /** Nodes on which it does not run, or that are in trouble, and why; the worst first. */
  readonly others: readonly { readonly node: string; readonly status: string; readonly mark: Mark }[]
}

export interface EventView {
  readonly id: number
  /** Wall clock in ms. */
  readonly at: number
  readonly what: string
  readonly mark: Mark
  /** Of the node or service. */
  readonly name: string
  readonly node: string
  readonly detail: string
}
