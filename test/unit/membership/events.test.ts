/** The conditions under which each member event fires, and the order of events. */
import { describe, expect, it } from 'vitest'
import { utf8Encode } from '../../../src/base/bytes.ts'
import { WIRE_STATE } from '../../../src/membership/wire/messages.ts'
import { encodeTags } from '../../../src/membership/wire/tags.ts'
import { SwimHarness } from '../../support/membership/swim-harness.ts'

const ELSEWHERE = { addr: Uint8Array.of(10, 9, 9, 9) }
const meta = (boot: string) => ({ meta: encodeTags({ _b: boot }) })

it('update fires for changed tags but not for a new incarnation or version, and follows alive if a suspicion ends', () => {
  const h = SwimHarness.among('a', 'b')
  h.receive('b', h.alive('b', 2, { vsn: Uint8Array.of(1, 5, 3, 0, 0, 0) }), h.alive('b', 3))
  expect(h.eventNames()).toEqual([])
  h.receive('b', h.alive('b', 4, { meta: utf8Encode('web') }))
  h.receive('a', h.suspect('b', 4, 'a'))
  h.receive('b', h.alive('b', 5, { meta: utf8Encode('db') }))
  expect(h.eventNames()).toEqual(['update b', 'suspect b', 'alive b', 'update b'])
})

it('conflict fires once for each newer claim from another address, and carries the current owner of the name', () => {
  const h = SwimHarness.among('a', 'b')
  for (let i = 0; i < 3; i++) h.receive('x', h.alive('b', 9, ELSEWHERE))
  h.receive('x', h.alive('b', 1, ELSEWHERE)) // This claim is stale, because its incarnation is not higher.
  h.receive('x', h.alive('b', 10, ELSEWHERE))
  expect(h.eventNames()).toEqual(['conflict b', 'conflict b'])
  expect(h.events[0]?.member).toMatchObject({ address: '10.0.0.3:7946', state: 'alive' })
})

it('the local node emits update for new tags, leave and join once each, and nothing for a refutation', () => {
  const h = SwimHarness.among('a')
  h.swim.updateMeta(utf8Encode('web'), h.now)
  h.receive('a', h.suspect('me', 101, 'a'))
  h.swim.leave(h.now)
  h.advance(5_000)
  h.swim.leave(h.now)
  h.swim.rejoin(h.now)
  h.swim.rejoin(h.now)
  h.collect()
  expect(h.eventNames()).toEqual(['update me', 'leave me', 'join me'])
})

describe('a node that rejoins after leaving', () => {
  it('announces its current tags to all members with a higher incarnation, and can leave again', () => {
    const h = SwimHarness.among('a', 'b')
    h.swim.leave(h.now)
    h.advance(5_000)
    expect(h.leftCount).toBe(1)
    h.clear()
    h.swim.updateMeta(utf8Encode('new role'), h.now)
    h.swim.rejoin(h.now)
    h.collect()
    h.advance(1_000)
    const announcements = h.sent('alive').filter(({ message }) => message.node === 'me')
    expect(new Set(announcements.map(({ to }) => h.nameAt(to)))).toEqual(new Set(['a', 'b']))
    for (const { message } of announcements) {
      expect(message).toMatchObject({ incarnation: 101, meta: utf8Encode('new role') })
    }
    expect(h.swim.stats().live).toBe(3)
    h.swim.leave(h.now)
    h.collect()
    h.advance(5_000)
    expect(h.leftCount).toBe(1)
    expect(h.sent('dead').map(({ message }) => message)).toContainEqual(h.dead('me', 101, 'me'))
  })

  it('refutes dead messages again', () => {
    const h = SwimHarness.among('a')
    h.swim.leave(h.now)
    h.receive('a', h.dead('me', 100, 'me'))
    h.swim.rejoin(h.now)
    h.receive('a', h.dead('me', 700, 'a'))
    expect(h.swim.member('me')).toMatchObject({ state: 'alive', incarnation: 701 })
  })
})

describe('the known incarnation of a member never decreases', () => {
  it.each([
    ['a later death', 'dead', (h: SwimHarness) => h.dead('b', 9, 'x')],
    ['a later leave', 'left', (h: SwimHarness) => h.dead('b', 9, 'b')],
    ['a later suspicion', 'dead', (h: SwimHarness) => h.suspect('b', 9, 'x')],
  ])('%s of a dead member overrides alive messages up to its incarnation', (_what, state, evidence) => {
    const h = SwimHarness.among('a', 'b')
    h.receive('a', h.dead('b', 1, 'a'), evidence(h))
    h.receive('a', h.alive('b', 9), h.alive('b', 5))
    expect(h.swim.member('b')).toMatchObject({ state, incarnation: 9 })
    h.receive('b', h.alive('b', 10))
    expect(h.state('b')).toBe('alive')
  })

  it('a newer suspicion raises the incarnation, whether it comes from the same accuser or from another', () => {
    const h = SwimHarness.among('a', 'b')
    h.receive('a', h.suspect('b', 1, 'a'), h.suspect('b', 5, 'a'))
    h.receive('b', h.alive('b', 4))
    expect(h.swim.member('b')).toMatchObject({ state: 'suspect', incarnation: 5 })
    h.receive('a', h.suspect('b', 7, 'x'))
    expect(h.swim.member('b')).toMatchObject({ state: 'suspect', incarnation: 7 })
  })

  it.each([
    ['dead in a list', WIRE_STATE.dead],
    ['left in a list', WIRE_STATE.left],
  ])(
    'a stale alive message for a member known only as %s is ignored, and the member is sent the incarnation to exceed',
    (_w, state) => {
      const h = SwimHarness.among('a')
      h.request('a', { type: 'pushPull', join: false, nodes: [h.pushNode('b', state, 9)], userState: new Uint8Array() })
      h.clear()
      h.receive('a', h.alive('b', 9), h.alive('b', 3))
      expect(h.state('b')).toBeUndefined()
      expect(h.sent('suspect').map(({ to, message }) => [h.nameAt(to), message.incarnation])).toEqual([
        ['b', 9],
        ['b', 9],
      ])
      h.receive('b', h.alive('b', 10))
      expect(h.state('b')).toBe('alive')
    },
  )

  it('an unknown member that was suspected can still join with the same incarnation', () => {
    const h = SwimHarness.among('a')
    h.receive('a', h.suspect('b', 9, 'a'), h.alive('b', 8))
    expect(h.state('b')).toBeUndefined()
    h.receive('b', h.alive('b', 9))
    expect(h.state('b')).toBe('alive')
  })

  it('a stale alive message does not revive a reaped member', () => {
    const h = new SwimHarness({ config: { reapAfterMs: 60_000, pushPullIntervalMs: 1e9 } })
    h.settleWith('a', 'b')
    h.receive('a', h.dead('b', 5, 'a'))
    h.advance(76_000)
    expect(h.state('b')).toBeUndefined()
    h.receive('a', h.alive('b', 5))
    expect(h.state('b')).toBeUndefined()
  })

  it('a lower incarnation at another address revives a memberlist node that left, but not a shoal node', () => {
    const h = SwimHarness.among('a')
    h.receive('b', h.alive('b', 9, meta('1')), h.dead('b', 9, 'b'), h.alive('c', 9), h.dead('c', 9, 'c'))
    h.receive('a', h.alive('b', 4, { ...ELSEWHERE, ...meta('0') }), h.alive('c', 1, ELSEWHERE))
    expect([h.state('b'), h.state('c')]).toEqual(['left', 'alive'])
    h.receive('b', h.alive('b', 10, { ...ELSEWHERE, ...meta('2') }))
    expect(h.swim.member('b')).toMatchObject({ state: 'alive', address: '10.9.9.9:7946' })
  })
})
