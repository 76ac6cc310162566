import { expect, it } from 'vitest'
import { utf8Encode } from '../../src/base/bytes.ts'
import { SwimHarness } from '../support/membership/swim-harness.ts'

/** Claims of "SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol" (DSN 2002). */

const CONFIG = { pushPullIntervalMs: 1e9 }

function clusterOf(size: number, seed = 1): SwimHarness {
  const h = new SwimHarness({ config: CONFIG, seed })
  h.settleWith(...Array.from({ length: size - 1 }, (_, i) => `m${i}`))
  return h
}

// SWIM 4.3: round-robin selection over a list that is shuffled after each round.
it('a member is probed again within 2n - 1 protocol periods', () => {
  for (let seed = 1; seed <= 10; seed++) {
    const n = 9
    const h = clusterOf(n + 1, seed)
    h.advance(100_000)
    for (let i = 0; i < n; i++) {
      const at = h
        .sent('ping')
        .filter(({ message }) => message.node === `m${i}`)
        .map((ping) => ping.at)
      for (let k = 1; k < at.length; k++)
        expect(at[k]! - at[k - 1]!, `seed ${seed}`).toBeLessThanOrEqual((2 * n - 1) * 1_000)
      expect(at.length).toBeGreaterThanOrEqual(10)
    }
  }
})

// SWIM 3.1: the load a failure adds is k requests, whatever the size of the group.
it('an unanswered ping causes k indirect pings, whatever the cluster size', () => {
  for (const size of [6, 60]) {
    const h = clusterOf(size)
    h.answering.delete('m2')
    h.swim.probeSoon('m2', h.now)
    h.advance(600)
    expect(h.sent('indirectPing')).toHaveLength(3)
  }
})

// SWIM 4.2: only the member itself raises its incarnation.
it('a suspicion does not raise the incarnation of the suspected member', () => {
  const h = clusterOf(4)
  h.receive('m0', h.suspect('m1', 1, 'm0'))
  h.advance(1_000)
  expect(h.swim.member('m1')?.incarnation).toBe(1)
  for (const { message } of h.sent('suspect')) expect(message.incarnation).toBe(1)
})

// SWIM 4.1: updates are piggybacked on pings and acks.
it('an update is piggybacked on an ack', () => {
  const h = new SwimHarness({ config: { ...CONFIG, burstPacketsPerSecond: 0 } })
  h.settleWith('a', 'b')
  h.receive('a', h.alive('a', 2, { meta: utf8Encode('x') }))
  h.clear()
  h.receive('b', { type: 'ping', seqNo: 1, node: 'me', source: h.source('b') })
  expect(h.packets[0]!.messages.map(({ type }) => type)).toEqual(['ack', 'alive'])
})

// SWIM 4.1: each update is piggybacked at most lambda * log n times. Shoal sends more in groups of up to a few hundred.
it.each([
  [4, 9],
  [20, 12],
  [150, 12],
])('in a group of %i an update is sent at most %i times', (size, limit) => {
  const h = clusterOf(size)
  h.advance(10_000) // Waits for the end of the mass start, during which updates are sent less often.
  h.clear()
  h.receive('m0', h.alive('m0', 2))
  h.advance(20_000)
  expect(h.sent('alive').filter(({ message }) => message.node === 'm0')).toHaveLength(limit)
})
