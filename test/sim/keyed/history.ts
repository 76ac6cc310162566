/** What one run of the `shoal/keyed` simulation records for the checkers. */

/** The IDs of all updates of a key, in the order in which they were applied. A missing row counts as an empty list. */
export type State = readonly number[]

export type Answer =
  /** For `rejected` and `unchanged`, `state` is the state on which the change made its decision. */
  | { readonly type: 'updated' | 'rejected' | 'unchanged' | 'read'; readonly state: State }
  | { readonly type: 'failed'; readonly code: string; readonly executed: string }

/** A call as its caller sees it, a `get` or an `update` as a handler sees it, or one value of a feed. */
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

export interface History {
  readonly operations: Operation[]
  /** The rows that the database has stored, oldest first. */
  readonly commits: Commit[]
  /** The values of each call of `watch`. */
  readonly feeds: State[][]
  readonly views: View[]
}
