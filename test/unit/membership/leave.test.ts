import { expect, it } from 'vitest'
import { utf8Encode } from '../../../src/base/bytes.ts'
import { SwimHarness } from '../../support/membership/swim-harness.ts'

function leave(h: SwimHarness): void {
  h.swim.leave(h.now)
  h.collect()
}

it('a leave is broadcast up to the retransmit limit, and completes once after the last transmission', () => {
  const h = SwimHarness.among('a', 'b', 'c', 'd')
  leave(h)
  expect(h.sent('dead').length).toBe(4) // The first round reaches every member.
  expect(h.leftCount).toBe(0)
  h.advanceUntil(() => h.leftCount > 0, 5_000)
  expect(h.sent('dead').map(({ message }) => message)).toEqual(new Array(1 + 9).fill(h.dead('me', 100, 'me')))
  h.advance(5_000)
  expect(h.leftCount).toBe(1)
  expect(h.state('me')).toBe('left')
  expect(h.eventNames()).toEqual(['leave me'])
})

it('a leave is not delayed by other updates that this node has just broadcast', () => {
  const h = SwimHarness.among('a')
  for (let change = 0; change < 4; change++) {
    h.swim.updateMeta(utf8Encode(`${change}`), h.now)
    h.collect()
  }
  leave(h)
  h.advance(100)
  expect(h.leftCount).toBe(1)
})

it('a leave completes immediately if the node has no peers', () => {
  const h = SwimHarness.among()
  leave(h)
  expect(h.leftCount).toBe(1)
  expect(h.packets).toEqual([])
})

it('a leave completes when the last peer has left as well', () => {
  const h = SwimHarness.among('a')
  leave(h)
  h.receive('a', h.dead('a', 1, 'a'))
  h.advance(1_000)
  expect(h.leftCount).toBe(1)
})

it('a node that has left refutes nothing, but still answers pings', () => {
  const h = SwimHarness.among('a', 'b')
  leave(h)
  h.advance(1_000)
  h.clear()
  h.receive('a', h.suspect('me', 100, 'a'), h.dead('me', 200, 'a'), h.alive('me', 300, { meta: utf8Encode('x') }))
  h.advance(1_000)
  expect(h.swim.member('me')).toMatchObject({ state: 'left', incarnation: 100 })
  expect(h.sent('alive')).toEqual([])
  h.receive('a', { type: 'ping', seqNo: 8, node: 'me', source: undefined })
  expect(h.sent('ack').map(({ message }) => message.seqNo)).toEqual([8])
})

it('a change of tags after leaving does not bring the node back', () => {
  const h = SwimHarness.among('a', 'b')
  leave(h)
  h.advance(1_000)
  h.clear()
  h.swim.updateMeta(utf8Encode('new'), h.now)
  h.collect()
  h.advance(1_000)
  expect(h.state('me')).toBe('left')
  expect(h.sent('alive')).toEqual([])
})

it('a node that has left does not probe, gossip or start a push/pull', () => {
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1_000 } })
  h.settleWith('a', 'b')
  leave(h)
  h.advanceUntil(() => h.leftCount > 0, 5_000)
  h.answering.clear() // Peers may stop answering a node that has left.
  h.advance(20)
  h.clear()
  h.advance(120_000)
  expect(h.packets).toEqual([])
  expect(h.exchanges).toEqual([])
  expect(h.events).toEqual([])
})

it('a node that rejoins before its leave has completed stays alive and keeps probing', () => {
  const h = SwimHarness.among('a', 'b', 'c', 'd')
  leave(h)
  h.swim.rejoin(h.now)
  h.advance(5_000)
  expect([h.leftCount, h.state('me')]).toEqual([0, 'alive'])
  h.clear()
  h.advance(5_000)
  expect(h.sent('ping').length).toBeGreaterThan(2)
})

it('suspicion timers are paused while a node has left, and resume when it rejoins', () => {
  const h = SwimHarness.among('a', 'b', 'c')
  h.receive('b', h.suspect('a', 1, 'b'))
  leave(h)
  h.advanceUntil(() => h.leftCount > 0, 5_000)
  h.clear()
  h.advance(600_000)
  expect([h.events, h.sent('dead'), h.sent('suspect')]).toEqual([[], [], []])
  h.swim.rejoin(h.now)
  h.advance(3_000)
  expect(h.state('a')).toBe('suspect')
  h.answering.clear()
  h.advance(30_000)
  expect(h.state('a')).toBe('dead')
})

it('a probe that was in flight during a leave causes no suspicion after the rejoin', () => {
  const h = SwimHarness.among('a', 'b', 'c')
  h.answering.delete('a')
  h.untilProbeOf('a')
  leave(h)
  h.advanceUntil(() => h.leftCount > 0, 900)
  h.answering.add('a')
  h.advance(60_000)
  h.clear()
  h.swim.rejoin(h.now)
  h.advance(2_000)
  expect(h.eventNames()).toEqual(['join me'])
  expect(h.swim.stats().healthScore).toBe(0)
})
