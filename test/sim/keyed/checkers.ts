/**
 * Checks a history against the guarantees of `shoal/keyed`.
 *
 * Linearizability needs no search, because the commits give the order: each update takes effect at its commit. The
 * history is linearizable if that commit lies within the update, and if every other answer shows a state that was
 * current at some time during its operation. The states inside a batch are current only at the instant of its commit.
 */
import type { Commit, History, Operation, State } from './history.js'

export interface Violation {
  readonly rule: keyof typeof OPERATION_RULES | 'no update is lost' | 'feeds advance' | 'viewers catch up'
  readonly details: string
}

const KEYED_CODES = ['OVERLOADED', 'UNAVAILABLE', 'DEADLINE_EXCEEDED', 'CANCELLED', 'CONNECTION_LOST', 'CLOSED']
const ROUTING_CODES = ['NO_INSTANCES', 'NOT_PROVIDED', 'DRAINING', 'UNREACHABLE']
/** Any other code, such as INVALID_ARGUMENT, would blame a program that has made no mistake. */
const EXPECTED_CODES = [...KEYED_CODES, ...ROUTING_CODES]

/** Each rule gets the commits of the operation's key, and returns whether the rule holds. */
const OPERATION_RULES: Record<
  | 'every call is answered'
  | 'errors are documented'
  | 'stored at most once'
  | 'stored before resolved'
  | 'not executed means not stored'
  | 'no unsaved state is seen'
  | 'linearizable'
  | 'at most maxAge stale',
  (operation: Operation, commits: readonly Commit[]) => boolean
> = {
  'every call is answered': ({ end }) => end !== undefined,

  'errors are documented': ({ end }) => end?.answer.type !== 'failed' || EXPECTED_CODES.includes(end.answer.code),

  'stored at most once': (operation, commits) => operation.isIdempotent || timesStored(operation, commits) <= 1,

  'stored before resolved'({ end, updates }, commits) {
    if (end?.answer.type !== 'updated') return true
    const { state } = end.answer
    return updates.some((id) => id === state.at(-1)) && storedAt(state, commits) <= end.at
  },

  'not executed means not stored'(operation, commits) {
    const answer = operation.end?.answer
    return answer?.type !== 'failed' || answer.executed !== 'no' || timesStored(operation, commits) === 0
  },

  'no unsaved state is seen'({ end }, commits) {
    if (end === undefined || end.answer.type === 'failed' || end.answer.type === 'updated') return true
    const { type, state } = end.answer
    // A change may see a state inside its batch, but a reader sees only whole rows.
    const rows = type === 'read' ? commits.filter((commit) => commit.state.length === state.length) : commits
    return storedAt(state, rows) <= end.at
  },

  linearizable(operation, commits) {
    const answer = operation.end?.answer
    if (answer === undefined || answer.type === 'failed' || operation.maxAge > 0) return true
    if (answer.type === 'updated') return storedAt(answer.state, commits) >= operation.startedAt
    return stalenessMs(operation, commits) === 0 && (operation.isIdempotent || timesStored(operation, commits) === 0)
  },

  'at most maxAge stale': (operation, commits) =>
    operation.maxAge === 0 || stalenessMs(operation, commits) <= operation.maxAge,
}

export function checkHistory({ operations, commits, feeds, views }: History): Violation[] {
  const violations: Violation[] = []
  const check = (rule: Violation['rule'], holds: boolean, subject: unknown): void => {
    if (!holds) violations.push({ rule, details: JSON.stringify(subject) })
  }
  const commitsByKey = new Map<string, Commit[]>()
  for (const commit of commits) {
    const earlier = commitsByKey.get(commit.key) ?? []
    check('no update is lost', isLater(commit.state, earlier.at(-1)?.state ?? []), commit)
    commitsByKey.set(commit.key, [...earlier, commit])
  }
  for (const [rule, holds] of Object.entries(OPERATION_RULES)) {
    for (const operation of operations)
      check(rule as Violation['rule'], holds(operation, commitsByKey.get(operation.key) ?? []), operation)
  }
  for (const values of feeds) {
    for (const [index, state] of values.slice(1).entries())
      check('feeds advance', isLater(state, values[index] ?? []), [values[index], state])
  }
  for (const view of views) {
    const stored = commits.findLast(({ key, at }) => key === view.key && at <= view.at)?.state ?? []
    check('viewers catch up', view.state?.join() === stored.join(), { ...view, stored })
  }
  return violations
}

/** How often the final row contains an update of the operation. */
export function timesStored({ key, updates }: Operation, commits: readonly Commit[]): number {
  return commits.findLast((commit) => commit.key === key)?.state.filter((id) => updates.includes(id)).length ?? 0
}

/** How long before the start of the operation the state in its answer was replaced. */
export function stalenessMs({ key, startedAt, end }: Operation, commits: readonly Commit[]): number {
  if (end === undefined || end.answer.type === 'failed') return 0
  const { length } = end.answer.state
  const next = commits.find((commit) => commit.key === key && commit.state.length > length)
  return next === undefined ? 0 : Math.max(0, startedAt - next.at)
}

/** Returns Infinity if the state was never stored. */
function storedAt(state: State, commits: readonly Commit[]): number {
  if (state.length === 0) return 0
  return commits.find((commit) => startsWith(commit.state, state))?.at ?? Number.POSITIVE_INFINITY
}

function isLater(state: State, earlier: State): boolean {
  return state.length > earlier.length && startsWith(state, earlier)
}

function startsWith(state: State, prefix: State): boolean {
  return state.length >= prefix.length && prefix.every((id, index) => state[index] === id)
}
