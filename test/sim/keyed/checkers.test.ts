/** Shows that each checker of the `shoal/keyed` simulation can fail, and that it accepts the nearest correct history. */
import { expect, it } from 'vitest'
import { checkHistory, DAY_MS, type Violation } from './checkers.ts'
import { Counters } from './counters.ts'
import {
  type Answer,
  emptyHistory,
  type History,
  type Operation,
  type Repair,
  type Save,
  type State,
} from './history.ts'

const key = 'a'
/** The updates 2 and 3 share a save. */
const COMMITS = [
  { key, at: 100, state: [1] },
  { key: 'other', at: 150, state: [7, 8] },
  { key, at: 200, state: [1, 2, 3] },
]

function operation(startedAt: number, at: number, answer?: Answer, fields: Partial<Operation> = {}): Partial<History> {
  const end = answer && { end: { at, answer } }
  return {
    operations: [{ name: 'call', key, startedAt, maxAge: 0, updates: [], isIdempotent: false, ...end, ...fields }],
  }
}

const read = (from: number, to: number, state: State, maxAge = 0) =>
  operation(from, to, { type: 'read', state }, { maxAge })
const updated = (from: number, to: number, state: State, id: number) =>
  operation(from, to, { type: 'updated', state }, { updates: [id] })
const rejected = (from: number, to: number, state: State, id = 9) =>
  operation(from, to, { type: 'rejected', state }, { updates: [id] })
const unchanged = (from: number, to: number, state: State) => operation(from, to, { type: 'unchanged', state })
const failed = (executed: string, fields: Partial<Operation> = {}, code = 'UNAVAILABLE') =>
  operation(0, 10, { type: 'failed', code, executed }, fields)
const commit = (state: State) => ({ commits: [...COMMITS, { key, at: 300, state }] })
const view = (at: number, state: State | undefined) => ({ views: [{ key, at, state }] })
const feeds = (...all: State[][]) => ({ feeds: all.map((values) => ({ key, values })) })

const appended = (from: number, to: number, state: State) =>
  operation(from, to, { type: 'updated', state }, { effect: 'append', updates: state.slice(-1) })
const deleted = (from: number, to: number, state: State = []) =>
  operation(from, to, { type: 'deleted', state }, { effect: 'delete' })
const kept = (from: number, to: number, state: State) => operation(from, to, { type: 'kept or missing', state })
const DELETION = deleted(190, 210)

/** The key is created at 100 ms, and has the state `last` from 200 ms on. */
function withDeletions(last: State, ...parts: Partial<History>[]): Partial<History> {
  return {
    deletableKeys: new Set([key]),
    commits: [
      { key, at: 100, state: [1] },
      { key, at: 200, state: last },
    ],
    operations: [appended(90, 110, [1]), ...parts].flatMap(({ operations = [] }) => operations),
  }
}
const erased = (...parts: Partial<History>[]) => withDeletions([], ...parts)

/** Update 11 sets an alarm, and update 12 removes it. Update 14 makes it due at once. */
const alarmChanges: History['alarmChanges'] = new Map([
  [11, { name: 'mail', time: 500 }],
  [12, { name: 'mail', time: undefined }],
  [14, { name: 'mail', time: 0 }],
])
const alarmCall = (wallTime: number, state: State): Partial<History> => ({
  alarmChanges,
  alarmCalls: [{ key, name: 'mail', wallTime, state }],
})
const saves = (...all: Partial<Save>[]): Partial<History> => ({
  alarmChanges,
  saves: all.map((save) => ({ key, state: [], shape: 0, releaseShape: 0, alarms: {}, wallTime: 100, ...save })),
})
const WITH_ALARM = { state: [11], alarms: { mail: 500 } }
const dueAtOnce = (mail: number) => saves({ state: [14], alarms: { mail } }, { state: [14, 12] })
/** Two updates set the alarm of a page, and a third save removes it. A handler indexes `state` after `saveCount` saves. */
const page = (state: State, saveCount: number): Partial<History> => ({
  ...saves({ state: [1], alarms: { index: 100 } }, { state: [1, 2], alarms: { index: 99 } }, { state: [1, 2] }),
  pageKeys: new Set([key]),
  indexings: [{ key, state, saveCount }],
})
const crashes = (recorded: number, unrecorded = 0): Partial<History> => ({
  crashes: Array.from({ length: recorded + unrecorded }, (_, index) => ({
    node: 'server',
    couldRecord: index < recorded,
  })),
})
/** The alarm of `repairedKey` is called once, and that of the key 'a' is set by one save and removed by the next. */
const repair = (repairedKey: string, fields: Partial<Repair>): Partial<History> => ({
  ...saves(WITH_ALARM, { state: [11, 12] }),
  alarmCalls: [{ key: repairedKey, name: 'mail', wallTime: 600, state: [11] }],
  repairs: [{ key: repairedKey, wallTime: 500, saveCount: 1, alarmCallCount: 0, ...fields }],
})
const purged = (isDeleted: boolean, ageMs: number) => ({ purgedRows: [{ key, isDeleted, ageMs }] })
const MIGRATED = { state: [1], shape: 1, releaseShape: 1 }
const shapeRead = (expected: number, found: number) => ({ shapeReads: [{ node: 'server', expected, found }] })

function violatedRules(parts: Partial<History>): string[] {
  return checkHistory({ ...emptyHistory(), commits: COMMITS, ...parts }).map(({ rule }) => rule)
}

type Case = [subject: string, wrong: Partial<History>, correct: Partial<History>]

const CASES: Record<Violation['rule'], Case[]> = {
  'every call is answered': [['a call that hangs', operation(0, 10), failed('no')]],
  'errors are documented': [['an error that blames the program', failed('no', {}, 'INVALID_ARGUMENT'), failed('no')]],
  'stored at most once': [
    [
      'an update that is applied twice',
      { ...updated(0, 100, [1], 1), ...commit([1, 2, 3, 1]) },
      updated(0, 100, [1], 1),
    ],
    [
      'a call that runs twice',
      failed('maybe', { updates: [1, 2] }),
      failed('maybe', { updates: [1, 2], isIdempotent: true }),
    ],
  ],
  'stored before resolved': [
    ['an update that resolves early', updated(0, 199, [1, 2], 2), updated(0, 200, [1, 2], 2)],
    ['an update that is never stored', updated(0, 200, [1, 9], 9), updated(0, 200, [1, 2], 2)],
    ['the result of another update', updated(0, 200, [1, 2, 3], 2), updated(0, 200, [1, 2, 3], 3)],
  ],
  'not executed means not stored': [
    ['a late commit', failed('no', { updates: [2] }), failed('maybe', { updates: [2] })],
  ],
  'no unsaved state is seen': [
    ['a read before the commit', read(0, 99, [1]), read(0, 100, [1])],
    ['a read inside a batch', read(0, 200, [1, 2]), rejected(0, 200, [1, 2])],
    ['a rejection because of an unsaved change', rejected(0, 200, [1, 4]), rejected(0, 200, [1, 2])],
  ],
  linearizable: [
    ['a stale read with maxAge 0', read(201, 210, [1]), read(199, 210, [1])],
    ['a read that misses the first row', read(101, 110, []), read(99, 110, [])],
    ['a rejection on stale state', rejected(201, 210, [1]), rejected(199, 210, [1])],
    ['a change that keeps stale state', unchanged(201, 210, [1]), unchanged(199, 210, [1])],
    ['a rejected update that is stored', rejected(0, 110, [1], 2), rejected(0, 110, [1])],
    ['an update that is stored before it begins', updated(101, 110, [1], 1), updated(99, 110, [1], 1)],
  ],
  'at most maxAge stale': [['an older read', read(251, 260, [1], 50), read(250, 260, [1], 50)]],
  'no update is lost': [['an overwritten update', commit([1, 2, 4, 5]), commit([1, 2, 3, 4])]],
  'feeds advance': [
    ['a repeated value', feeds([[1], [1]]), feeds([[1]], [[1]])],
    ['an older value', feeds([[1], []]), feeds([[], [1]])],
  ],
  'linearizable with deletions': [
    [
      'a state that returns after its purge',
      { ...erased(DELETION, read(300, 310, [1])), ...purged(true, DAY_MS) },
      { ...erased(DELETION, read(300, 310, [])), ...purged(true, DAY_MS) },
    ],
    ['a row that vanishes', erased(), erased(DELETION)],
    ['a deletion that resolves early', erased(deleted(190, 199)), erased(deleted(190, 200))],
    ['a deletion that is never stored', withDeletions([1], DELETION), erased(DELETION)],
    ['two deletions of one state', erased(DELETION, DELETION), erased(DELETION, DELETION, appended(190, 210, [2]))],
    [
      'a deletion of an update that was not executed',
      erased(DELETION, DELETION, failed('no', { effect: 'append', updates: [2] })),
      erased(DELETION, DELETION, failed('maybe', { effect: 'append', updates: [2] })),
    ],
    ['a late deletion', erased(failed('no', { effect: 'delete' })), erased(failed('maybe', { effect: 'delete' }))],
    ['a read of a deleted state', erased(DELETION, read(201, 210, [1])), erased(DELETION, read(201, 210, [1], 1))],
    [
      'a deletion that misses a state',
      erased(DELETION, unchanged(120, 130, [])),
      erased(DELETION, unchanged(120, 200, [])),
    ],
    [
      'a refusal because of an unsaved state',
      erased(DELETION, kept(120, 130, [5])),
      erased(DELETION, kept(120, 200, [5])),
    ],
    [
      'a condition on stale state',
      erased(appended(190, 210, [1, 2]), deleted(190, 210, [1])),
      erased(appended(190, 210, [1, 2]), deleted(190, 210, [1, 2])),
    ],
    [
      'an update that restores a deleted state',
      withDeletions([1, 2], DELETION, appended(190, 210, [1, 2])),
      withDeletions([2], DELETION, appended(190, 210, [2])),
    ],
  ],
  'no alarm is lost': [
    ['an alarm that never runs', saves(WITH_ALARM), saves(WITH_ALARM, { state: [11, 12] })],
    ['an update that drops an alarm', saves(WITH_ALARM, { state: [11, 13] }), saves(WITH_ALARM, { state: [] })],
    ['an alarm for at once that is saved for later', dueAtOnce(101), dueAtOnce(100)],
  ],
  'no alarm that is set again is lost': [
    ['a removal by a handler that has missed an update', page([1], 2), page([1, 2], 2)],
    ['a removal before the work', page([1, 2], 3), page([1, 2], 2)],
  ],
  'no alarm is early': [
    ['a call before its time', alarmCall(499, [11]), alarmCall(500, [11])],
    ['a call for a removed alarm', alarmCall(500, [11, 12]), alarmCall(500, [12, 11])],
  ],
  'crashes are bounded': [['a seventh crash', crashes(7), crashes(6, 1)]],
  'other alarms finish before the repair': [
    ['a healthy alarm that waits for the repair', repair('other', {}), repair('other', { saveCount: 2 })],
    ['a healthy alarm that is already due', repair('other', {}), repair('other', { wallTime: 499 })],
  ],
  'a repaired alarm runs': [['an alarm that was given up', repair(key, { alarmCallCount: 1 }), repair(key, {})]],
  'purges remove only rows deleted a day ago': [
    ['a purge of a live row', purged(false, DAY_MS), purged(true, DAY_MS)],
    ['an early purge', purged(true, DAY_MS - 1), purged(true, DAY_MS)],
  ],
  'no release updates a newer shape': [
    [
      'an update by an old release',
      saves(MIGRATED, { state: [1, 2] }),
      saves(MIGRATED, { ...MIGRATED, state: [1, 2] }),
    ],
    ['an old release that keeps deleted data', saves(MIGRATED, { state: [1] }), saves(MIGRATED, { state: [2] })],
  ],
  'a release sees only its own shape': [
    ['a read of a newer shape', shapeRead(0, 1), shapeRead(0, 0)],
    ['a missing migration', shapeRead(1, 0), shapeRead(1, 1)],
  ],
  'viewers catch up': [
    ['a viewer with an old state', view(210, [1]), view(190, [1])],
    ['a viewer without a value', view(50, undefined), view(50, [])],
  ],
}

for (const [rule, cases] of Object.entries(CASES)) {
  it.each(cases)(`the rule '${rule}' reports %s`, (_subject, wrong, correct) => {
    expect(violatedRules(wrong)).toEqual([rule])
    expect(violatedRules(correct)).toEqual([])
  })
}

it('the counters report a fault as missing until it has occurred', () => {
  const counters = new Counters()
  expect(counters.missing()).toContain('late commit')
  counters.add('late commit')
  expect(counters.missing()).not.toContain('late commit')
})
