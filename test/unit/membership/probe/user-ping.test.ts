import { expect, it } from 'vitest'
import { PINGS_MAX } from '../../../../src/membership/probe/user-ping.ts'
import { SwimHarness } from '../../../support/membership/swim-harness.ts'

it('a user ping reports its round-trip time and updates the rtt of the member', () => {
  const h = SwimHarness.among('a', 'b')
  h.answering.clear()
  const id = h.ping('a', 400)
  const [sent] = h.sent('ping')
  expect(sent).toMatchObject({ to: h.at('a'), message: { node: 'a' } })
  h.advance(80)
  h.ack('a', sent!.message.seqNo)
  expect(h.pinged).toEqual([{ id, rttMs: 80 }])
  expect(h.swim.member('a')?.rtt).toBeCloseTo(10)
  h.advance(1_000)
  expect(h.pinged).toHaveLength(1)
})

it('an unanswered user ping ends at its timeout and triggers an immediate probe', () => {
  const h = SwimHarness.among('a', 'b', 'c')
  h.untilProbeOf('b')
  h.answering.delete('a')
  h.clear()
  const id = h.ping('a', 300)
  h.advance(299)
  expect(h.pinged).toEqual([])
  h.advance(1)
  expect(h.pinged).toEqual([{ id, rttMs: undefined }])
  expect(h.sent('ping').filter(({ message }) => message.node === 'a')).toHaveLength(2)
})

it('a member that answers a user ping is not suspected by a concurrent probe', () => {
  const h = SwimHarness.among('a', 'b')
  h.answering.clear()
  h.untilProbeOf('a')
  h.advance(700)
  h.ping('a', 400)
  h.ack('a', h.sent('ping').at(-1)!.message.seqNo)
  h.advance(900)
  expect(h.state('a')).toBe('alive')
})

it('a user ping to a suspect carries the suspicion, so that the suspect can refute it', () => {
  const h = SwimHarness.among('a', 'b')
  h.receive('b', h.suspect('a', 1, 'b'))
  h.clear()
  h.ping('a', 400)
  expect(h.packets[0]!.messages.map(({ type }) => type)).toEqual(['ping', 'suspect'])
})

it('a dead member that answers a user ping triggers a push/pull', () => {
  const h = SwimHarness.among('a', 'b')
  h.receive('b', h.dead('a', 1, 'b'))
  h.exchanges = []
  h.ping('a', 400)
  expect(h.pinged).toHaveLength(1)
  expect(h.exchanges.map(({ to }) => to)).toEqual([h.address('a')])
})

it('user pings are refused for unknown members and above the concurrency limit', () => {
  const h = SwimHarness.among('a')
  h.answering.clear()
  expect(h.ping('nobody', 100)).toBeUndefined()
  for (let i = 0; i < PINGS_MAX; i++) expect(h.ping('a', 100)).toBeDefined()
  expect(h.ping('a', 100)).toBeUndefined()
  h.advance(100)
  expect(h.pinged).toHaveLength(PINGS_MAX)
  expect(h.ping('a', 100)).toBeDefined()
})

it('a stall extends the timeout of a user ping', () => {
  const h = SwimHarness.among('a')
  h.answering.clear()
  h.ping('a', 100)
  h.swim.handleStall(500)
  h.advance(599)
  expect(h.pinged).toEqual([])
  h.advance(1)
  expect(h.pinged).toHaveLength(1)
})

it('a node whose ping to itself is lost does not probe itself', () => {
  const h = SwimHarness.among('a')
  h.ping('me', 100)
  h.clear()
  h.advance(5_000)
  expect(h.pinged).toEqual([{ id: expect.any(Number), rttMs: undefined }])
  expect(h.sent('ping').filter(({ message }) => message.node === 'me')).toEqual([])
  expect(h.swim.member('me')?.incarnation).toBe(100)
})
