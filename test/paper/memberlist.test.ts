/** Checks behaviours of memberlist with the values of memberlist's own tests, where no other test uses them. */
import { expect, it } from 'vitest'
import { utf8Encode } from '../../src/base/bytes.ts'
import { SwimHarness } from '../support/membership/swim-harness.ts'

const typesOf = (h: SwimHarness, name: string): string[] =>
  h.events.filter(({ member }) => member.name === name).map(({ type }) => type)

// TestSuspicion_Timer_ZeroK and _Immediate.
it('a confirmation that makes a suspicion overdue leaves the suspect one probe interval, and causes one dead event', () => {
  const h = SwimHarness.among('a', 'b', 'c', 'd', 'e')
  h.answering.delete('b')
  h.receive('a', h.suspect('b', 1, 'a'))
  h.advance(10_000) // The suspicion timeout is between 4 s and 24 s.
  expect(h.state('b')).toBe('suspect')
  h.receive('c', h.suspect('b', 1, 'c'))
  h.receive('d', h.suspect('b', 1, 'd'))
  h.advance(999)
  expect(h.state('b')).toBe('suspect')
  h.advance(1)
  expect(h.state('b')).toBe('dead')
  h.advance(30_000)
  expect(typesOf(h, 'b')).toEqual(['suspect', 'dead'])
})

// TestMemberList_AliveNode_Refute.
it('a newer alive message about this node with other metadata is refuted with a higher incarnation', () => {
  const h = SwimHarness.among('a')
  h.receive('a', h.alive('me', 110, { meta: utf8Encode('not mine') }))
  h.advance(3_000)
  expect(h.swim.member('me')).toMatchObject({ state: 'alive', incarnation: 111, tags: {} })
  const refutations = h.sent('alive').filter(({ message }) => message.node === 'me')
  expect(new Set(refutations.map(({ message }) => message.incarnation))).toEqual(new Set([111]))
  expect(refutations.every(({ message }) => message.meta.length === 0)).toBe(true)
})

// TestSerf_eventsFailed, eventsLeave and Reap.
it.each([
  { words: 'fails', end: 'dead', events: ['join', 'suspect', 'dead', 'reap'] },
  { words: 'leaves', end: 'left', events: ['join', 'leave', 'reap'] },
] as const)('a member that $words causes each event once and in order, ending with reap', (row) => {
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9, reapAfterMs: 60_000 } })
  for (const name of ['a', 'b', 'c']) h.receive(name, h.alive(name))
  h.answering.add('a').add('c')
  if (row.end === 'left') h.receive('b', h.dead('b', 1, 'b'))
  h.advanceUntil(() => h.state('b') === row.end, 60_000)
  h.receive('a', h.dead('b', row.end === 'left' ? 1 : 0, 'b'), h.dead('b', 1, 'a')) // These updates are stale by now.
  h.advance(120_000)
  expect(typesOf(h, 'b')).toEqual(row.events)
  expect(h.state('b')).toBeUndefined()
})

// TestSerf_joinLeaveJoin and TestSerf_leaveRejoinDifferentRole.
it('a member that left and rejoins with other tags has the new tags', () => {
  const h = SwimHarness.among('a')
  h.receive('b', h.alive('b', 1, { meta: utf8Encode('web') }))
  h.receive('b', h.dead('b', 1, 'b'))
  expect(h.state('b')).toBe('left')
  h.receive('b', h.alive('b', 2, { meta: utf8Encode('database') }))
  expect(h.swim.member('b')).toMatchObject({ state: 'alive', tags: { role: 'database' } })
  expect(typesOf(h, 'b')).toEqual(['join', 'leave', 'join'])
})

// TestSerf_eventsLeave_avoidInfiniteLeaveRebroadcast.
it('a leave message that is repeated, stale or about an unknown member is not gossiped', () => {
  const h = SwimHarness.among('a', 'b', 'c')
  h.receive('b', h.dead('b', 1, 'b'))
  h.settle('a', 'c')
  h.receive('a', h.dead('b', 1, 'b'))
  h.receive('c', h.dead('c', 0, 'c'))
  h.receive('a', h.dead('nobody', 1, 'nobody'))
  h.advance(10_000)
  expect(h.sent('dead')).toEqual([])
  expect(h.state('c')).toBe('alive')
})
