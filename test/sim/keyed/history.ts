/** What one run of the `shoal/keyed` simulation records for the checkers. */

/** The IDs of all updates of a key since its last deletion, in order. A missing key counts as an empty list. */
export type State = readonly number[]

export type Answer =
  /** For `rejected` and `unchanged`, `state` is the state on which the change made its decision. */
  | { readonly type: 'updated' | 'rejected' | 'unchanged' | 'read'; readonly state: State }
  /** `state` is the last state that the condition of a `delete` saw, and is empty without a condition. */
  | { readonly type: 'deleted' | 'kept or missing'; readonly state: State }
  | { readonly type: 'failed'; readonly code: string; readonly executed: string }

/** A call as its caller sees it, a request to keyed state as a handler sees it, or one value of a feed. */
export interface Operation {
  readonly name: string
  readonly key: string
  readonly startedAt: number
  /** How stale the answer may be, in ms. An operation with 0 must be linearizable. */
  readonly maxAge: number
  /** The IDs of the updates that the operation has made. A call has one ID for each run of its handler. */
  readonly updates: number[]
  /** An idempotent call may store several updates, and its answer describes only one of them. */
  readonly isIdempotent: boolean
  /** Only the handler's record has this field, so that each change counts once. */
  readonly effect?: 'append' | 'delete'
  end?: { readonly at: number; readonly answer: Answer }
}

export interface Commit {
  readonly key: string
  readonly at: number
  readonly state: State
}

/** What a viewer showed after it had had time to catch up. `state` is undefined if the viewer never received a value. */
export interface View {
  readonly key: string
  readonly at: number
  readonly state: State | undefined
}

export const ALARM_NAMES = ['close', 'mail'] as const
export type AlarmName = (typeof ALARM_NAMES)[number]
/** Every update of a page sets the alarm `index`, whose handler indexes the page and then only removes that alarm. */
export type AlarmTimes = Partial<Record<AlarmName | 'index', number>>

/** A handler has indexed a state of a page. */
export interface Indexing {
  readonly key: string
  readonly state: State
  /** How many saves came before. */
  readonly saveCount: number
}

export interface AlarmCall {
  readonly key: string
  readonly name: AlarmName
  readonly wallTime: number
  readonly state: State
}

/** A row that a server has saved through `store`. */
export interface Save {
  readonly key: string
  readonly state: State
  readonly shape: number
  readonly alarms: AlarmTimes
  /** When the server sent the save. */
  readonly wallTime: number
  /** The latest shape that the server's release knows. */
  readonly releaseShape: number
}

/** An alarm handler has crashed its node. */
export interface Crash {
  readonly node: string
  /** False if a query of attempt records has recently failed or been slow on that node, which then records nothing. */
  readonly couldRecord: boolean
}

/** The moment from which the alarm of `key` no longer crashes its node. */
export interface Repair {
  readonly key: string
  readonly wallTime: number
  /** How many saves and alarm calls came before the repair. */
  readonly saveCount: number
  readonly alarmCallCount: number
}

/** A row that a purge has removed. */
export interface PurgedRow {
  readonly key: string
  readonly isDeleted: boolean
  /** The wall time since the row's last save was sent. */
  readonly ageMs: number
}

export interface History {
  readonly operations: Operation[]
  /** The rows that the database has stored, oldest first. */
  readonly commits: Commit[]
  /** The values of each call of `watch`. */
  readonly feeds: { readonly key: string; readonly values: State[] }[]
  readonly views: View[]
  /** The keys that callers may delete. */
  readonly deletableKeys: Set<string>
  /** The alarm that an update sets or removes, by the ID of that update. */
  readonly alarmChanges: Map<number, { readonly name: AlarmName; readonly time: number | undefined }>
  readonly alarmCalls: AlarmCall[]
  /** The keys whose updates set the alarm `index`. */
  readonly pageKeys: Set<string>
  readonly indexings: Indexing[]
  readonly saves: Save[]
  readonly crashes: Crash[]
  readonly repairs: Repair[]
  readonly purgedRows: PurgedRow[]
  /** The shape of each state that shoal has passed to the service or to its migration. */
  readonly shapeReads: { readonly node: string; readonly expected: number; readonly found: number }[]
}

export function emptyHistory(): History {
  return {
    operations: [],
    commits: [],
    feeds: [],
    views: [],
    deletableKeys: new Set(),
    alarmChanges: new Map(),
    alarmCalls: [],
    pageKeys: new Set(),
    indexings: [],
    saves: [],
    crashes: [],
    repairs: [],
    purgedRows: [],
    shapeReads: [],
  }
}

/** An error of `update` without `executed`, such as CLOSED, also promises that nothing was saved. */
export function failureOf(error: unknown): Answer {
  const { code = String(error), executed = 'no' } = error as { code?: string; executed?: string }
  return { type: 'failed', code, executed }
}
