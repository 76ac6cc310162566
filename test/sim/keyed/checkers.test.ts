/** Shows that each checker of the `shoal/keyed` simulation can fail, and that it accepts the nearest correct history. */
import { expect, it } from 'vitest'
import { checkHistory, type Violation } from './checkers.js'
import { Counters } from './counters.js'
import type { Answer, History, Operation, State } from './history.js'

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

function violatedRules(parts: Partial<History>): string[] {
  return checkHistory({ operations: [], commits: COMMITS, feeds: [], views: [], ...parts }).map(({ rule }) => rule)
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
    ['a repeated value', { feeds: [[[1], [1]]] }, { feeds: [[[1]], [[1]]] }],
    ['an older value', { feeds: [[[1], []]] }, { feeds: [[[], [1]]] }],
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
