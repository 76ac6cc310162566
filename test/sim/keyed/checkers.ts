/**
 * Checks a history against the guarantees of `shoal/keyed`.
 *
 * Linearizability needs no search, because the commits give the order: each update takes effect at its commit. The
 * history is linearizable if that commit lies within the update, and if every other answer shows a state that was
 * current at some time during its operation. The states inside a batch are current only at the instant of its commit.
 * Keys with deletions do need a search, which is in `deletions.ts`.
 */
import { isDeepStrictEqual } from 'node:util'
import { isLinearizable } from './deletions.ts'
import { ALARM_NAMES, type Commit, type History, type Operation, type Save, type State } from './history.ts'

export interface Violation {
  readonly rule:
    | keyof typeof OPERATION_RULES
    | 'no update is lost'
    | 'feeds advance'
    | 'viewers catch up'
    | 'linearizable with deletions'
    | 'no alarm is lost'
    | 'no alarm that is set again is lost'
    | 'no alarm is early'
    | 'crashes are bounded'
    | 'other alarms finish before the repair'
    | 'a repaired alarm runs'
    | 'purges remove only rows deleted a day ago'
    | 'no release updates a newer shape'
    | 'a release sees only its own shape'
  readonly details: string
}

/** One alarm may crash this many processes in five minutes. */
const CRASHES_MAX = 6
export const DAY_MS = 86_400_000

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

/** These rules assume that a list only grows. For a key with deletions, the search takes their place. */
function assumesGrowth(rule: string, { end }: Operation): boolean {
  if (rule === 'no unsaved state is seen') return end?.answer.type !== 'read'
  return ['stored before resolved', 'linearizable', 'at most maxAge stale'].includes(rule)
}

type Check = (rule: Violation['rule'], holds: boolean, subject: unknown) => void

export function checkHistory(history: History): Violation[] {
  const { operations, commits, feeds, views, deletableKeys } = history
  const violations: Violation[] = []
  const check: Check = (rule, holds, subject) => {
    if (!holds) violations.push({ rule, details: JSON.stringify(subject) })
  }
  const commitsByKey = new Map<string, Commit[]>()
  for (const commit of commits) {
    const earlier = commitsByKey.get(commit.key) ?? []
    if (!deletableKeys.has(commit.key))
      check('no update is lost', isLater(commit.state, earlier.at(-1)?.state ?? []), commit)
    commitsByKey.set(commit.key, [...earlier, commit])
  }
  for (const [rule, holds] of Object.entries(OPERATION_RULES)) {
    for (const operation of operations) {
      if (deletableKeys.has(operation.key) && assumesGrowth(rule, operation)) continue
      check(rule as Violation['rule'], holds(operation, commitsByKey.get(operation.key) ?? []), operation)
    }
  }
  for (const key of deletableKeys) {
    const ofKey = operations.filter((operation) => operation.key === key)
    check('linearizable with deletions', isLinearizable(ofKey, commitsByKey.get(key) ?? []), { key })
  }
  for (const feed of feeds) check('feeds advance', followsCommits(feed.values, commitsByKey.get(feed.key) ?? []), feed)
  for (const view of views) {
    const stored = commits.findLast(({ key, at }) => key === view.key && at <= view.at)?.state ?? []
    check('viewers catch up', view.state?.join() === stored.join(), { ...view, stored })
  }
  checkAlarms(history, check)
  checkPages(history, check)
  checkCrashes(history, check)
  checkShapes(history, check)
  // A purge is not a commit, so the search of `deletions.ts` reports a state that a purge has lost or brought back.
  for (const row of history.purgedRows)
    check('purges remove only rows deleted a day ago', row.isDeleted && row.ageMs >= DAY_MS, row)
  return violations
}

function checkAlarms(history: History, check: Check): void {
  for (const save of history.saves) check('no alarm is lost', hasExpectedAlarms(save, history), save)
  for (const save of pendingAlarms(history)) check('no alarm is lost', false, save)
  for (const call of history.alarmCalls) {
    const time = expectedAlarms(call.state, history)[call.name]
    check('no alarm is early', time !== undefined && time <= call.wallTime, { ...call, time })
  }
}

/** The time 0 must be saved as a time that is due. `checkPages` judges the alarm of a page. */
function hasExpectedAlarms({ key, state, alarms, wallTime }: Save, history: History): boolean {
  if (history.pageKeys.has(key)) return true
  const expected = expectedAlarms(state, history)
  for (const name of ALARM_NAMES)
    if (expected[name] === 0) expected[name] = Math.min(alarms[name] ?? Number.POSITIVE_INFINITY, wallTime)
  return isDeepStrictEqual(alarms, expected)
}

/** A page may be saved without its alarm only after a handler has indexed all its updates. */
function checkPages({ saves, pageKeys, indexings }: History, check: Check): void {
  for (const [position, save] of saves.entries()) {
    if (!pageKeys.has(save.key) || save.alarms.index !== undefined) continue
    const isIndexed = indexings.some(
      ({ key, state, saveCount }) => key === save.key && saveCount <= position && startsWith(state, save.state),
    )
    check('no alarm that is set again is lost', isIndexed, save)
  }
}

function checkCrashes({ crashes, repairs, saves, alarmCalls }: History, check: Check): void {
  check('crashes are bounded', crashes.filter(({ couldRecord }) => couldRecord).length <= CRASHES_MAX, crashes)
  for (const repair of repairs) {
    for (const save of dueAlarms(saves.slice(0, repair.saveCount), repair.wallTime))
      check('other alarms finish before the repair', save.key === repair.key, save)
    const hasRun = alarmCalls.slice(repair.alarmCallCount).some(({ key }) => key === repair.key)
    check('a repaired alarm runs', hasRun, repair)
  }
}

function checkShapes({ saves, shapeReads }: History, check: Check): void {
  const rows = new Map<string, Save>()
  for (const save of saves) {
    const previous = rows.get(save.key)
    // An old release may delete a newer row, and create the key again in the same save.
    if (previous !== undefined && previous.shape > save.releaseShape)
      check('no release updates a newer shape', !save.state.some((id) => previous.state.includes(id)), save)
    rows.set(save.key, save)
  }
  for (const read of shapeReads) check('a release sees only its own shape', read.found === read.expected, read)
}

/** The current rows that still have an alarm. Only a handler or a deletion removes an alarm. */
export function pendingAlarms({ saves }: Pick<History, 'saves'>): Save[] {
  const rows = new Map(saves.map((save) => [save.key, save]))
  return [...rows.values()].filter(({ alarms }) => Object.keys(alarms).length > 0)
}

/** The current rows that have an alarm which is due at `wallTime`. */
export function dueAlarms(saves: Save[], wallTime: number): Save[] {
  return pendingAlarms({ saves }).filter(({ alarms }) => Object.values(alarms).some((time) => time <= wallTime))
}

/** Derives the alarms from the updates in a list, without relying on `$alarms`. */
function expectedAlarms(state: State, { alarmChanges }: History): Save['alarms'] {
  const alarms: Save['alarms'] = {}
  for (const { name, time } of state.flatMap((id) => alarmChanges.get(id) ?? [])) {
    if (time === undefined) delete alarms[name]
    else alarms[name] = time
  }
  return alarms
}

/** Whether each value differs from the value before it, and was stored later. */
function followsCommits(values: readonly State[], commits: readonly Commit[]): boolean {
  const stored = ['', ...commits.map(({ state }) => state.join())]
  let index = -1
  for (const value of values) {
    if (value.join() === stored[index]) return false
    index = stored.indexOf(value.join(), index + 1)
    if (index === -1) return false
  }
  return true
}

/** How often an update of the operation was stored, counted in the last row before each deletion and the final row. */
export function timesStored({ key, updates }: Operation, commits: readonly Commit[]): number {
  if (updates.length === 0) return 0
  const rows = commits.filter((commit) => commit.key === key).map(({ state }) => state)
  const lastRows = rows.filter((state, index) => state[0] !== rows[index + 1]?.[0])
  return lastRows.flat().filter((id) => updates.includes(id)).length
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
