/** A node that gets no replies may be isolated itself, so it does not broadcast that other members are dead. */
import { expect, it } from 'vitest'
import { EMPTY_BYTES } from '../../../../src/base/bytes.ts'
import { type HarnessOptions, SwimHarness } from '../../../support/membership/swim-harness.ts'

const PEERS = ['a', 'b', 'c', 'd', 'e']
const QUIET = { pushPullIntervalMs: 1e9 }
/** The minimum and maximum suspicion timeouts in a cluster of six. */
const SUSPICION_MS = { min: 4_000, max: 24_000 }

/** A healthy cluster of six, in which all peers stop answering this node. */
function isolatedNode(options: HarnessOptions = {}): SwimHarness {
  const h = new SwimHarness({ config: QUIET, ...options })
  h.settleWith(...PEERS)
  h.answering.clear()
  return h
}

function untilDead(h: SwimHarness, count: number): string[] {
  const dead = (): string[] => PEERS.filter((name) => h.state(name) === 'dead')
  h.advanceUntil(() => dead().length >= count, 120_000)
  return dead()
}

it('an isolated node declares members dead only in its own view, and broadcasts only suspicions', () => {
  const h = isolatedNode()
  const [first] = untilDead(h, 1)
  h.clear()
  h.advance(1_000)
  expect(h.sent('suspect').map(({ message }) => message.node)).toContain(first)
  untilDead(h, PEERS.length)
  expect(h.sent('dead')).toEqual([])
})

it('an isolated node broadcasts dead messages with memberlistOnly', () => {
  const h = isolatedNode({ memberlistOnly: true })
  untilDead(h, PEERS.length)
  expect(h.sent('dead')).not.toEqual([])
})

it('a node that receives pings but no replies declares no member dead until the pings stop', () => {
  const h = isolatedNode()
  for (let second = 0; second < 120; second++) {
    for (const name of PEERS) h.receive(name, { type: 'ping', seqNo: second, node: 'me', source: h.source(name) })
    h.advance(1_000)
  }
  expect(PEERS.map((name) => h.state(name))).toEqual(PEERS.map(() => 'suspect'))
  h.advance(SUSPICION_MS.max)
  expect(PEERS.map((name) => h.state(name))).toEqual(PEERS.map(() => 'dead'))
  expect(h.sent('dead')).toEqual([])
})

it('packets from non-members, such as a monitoring tool, do not prevent members from being declared dead', () => {
  const h = isolatedNode()
  for (let second = 0; second < 60; second++) {
    h.receive('monitor', { type: 'ping', seqNo: second, node: 'me', source: undefined })
    h.advance(1_000)
  }
  expect(PEERS.map((name) => h.state(name))).toEqual(PEERS.map(() => 'dead'))
})

it.each(['ack', 'nack'] as const)('one %s since the last two probes is enough to broadcast a dead message', (type) => {
  const h = isolatedNode()
  const answer = (): void =>
    h.receive('a', type === 'ack' ? { type, seqNo: 0, payload: EMPTY_BYTES } : { type, seqNo: 0 })
  for (let second = 0; second < 60 && deadMembers(h).length === 0; second++) {
    answer()
    h.advance(1_000)
  }
  expect(new Set(h.sent('dead').map(({ message }) => message.node))).toEqual(new Set(deadMembers(h)))
})

it('a reply over TCP ends the isolation, although no UDP reply arrives', () => {
  const h = isolatedNode()
  h.advanceUntil(() => h.swim.isUnanswered, 60_000)
  h.clear()
  h.advanceUntil(() => h.exchanges.length > 0, 60_000)
  expect(h.swim.isUnanswered).toBe(true)
  h.answer(h.exchanges[0]!, { type: 'ack', seqNo: h.sent('ping').at(-1)!.message.seqNo, payload: EMPTY_BYTES })
  expect(h.swim.isUnanswered).toBe(false)
})

function deadMembers(h: SwimHarness): string[] {
  return PEERS.filter((name) => h.state(name) === 'dead')
}

it('failed direct and indirect probes of a single member do not count as isolation', () => {
  const h = new SwimHarness({ config: { ...QUIET, awarenessMax: 1 } })
  h.settleWith(...PEERS)
  h.answering.delete('b') // The indirect pings get no nacks either.
  h.advanceUntil(() => h.state('b') === 'dead', 60_000)
  h.advance(1_000)
  expect(h.sent('dead').map(({ message }) => message.node)).toContain('b')
})

it('when the isolation ends, a suspect gets the minimum suspicion timeout again and is warned', () => {
  const h = isolatedNode()
  const suspects = (): string[] => PEERS.filter((name) => h.state(name) === 'suspect')
  h.advanceUntil(() => suspects().length > 0, 60_000)
  const [first] = suspects() as [string]
  const dueAt = h.now + SUSPICION_MS.max
  h.advance(dueAt - h.now - 100)
  expect(h.state(first)).toBe('suspect')
  h.clear()
  const answeredAt = h.now
  h.receive('e', { type: 'nack', seqNo: 0 })
  h.advance(SUSPICION_MS.min - 1)
  expect(h.state(first)).toBe('suspect')
  const warnings = h.packets.filter(
    ({ to, messages }) => to === h.at(first) && messages.length === 1 && messages[0]?.type === 'suspect',
  )
  expect(warnings.map(({ at }) => at - answeredAt)).toEqual(expect.arrayContaining([2_500, 3_250]))
  h.advance(1)
  expect(h.state(first)).toBe('dead')
})
