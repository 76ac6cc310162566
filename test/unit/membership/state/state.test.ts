import { expect, it } from 'vitest'
import { utf8Encode } from '../../../../src/base/bytes.ts'
import { INCARNATION_MAX } from '../../../../src/membership/state/precedence.ts'
import { SwimHarness } from '../../../support/membership/swim-harness.ts'

it('the first alive message for a member causes one join event and is gossiped', () => {
  const h = new SwimHarness()
  h.receive('a', h.alive('a'))
  h.receive('a', h.alive('a'))
  expect(h.eventNames()).toEqual(['join a'])
  h.receive('b', h.alive('b'))
  h.receive('b', h.alive('a'))
  h.advance(300)
  expect(h.eventNames()).toEqual(['join a', 'join b'])
  expect(h.sent('alive').some(({ to, message }) => message.node === 'a' && to === h.at('b'))).toBe(true)
})

it('changed metadata causes an update event, but a higher incarnation alone does not', () => {
  const h = SwimHarness.among('a')
  h.receive('a', h.alive('a', 2))
  expect(h.eventNames()).toEqual([])
  h.receive('a', h.alive('a', 3, { meta: utf8Encode('web') }))
  expect(h.eventNames()).toEqual(['update a'])
  expect(h.swim.member('a')).toMatchObject({ incarnation: 3, tags: { role: 'web' } })
  h.receive('a', h.alive('a', 3, { meta: utf8Encode('other') }))
  h.receive('a', h.alive('a', 2, { meta: utf8Encode('older') }))
  expect(h.swim.member('a')?.tags['role']).toBe('web')
})

it('a member object is a frozen snapshot that later changes do not affect', () => {
  const h = SwimHarness.among('a')
  const before = h.swim.member('a')!
  expect(Object.isFrozen(before) && Object.isFrozen(before.tags)).toBe(true)
  h.receive('a', h.suspect('a', 1, 'x'))
  expect(before.state).toBe('alive')
  expect(h.state('a')).toBe('suspect')
})

it('an unconfirmed suspect is declared dead after the maximum suspicion timeout', () => {
  const h = SwimHarness.among('a', 'b', 'c', 'd') // `b` answers the probes of this node, which would otherwise confirm the suspicion.
  h.receive('a', h.suspect('b', 1, 'a'))
  const start = h.now
  h.advanceUntil(() => h.state('b') === 'dead', 60_000)
  expect(h.now - start).toBe(24_000) // With five members on a LAN, the maximum is 6 times the minimum of 4 s.
  h.advance(1_000)
  expect(h.sent('dead').map(({ message }) => message)).toContainEqual(h.dead('b', 1, 'me'))
  expect(h.eventNames()).toEqual(['suspect b', 'dead b'])
})

it.each([0, 2_500])('in a cluster of three, a suspicion lasts the minimum timeout plus a stall of %i ms', (stallMs) => {
  const h = SwimHarness.among('a', 'b')
  h.answering.delete('b')
  const start = h.now
  h.receive('a', h.suspect('b', 1, 'a'))
  h.advance(1_000)
  if (stallMs > 0) h.swim.handleStall(stallMs)
  h.advanceUntil(() => h.state('b') === 'dead', 60_000)
  expect(h.now - start).toBe(4_000 + stallMs)
})

it('an alive message clears a suspicion only if it has a higher incarnation', () => {
  const h = SwimHarness.among('a', 'b')
  h.receive('a', h.suspect('b', 1, 'a'))
  h.receive('b', h.alive('b', 1))
  expect(h.state('b')).toBe('suspect')
  h.receive('b', h.alive('b', 2))
  expect(h.state('b')).toBe('alive')
  h.advance(30_000)
  expect(h.eventNames()).toEqual(['suspect b', 'alive b'])
})

it('an answered ping alone does not clear a suspicion', () => {
  const h = SwimHarness.among('a', 'b')
  h.receive('a', h.suspect('b', 1, 'a'))
  h.untilProbeOf('b')
  expect(h.state('b')).toBe('suspect')
})

it('a suspicion of this node is refuted to all members immediately, and raises the health score', () => {
  const h = SwimHarness.among('a', 'b', 'c')
  h.receive('a', h.suspect('me', 100, 'a'))
  const refutations = h.sent('alive')
  expect(new Set(refutations.map(({ to }) => h.nameAt(to)))).toEqual(new Set(['a', 'b', 'c']))
  for (const { message } of refutations) expect(message).toMatchObject({ node: 'me', incarnation: 101 })
  expect(h.sent('suspect')).toEqual([])
  expect(h.swim.stats().healthScore).toBe(1)
  expect(h.state('me')).toBe('alive')
})

it('a refutation exceeds the received incarnation, even if that is far above the local one', () => {
  const h = SwimHarness.among('a')
  h.receive('a', h.dead('me', 5_000, 'a'))
  expect(h.swim.member('me')).toMatchObject({ state: 'alive', incarnation: 5_001 })
  h.receive('a', h.alive('me', 6_000))
  expect(h.swim.member('me')).toMatchObject({ state: 'alive', incarnation: 6_001 })
})

it('messages about an older incarnation of this node, and its own current alive message, are ignored', () => {
  const h = SwimHarness.among('a')
  h.receive('a', h.suspect('me', 99, 'a'), h.dead('me', 99, 'a'), h.alive('me', 99, { meta: utf8Encode('former') }))
  h.receive('a', h.alive('me', 100))
  expect(h.swim.member('me')?.incarnation).toBe(100)
  expect(h.swim.stats().healthScore).toBe(0)
})

it('an alive message about this node with its incarnation but other content is refuted and reported', () => {
  const h = SwimHarness.among('a')
  h.receive('a', h.alive('me', 100, { meta: utf8Encode('former life') }))
  expect(h.swim.member('me')?.incarnation).toBe(101)
  expect(h.notices).toMatchObject([{ kind: 'foreign-self', address: '10.0.0.1:7946' }])
  h.receive('a', h.alive('me', 101, { vsn: Uint8Array.of(1, 5, 2, 2, 5, 4) }))
  expect(h.swim.member('me')?.incarnation).toBe(102)
})

it('the name of this node at another address is a conflict, and is neither refuted nor gossiped', () => {
  const h = SwimHarness.among('a')
  h.receive('a', h.alive('me', 500, { addr: Uint8Array.of(10, 9, 9, 9) }))
  h.advance(1_000)
  expect(h.swim.member('me')).toMatchObject({ incarnation: 100, address: '10.0.0.1:7946' })
  expect(h.notices).toMatchObject([{ kind: 'foreign-self', address: '10.9.9.9:7946' }])
  expect(h.eventNames()).toEqual(['conflict me'])
  expect(h.sent('alive')).toEqual([])
})

it('a dead member is revived only by a higher incarnation', () => {
  const h = SwimHarness.among('a', 'b')
  h.receive('a', h.dead('b', 1, 'a'))
  expect(h.state('b')).toBe('dead')
  h.receive('b', h.alive('b', 1))
  expect(h.state('b')).toBe('dead')
  h.receive('b', h.alive('b', 2))
  expect(h.eventNames()).toEqual(['dead b', 'join b'])
})

it('a member that declares itself dead has left, left never becomes dead, and dead becomes left only by its own message', () => {
  const h = SwimHarness.among('a', 'b')
  h.receive('a', h.dead('a', 1, 'a'))
  h.receive('b', h.dead('b', 1, 'a'))
  expect([h.state('a'), h.state('b')]).toEqual(['left', 'dead'])
  h.receive('b', h.dead('b', 0, 'b'), h.dead('b', 7, 'a'), h.dead('a', 7, 'b'), h.suspect('a', 7, 'b'))
  expect([h.state('a'), h.state('b')]).toEqual(['left', 'dead'])
  h.receive('b', h.dead('b', 7, 'b'), h.dead('b', 7, 'b'))
  expect(h.state('b')).toBe('left')
  expect(h.eventNames()).toEqual(['leave a', 'dead b', 'leave b'])
})

it('a suspect may still leave', () => {
  const h = SwimHarness.among('a', 'b')
  h.receive('a', h.suspect('b', 1, 'a'), h.dead('b', 1, 'b'))
  expect(h.state('b')).toBe('left')
  h.advance(60_000)
  expect(h.eventNames()).toEqual(['suspect b', 'leave b'])
})

it('a member that left can rejoin at another address immediately', () => {
  const h = SwimHarness.among('a', 'b')
  h.receive('b', h.dead('b', 1, 'b'))
  h.receive('b', h.alive('b', 2, { port: 9_999 }))
  expect(h.swim.member('b')).toMatchObject({ state: 'alive', address: '10.0.0.3:9999' })
  expect(h.eventNames()).toEqual(['leave b', 'join b'])
})

it('a dead member can rejoin at another address only after the reclaim time', () => {
  const h = SwimHarness.among('a', 'b')
  h.receive('a', h.dead('b', 1, 'a'))
  h.advance(29_999)
  h.receive('b', h.alive('b', 2, { port: 9_999 }))
  expect(h.state('b')).toBe('dead')
  expect(h.swim.stats().drops['address-conflict']).toBe(1)
  h.advance(1)
  h.receive('b', h.alive('b', 2, { port: 9_999 }))
  expect(h.swim.member('b')).toMatchObject({ state: 'alive', address: '10.0.0.3:9999' })
})

it.each(['alive', 'suspect'])('a member that is %s keeps its address if another address claims its name', (state) => {
  const h = SwimHarness.among('a', 'b')
  if (state === 'suspect') h.receive('a', h.suspect('b', 1, 'a'))
  h.clear()
  h.receive('x', h.alive('b', 9, { addr: Uint8Array.of(10, 9, 9, 9) }))
  expect(h.swim.member('b')).toMatchObject({ state, incarnation: 1, address: '10.0.0.3:7946' })
  expect(h.eventNames()).toEqual(['conflict b'])
})

it('updates with a stale incarnation, and suspect or dead messages about unknown members, are ignored', () => {
  const h = SwimHarness.among('a', 'b')
  h.receive('b', h.alive('b', 5))
  h.settle('a', 'b')
  h.receive('a', h.alive('b', 4), h.suspect('b', 4, 'a'), h.dead('b', 4, 'a'), h.dead('b', 4, 'b'))
  h.receive('a', h.suspect('nobody', 1, 'a'), h.dead('nobody', 1, 'a'))
  expect(h.state('b')).toBe('alive')
  expect(h.events).toEqual([])
  expect(h.swim.member('nobody')).toBeUndefined()
  expect(h.swim.stats().queued.rumours).toBe(0)
})

it('an incarnation near the end of its range is neither applied nor relayed nor refuted', () => {
  const h = SwimHarness.among('a', 'b')
  const mad = 0xf000_0001
  h.receive('a', h.alive('b', mad), h.alive('new', mad), h.suspect('b', mad, 'a'), h.dead('b', mad, 'a'))
  h.receive('a', h.suspect('me', mad, 'a'), h.dead('me', mad, 'a'), h.alive('me', mad))
  expect(h.swim.member('b')).toMatchObject({ state: 'alive', incarnation: 1 })
  expect(h.swim.member('me')?.incarnation).toBe(100)
  expect(h.swim.member('new')).toBeUndefined()
  expect(h.swim.stats()).toMatchObject({ drops: { 'bad-incarnation': 7 }, queued: { rumours: 0 } })
  h.receive('a', h.alive('b', mad - 1))
  expect(h.swim.member('b')?.incarnation).toBe(mad - 1)
})

it('dead and left members are removed after reapAfterMs, with a reap event', () => {
  const h = new SwimHarness({ config: { reapAfterMs: 60_000, pushPullIntervalMs: 1e9 } })
  h.settleWith('a', 'b', 'c')
  h.receive('a', h.dead('b', 1, 'a'), h.dead('c', 1, 'c'))
  h.advance(59_000)
  expect(h.state('b')).toBe('dead')
  h.advance(17_000)
  expect(h.swim.members().map(({ name }) => name)).toEqual(['me', 'a'])
  expect(h.eventNames()).toEqual(['dead b', 'leave c', 'reap b', 'reap c'])
})

it('a change of the local tags is broadcast with a higher incarnation', () => {
  const h = SwimHarness.among('a', 'b')
  h.swim.updateMeta(utf8Encode('db'), h.now)
  h.collect()
  expect(h.sent('alive').map(({ message }) => [message.node, message.incarnation])).toContainEqual(['me', 101])
  expect(h.eventNames()).toEqual(['update me'])
})

it('a suspect or dead message at the maximum incarnation is dropped, and one just below it can still be refuted', () => {
  const h = new SwimHarness()
  h.settleWith('a')
  h.clear()
  for (const message of [h.suspect('a', INCARNATION_MAX, 'x'), h.dead('a', INCARNATION_MAX, 'x')])
    h.receive('x', message)
  expect([h.state('a'), h.swim.stats().drops['bad-incarnation']]).toEqual(['alive', 2])
  h.receive('x', h.suspect('a', INCARNATION_MAX - 1, 'x'))
  expect(h.state('a')).toBe('suspect')
  h.receive('a', h.alive('a', INCARNATION_MAX))
  expect(h.state('a')).toBe('alive')
  h.receive('x', h.suspect('me', INCARNATION_MAX - 1, 'x'))
  expect(h.swim.member('me')).toMatchObject({ state: 'alive', incarnation: INCARNATION_MAX })
  h.receive('x', h.alive('me', INCARNATION_MAX, { meta: utf8Encode('forged') }))
  expect(h.swim.member('me')?.incarnation).toBe(INCARNATION_MAX)
})

it('a member that a push/pull lists as dead at the maximum incarnation can still join', () => {
  const h = SwimHarness.among('a')
  const nodes = [h.pushNode('new', 2, INCARNATION_MAX)]
  h.request('a', { type: 'pushPull', join: false, nodes, userState: new Uint8Array() })
  h.receive('new', h.alive('new', 7))
  expect(h.state('new')).toBe('alive')
})

it('a full table evicts left and unverified dead members before a live member that has just joined', () => {
  for (let seed = 1; seed <= 20; seed++) {
    const h = new SwimHarness({ seed, config: { memberMax: 6, pushPullIntervalMs: 1e9 } })
    h.settleWith('proven', 'gone')
    h.receive('gone', h.dead('gone', 1, 'gone'))
    h.receive('x', h.alive('fresh'), h.alive('lost'), h.dead('lost', 1, 'x'), h.alive('other'))
    h.clear()
    h.receive('x', h.alive('new1'))
    h.receive('x', h.alive('new2'))
    const reaped = h.events.filter(({ type }) => type === 'reap').map(({ member }) => member.name)
    expect(reaped.sort(), `seed ${seed}`).toEqual(['gone', 'lost'])
  }
})

it('forget removes dead and left members, but keeps live members and this node', () => {
  const h = SwimHarness.among('a', 'dead', 'left')
  h.receive('a', h.dead('dead', 1, 'a'), h.dead('left', 1, 'left'))
  h.advanceUntil(() => h.state('dead') === 'dead', 60_000)
  h.clear()
  for (const name of ['me', 'a', 'dead', 'left', 'unknown']) h.swim.forget(name, h.now)
  h.collect()
  expect(h.eventNames()).toEqual(['reap dead', 'reap left'])
  expect(
    h.swim
      .members()
      .map(({ name }) => name)
      .sort(),
  ).toEqual(['a', 'me'])
})

it('forget sends overdue gossip without waiting for the timer, as other inputs do', () => {
  const h = SwimHarness.among('a', 'b')
  h.receive('b', h.dead('b', 1, 'b'))
  h.clear()
  h.swim.forget('b', h.now + h.config.gossipIntervalMs)
  h.collect()
  expect(h.sent('dead')).toMatchObject([{ to: h.at('a'), message: { node: 'b' } }])
})
