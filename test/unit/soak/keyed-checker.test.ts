/** The soak's rules for alarms, deletions and shared feeds, with evidence that breaks each rule. */
import { Readable } from 'node:stream'
import { expect, it } from 'vitest'
import type { TimedEntry } from '../../soak/journal.ts'
import { checkKeyed } from '../../soak/keyed-checker.ts'
import { type History, type ReminderList, savedReminders } from '../../soak/reminder-store.ts'
import { followSharedFeed, type SharedItem } from '../../soak/viewer.ts'

const at = 1_000
const list = (id: string, ...pending: string[]): ReminderList => ({
  id,
  pending: pending.map((id) => ({ id, dueAt: at })),
})
const RAN: TimedEntry = { at, type: 'reminded', id: 'r', dueAt: at }
const ERASING: TimedEntry = { at, type: 'erasing', id: 'd', list: 'x' }
const ERASED: TimedEntry = { at, type: 'erased', list: 'x' }
const REFUSED: TimedEntry = { at, type: 'answered', id: 'd', outcome: 'no' }

/** The least that a soak needs to pass. */
const HEALTHY_HISTORY: History = [list('a', 'a'), null, list('b')]
const HEALTHY: readonly TimedEntry[] = [
  { at, type: 'reminded', id: 'a', dueAt: at },
  { at, type: 'erasing', id: 'e', list: 'a' },
  { at, type: 'viewed', id: 'v1', call: 'c1' },
  { at, type: 'viewed', id: 'v2', call: 'c1' },
  { at, type: 'viewed', id: 'v2', call: 'c2' },
]

function violationsOf(entries: readonly TimedEntry[], ...histories: History[]): string[] {
  return checkKeyed(entries, histories).flatMap(({ violations }) => violations)
}

it.each<[string, TimedEntry[], History, string]>([
  ['an alarm that never ran', [], [list('x', 'r')], 'never ran'],
  ['an alarm that a deletion discarded', [ERASING], [list('x', 'r'), null], 'never ran'],
  ['an early alarm', [{ ...RAN, at: at - 1 }], [list('x', 'r')], '1 ms early'],
  ['a successful deletion that was not saved', [ERASING, ERASED], [list('x')], 'reported as erased'],
  ['two successful deletions of one list', [ERASING, ERASED, ERASED], [list('x'), null], 'reported as erased'],
  ['a list that vanished', [], [list('x'), list('y')], 'is gone'],
  ['a refused deletion that was saved', [ERASING, REFUSED], [list('x'), null], 'is gone'],
  ['a deleted list that came back', [ERASING], [list('x'), null, list('x')], 'came back'],
])('the soak reports %s', (_, entries, history, message) => {
  expect(violationsOf([...HEALTHY, ...entries], HEALTHY_HISTORY, history)).toEqual([expect.stringContaining(message)])
})

it.each<[string, TimedEntry[], History]>([
  ['an alarm that ran twice', [RAN, RAN], [list('x', 'r'), list('x')]],
  ['a deletion that shared its save with an update', [ERASING, ERASED], [list('x'), list('y')]],
  ['an unanswered deletion that was not saved', [ERASING], [list('x')]],
])('the soak accepts %s', (_, entries, history) => {
  expect(violationsOf([...HEALTHY, ...entries], HEALTHY_HISTORY, history)).toEqual([])
})

it('the soak fails without alarms, recreated keys, shared calls and repeated calls', () => {
  const violations = violationsOf([ERASING, { at, type: 'viewed', id: 'v', call: 'c' }], [list('x'), null])
  expect(violations).toEqual(
    [/alarms: 0/, /again: 0/, /viewer: 0/, /repeated: 0/].map((text) => expect.stringMatching(text)),
  )
})

it('the soak counts a reminder once for each time that it was added', () => {
  expect(savedReminders([[list('x', 'a'), list('x', 'a', 'b'), list('x', 'b', 'b'), list('x', 'a')]])).toEqual([
    ...'abba',
  ])
})

const item = (updates: string, call = 'first'): SharedItem => ({ call, state: [...updates] })

it.each<[string, SharedItem[], RegExp]>([
  ['catches up', [item(''), item('ab')], /^ok/],
  ['restarts at an older state in a repeated call', [item('a'), item('', 'second'), item('ab', 'second')], /^ok/],
  ['fails', [item('a'), { error: { code: 'UNAVAILABLE' } }], /^maybe UNAVAILABLE/],
  ['shows an unsaved state', [item('a'), item('ax')], /^wrong unsaved/],
  ['goes back within one call', [item('a'), item('')], /^wrong stale/],
  ['ends before it has caught up', [item('a')], /^wrong .* ended without an error/],
])('a viewer of the soak judges a shared feed that %s', async (_, items, expected) => {
  const saved = ['a']
  const { outcome, code } = await followSharedFeed(Readable.from(items), {
    account: 'hot',
    stored: () => saved,
    update: async () => void saved.push('b'),
    onCall: () => {},
  })
  expect(`${outcome} ${code}`).toMatch(expected)
})
