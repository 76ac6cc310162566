/** Name conflict resolution on a single node. `test/sim/membership/name-conflicts.test.ts` covers whole clusters. */
import { expect, it } from 'vitest'
import { EMPTY_BYTES } from '../../../../src/base/bytes.ts'
import type { PushNodeState, PushPull } from '../../../../src/membership/wire/messages.ts'
import { encodeTags } from '../../../../src/membership/wire/tags.ts'
import { type ExchangeEffect, SwimHarness } from '../../../support/membership/swim-harness.ts'

const RIVAL = Uint8Array.of(10, 0, 7, 7)

function listOf(...nodes: readonly PushNodeState[]): PushPull {
  return { type: 'pushPull', join: false, nodes, userState: EMPTY_BYTES }
}

const settled = (h: SwimHarness): unknown[] => h.notices.flatMap((n) => (n.kind === 'name-settled' ? [n.outcome] : []))

/**
 * One seed lists this node's name at another address, where a rival answers. The join through a second seed is still
 * waiting for the merge hook.
 */
function contested(): { h: SwimHarness; other: ExchangeEffect } {
  const asks = { members: false, merges: true }
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9 }, tags: { _b: '9' }, asks })
  h.swim.join(h.address('one'), h.now)
  h.swim.join(h.address('other'), h.now)
  h.collect()
  const [previewOne, previewOther] = h.exchanges
  h.answer(previewOne!, listOf(h.pushNode('one', 0)))
  h.judge()
  const joinOne = h.exchanges.at(-1)!
  h.answer(previewOther!, listOf(h.pushNode('other', 0)))
  h.answer(joinOne, listOf(h.pushNode('one', 0), { ...h.pushNode('me', 0, 200, encodeTags({ _b: '1' })), addr: RIVAL }))
  h.ack('rival', h.sent('ping').find(({ to }) => to === '10.0.7.7:7946')!.message.seqNo)
  return { h, other: previewOther! }
}

it('a joining node does not give up its name to a live rival while another join waits for the merge hook', () => {
  const { h } = contested()
  h.advance(1_000)
  expect([settled(h), h.swim.nameContest(h.now)]).toEqual([[], 'open'])
  h.judge()
  h.answer(h.exchanges.at(-1)!, listOf(h.pushNode('other', 0)))
  h.advance(200)
  expect(settled(h)).toEqual([]) // The node has joined, so the boot IDs decide, and the rival is pinged again.
})

it('a joining node gives up its name when the merge hook refuses its remaining join', () => {
  const { h } = contested()
  h.judge('no')
  h.advance(200)
  expect(settled(h)).toEqual(['lost'])
})

it.each([
  ['its name from a dead earlier process', 30_000, 'freed'],
  ['no name if deadNodeReclaimMs is 0', 0, undefined],
])('a joining node reclaims %s', (_what, deadNodeReclaimMs, outcome) => {
  const h = new SwimHarness({ config: { deadNodeReclaimMs }, tags: { _b: '9' } })
  h.swim.join(h.address('one'), h.now)
  h.collect()
  h.answer(h.exchanges[0]!, listOf(h.pushNode('one', 0), { ...h.pushNode('me', 2, 200), addr: RIVAL }))
  h.advance(2_500)
  expect(settled(h)).toEqual(outcome === undefined ? [] : [outcome])
  const left = h.sent('dead').filter(({ message }) => message.node === 'me' && message.from === 'me')
  expect(left.length > 0).toBe(outcome !== undefined)
})

it('a restarted node backs off its reclaim attempts if an agent never frees the name of a dead member', () => {
  const h = new SwimHarness({ tags: { _b: '9' } })
  h.settleWith('agent')
  const stale = listOf(h.pushNode('agent', 0), { ...h.pushNode('me', 2, 90), addr: RIVAL })
  for (let minute = 0; minute < 240; minute++) {
    h.request('agent', stale)
    h.advance(60_000)
  }
  const minutesWithAttempts = new Set(h.sent('dead').map(({ at }) => Math.floor(at / 60_000)))
  expect(minutesWithAttempts.size).toBeGreaterThan(5)
  expect(minutesWithAttempts.size).toBeLessThan(20)
})
