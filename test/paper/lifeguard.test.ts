import { expect, it } from 'vitest'
import { SwimHarness } from '../support/membership/swim-harness.ts'

/** Claims of "Lifeguard: Local Health Awareness for More Accurate Failure Detection" (DSN-W 2018, arXiv 1707.00788). */

// Lifeguard IV-A, local health aware probe: the multiplier is a saturating counter.
it('a refutation and a failed probe each raise the health score up to its maximum, and an answered probe lowers it', () => {
  const h = SwimHarness.among('a')
  h.receive('a', h.suspect('me', 100, 'a'))
  expect(h.swim.stats().healthScore).toBe(1)
  h.untilProbeOf('a')
  expect(h.swim.stats().healthScore).toBe(0)
  h.answering.delete('a')
  h.advanceUntil(() => h.state('a') === 'suspect', 10_000)
  expect(h.swim.stats().healthScore).toBe(1)
  for (let i = 0; i < 20; i++) h.receive('a', h.suspect('me', 200 + i, 'a'))
  expect(h.swim.stats().healthScore).toBe(7)
})

// Lifeguard IV-A: a node with poor local health probes more slowly.
it('the probe interval is multiplied by the health score plus one', () => {
  for (const score of [0, 2, 7]) {
    const h = SwimHarness.among('a', 'b', 'c', 'd')
    for (let i = 0; i < score; i++) h.receive('a', h.suspect('me', 100 + i, 'a'))
    h.answering.delete('b')
    h.swim.probeSoon('b', h.now)
    const probe = h.untilProbeOf('b', 0)
    h.advance(499)
    expect(h.sent('indirectPing')).toEqual([])
    h.advance(1) // The timeout of the direct ping is not scaled.
    expect(h.sent('indirectPing')).toHaveLength(3)
    h.advanceUntil(() => h.state('b') === 'suspect', 60_000)
    expect(h.now - probe.at).toBe(1_000 * (score + 1))
  }
})

// Lifeguard IV-B, local health aware suspicion: max - (max - min) * log(C + 1) / log(K + 1).
it.each([
  [0, 24_000],
  [1, 11_381],
  [2, 4_000],
  [3, 4_000],
])('with %i independent confirmations a suspicion lasts %i ms', (confirmations, lastsMs) => {
  const h = SwimHarness.among('a', 'b', 'c', 'd', 'e')
  const start = h.now
  h.receive('a', h.suspect('b', 1, 'a'))
  for (const from of ['c', 'd', 'e'].slice(0, confirmations)) h.receive(from, h.suspect('b', 1, from))
  h.advanceUntil(() => h.state('b') === 'dead', 60_000)
  expect(h.now - start).toBe(lastsMs)
})

// Lifeguard IV-B: the first K independent suspicions are gossiped again, later ones are not.
it('only the first K confirmations of a suspicion are gossiped again', () => {
  const h = SwimHarness.among('a', 'b', 'c', 'd', 'e')
  const relayed = (from: string): boolean => {
    h.clear()
    h.receive(from, h.suspect('b', 1, from))
    h.advance(2_000)
    return h.sent('suspect').some(({ message }) => message.from === from)
  }
  expect(['a', 'c', 'd', 'e'].map(relayed)).toEqual([true, true, true, false])
})
