import { describe, expect, it } from 'vitest'
import { EMPTY_BYTES } from '../../../../src/base/bytes.ts'
import { type PushNodeState, WIRE_STATE } from '../../../../src/membership/wire/messages.ts'
import { decodePushPull, SwimHarness } from '../../../support/membership/swim-harness.ts'

const MINUTE_MS = 60_000

/** A node with the live member `a`. The member `left` has left and `dead` has died, both this long ago. */
function afterDepartures(agoMs: number): SwimHarness {
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9 } })
  h.settleWith('a', 'left', 'dead')
  for (const name of ['left', 'dead']) h.answering.delete(name)
  h.receive('a', h.dead('left', 1, 'left'), h.dead('dead', 1, 'a'))
  h.advance(agoMs)
  for (const exchange of h.exchanges.splice(0)) h.fail(exchange)
  h.clear()
  return h
}

function namesIn(bytes: Uint8Array): string[] {
  return decodePushPull(bytes)
    .nodes.map(({ name }) => name)
    .sort()
}

function requestToA(h: SwimHarness): string[] {
  h.swim.syncWith('a', h.now)
  h.collect()
  return namesIn(h.exchanges.at(-1)!.bytes)
}

function replyTo(h: SwimHarness, nodes: PushNodeState[]): string[] {
  return namesIn(h.request('a', { type: 'pushPull', join: false, nodes, userState: EMPTY_BYTES })!)
}

describe('members that died or left', () => {
  it('are in every push/pull for ten minutes', () => {
    const h = afterDepartures(9 * MINUTE_MS)
    expect(requestToA(h)).toEqual(['a', 'dead', 'left', 'me'])
    expect(replyTo(h, [h.pushNode('a', WIRE_STATE.alive, 1)])).toEqual(['a', 'dead', 'left', 'me'])
  })

  it('are omitted after that, even if the peer still sends them, but stay in the member table', () => {
    const h = afterDepartures(11 * MINUTE_MS)
    expect(requestToA(h)).toEqual(['a', 'me'])
    const nodes = [h.pushNode('left', WIRE_STATE.left, 1), h.pushNode('dead', WIRE_STATE.dead, 1)]
    expect(replyTo(h, nodes)).toEqual(['a', 'me'])
    expect([h.state('left'), h.state('dead')]).toEqual(['left', 'dead'])
  })

  it.each(['left', 'dead'])('are reported to a peer that lists them as alive, and do not return: %s', (name) => {
    const h = afterDepartures(11 * MINUTE_MS)
    expect(replyTo(h, [h.pushNode(name, WIRE_STATE.alive, 1)])).toEqual(['a', name, 'me'])
    expect(h.state(name)).toBe(name)
  })

  it('are all sent to a dead member, which may be on the other side of a partition', () => {
    const h = afterDepartures(11 * MINUTE_MS)
    h.advanceUntil(() => h.exchanges.length > 0, 30 * MINUTE_MS)
    expect(h.exchanges[0]!.to).toEqual(h.address('dead'))
    expect(namesIn(h.exchanges[0]!.bytes)).toEqual(['a', 'dead', 'left', 'me'])
  })

  it('are all sent to a tool that only reads the list', () => {
    expect(replyTo(afterDepartures(11 * MINUTE_MS), [])).toEqual(['a', 'dead', 'left', 'me'])
  })
})
