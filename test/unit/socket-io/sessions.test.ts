/** The store behind Socket.IO's connection state recovery. */

import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { EVENTS_MAX, ROOM_CHANGES_MAX, SESSIONS_MAX, Sessions } from '../../../src/socket-io/sessions.ts'
import { newBudget } from '../../support/budgets.ts'

const TO_ALL = { rooms: new Set<string>() }
const sessionOf = (id: string) => ({ pid: id, sid: id, rooms: [id], data: {} })

/** Returns a store with the session 'a', and the offset of the last event that its client received. */
function storeWithSession(savedAt = 0): [Sessions, string] {
  const sessions = new Sessions(1_000, 'here', newBudget())
  sessions.begin('a', 'a')
  const offset = sessions.record(['first'], TO_ALL, 0).at(-1) as string
  sessions.save(sessionOf('a'), savedAt)
  return [sessions, offset]
}

/** Returns the events that the client 'a' has missed, or undefined if it cannot recover. */
function recover(sessions: Sessions, offset: string, now = 0): unknown[] | undefined {
  return sessions.reserve('a', offset, now) && sessions.resume('a')?.map(([value]) => value)
}

it('reserves a session for one connection at a time, and again after that connection has failed', () => {
  const [sessions, offset] = storeWithSession()
  expect(sessions.reserve('a', offset, 0)).toMatchObject({ sid: 'a' })
  expect(sessions.reserve('a', offset, 0)).toBeUndefined()
  sessions.handleClose('a')
  expect(recover(sessions, offset)).toEqual([])
  expect(sessions.reserve('a', offset, 0)).toBeUndefined()
})

it('forgets a client that has closed without a saved session', () => {
  const [sessions, offset] = storeWithSession()
  recover(sessions, offset)
  sessions.handleClose('a')
  expect([sessions.hasSocket('a'), sessions.socketIdOf('a')]).toEqual([false, undefined])
})

it.each(['there.0', 'here.1', 'here.-7', 'here.0.5', 'here.x', 'here.', ''])(
  'does not restore from the offset %j',
  (offset) => {
    expect(recover(storeWithSession()[0], offset)).toBeUndefined()
  },
)

it('does not replay events from before the session to a client with the offset of an earlier session', () => {
  const sessions = new Sessions(1_000, 'here', newBudget())
  const offset = sessions.record(['received'], TO_ALL, 0).at(-1) as string
  sessions.record(['between the sessions'], TO_ALL, 0)
  sessions.begin('a', 'a')
  sessions.save(sessionOf('a'), 0)
  sessions.record(['missed'], TO_ALL, 0)
  expect(recover(sessions, offset)).toEqual(['missed'])
})

it.each([
  [61_000, ['missed']],
  [61_001, undefined],
])('when a missed event is %i ms old, the replayed events are %j', (now, replayed) => {
  const [sessions, offset] = storeWithSession(now)
  sessions.record(['missed'], TO_ALL, 0)
  expect(recover(sessions, offset, now)).toEqual(replayed)
})

it.each([
  [EVENTS_MAX, EVENTS_MAX],
  [EVENTS_MAX + 1, undefined],
])('restores all of %i missed events or none', (count, restored) => {
  const [sessions, offset] = storeWithSession()
  for (let n = 0; n < count; n++) sessions.record([n], TO_ALL, 0)
  expect(recover(sessions, offset)?.length).toBe(restored)
})

it.each([
  [ROOM_CHANGES_MAX, ['missed']],
  [ROOM_CHANGES_MAX + 1, undefined],
])('after %i room changes of other clients, the replayed events are %j', (count, replayed) => {
  const [sessions, offset] = storeWithSession()
  sessions.record(['missed'], TO_ALL, 0)
  sessions.begin('b', 'b')
  for (let n = 0; n < count; n++) sessions.setMember('b', 'red', n % 2 === 0, 0)
  expect(recover(sessions, offset)).toEqual(replayed)
})

it('discards the oldest session when the store is full', () => {
  const [sessions] = storeWithSession()
  for (let n = 0; n < SESSIONS_MAX; n++) {
    sessions.begin(String(n), String(n))
    sessions.save(sessionOf(String(n)), 0)
  }
  expect([sessions.hasSocket('a'), sessions.hasSocket('0')]).toEqual([false, true])
})

it('replays exactly the missed events, and refuses only if one of them has expired', async () => {
  const room = fc.constantFrom('red', 'blue', 'green')
  const rooms = fc.uniqueArray(room, { maxLength: 2 })
  const step = fc.oneof(
    fc.record({ sid: fc.constantFrom('a', 'b'), room, isMember: fc.boolean() }),
    fc.record({ to: rooms, except: rooms }),
    fc.record({ waitMs: fc.constantFrom(1, 40_000) }),
  )
  const property = fc.property(fc.array(step, { size: 'medium', maxLength: 30 }), fc.nat(30), (steps, breakAt) => {
    const sessions = new Sessions(1_000, 'here', newBudget())
    for (const id of ['a', 'b']) sessions.begin(id, id)
    let offset = sessions.record(['first'], TO_ALL, 0).at(-1) as string
    let now = 0
    const joined = new Set<string>()
    const missed: { index: number; at: number }[] = []
    for (const [index, each] of steps.entries()) {
      if ('waitMs' in each) now += each.waitMs
      else if ('room' in each) {
        sessions.setMember(each.sid, each.room, each.isMember, now)
        if (each.sid === 'a') joined[each.isMember ? 'add' : 'delete'](each.room)
      } else {
        const data = sessions.record([index], { rooms: new Set(each.to), except: new Set(each.except) }, now)
        const isIn = (names: string[]): boolean => names.some((name) => joined.has(name))
        if (isIn(each.except) || (each.to.length > 0 && !isIn(each.to))) continue
        if (index < breakAt) offset = data.at(-1) as string
        else missed.push({ index, at: now })
      }
    }
    sessions.save(sessionOf('a'), now)
    const hasExpired = missed.some(({ at }) => now - at > 61_000)
    expect(recover(sessions, offset, now)).toEqual(hasExpired ? undefined : missed.map(({ index }) => index))
  })
  await fc.assert(property, { seed: 1, numRuns: 1_000 })
})
