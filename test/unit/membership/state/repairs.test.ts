/** Repairs for nodes that missed an update, so that they need not wait for the next push/pull after a lost packet. */
import { describe, expect, it } from 'vitest'
import { EMPTY_BYTES } from '../../../../src/base/bytes.ts'
import type { PushPull, WireState } from '../../../../src/membership/wire/messages.ts'
import { encodeTags } from '../../../../src/membership/wire/tags.ts'
import { SwimHarness, TextPayload } from '../../../support/membership/swim-harness.ts'
import { broadcastOf, newCluster } from '../../../support/registry/registry-cluster.ts'

const QUIET = { pushPullIntervalMs: 1e9, burstPacketsPerSecond: 0 }

function corrections(h: SwimHarness): string[] {
  return h.sent('alive').map(({ to, message }) => `${h.nameAt(to)}: ${message.node} ${message.incarnation}`)
}

it.each(['no packet', 'a short packet'])(
  'a dead member that a push/pull lists as alive is sent the incarnation to exceed, after %s',
  (before) => {
    const h = new SwimHarness({ config: QUIET })
    const list = (state: WireState, incarnation: number): PushPull => {
      return { type: 'pushPull', join: false, nodes: [h.pushNode('n', state, incarnation)], userState: EMPTY_BYTES }
    }
    h.request('b', list(2, 50))
    if (before !== 'no packet') h.receive('x', { type: 'nack', seqNo: 1 })
    h.request('b', list(0, 50))
    expect(h.sent('suspect').map(({ to, message }) => [to, message.node, message.incarnation])).toEqual([
      [h.at('n'), 'n', 50],
    ])
    h.receive('n', h.alive('n', 51))
    expect(h.state('n')).toBe('alive')
  },
)

describe('a stale suspect or dead message', () => {
  function accusable(): SwimHarness {
    const h = new SwimHarness({ config: QUIET })
    h.receive('a', h.alive('a', 1), h.alive('b', 7))
    h.settle('a', 'b')
    h.clear()
    return h
  }

  it('is answered with the refutation that its sender missed', () => {
    const h = accusable()
    h.receive('a', { type: 'suspect', node: 'b', incarnation: 5, from: 'a' })
    h.receive('a', { type: 'dead', node: 'b', incarnation: 6, from: 'a' })
    expect(corrections(h)).toEqual(['a: b 7', 'a: b 7'])
  })

  it('about this node is also answered, without raising the incarnation', () => {
    const h = accusable()
    h.receive('a', { type: 'suspect', node: 'me', incarnation: 99, from: 'a' })
    expect(corrections(h)).toEqual(['a: me 100'])
  })

  it('gets no correction if it is actually current or names an unknown member', () => {
    const h = accusable()
    h.receive('a', { type: 'suspect', node: 'b', incarnation: 7, from: 'a' })
    h.receive('a', { type: 'dead', node: 'nobody', incarnation: 1, from: 'a' })
    expect(corrections(h)).toEqual([])
  })

  it('is answered a bounded number of times per second', () => {
    const h = accusable()
    for (let i = 0; i < 500; i++) h.receive('a', { type: 'suspect', node: 'b', incarnation: 5, from: 'a' })
    expect(corrections(h)).toHaveLength(20)
  })

  it('is not answered if the alive message of the member is too large for a packet', () => {
    const h = accusable()
    h.receive('b', h.alive('b', 8, { meta: new Uint8Array(3_000) }))
    h.receive('a', { type: 'suspect', node: 'b', incarnation: 7, from: 'a' })
    expect(h.state('b')).toBe('alive')
    expect(corrections(h)).toEqual([])
  })
})

it('a user message gets a share of each packet, however many membership updates are queued', () => {
  const shoal = { meta: encodeTags({ _b: 'x' }) }
  const h = new SwimHarness({ config: QUIET, tags: { _b: 'me' }, payload: new TextPayload() })
  for (let i = 0; i < 300; i++) h.receive('m0', h.alive(`m${i}`, 1, shoal))
  h.clear()
  h.swim.broadcast(TextPayload.broadcast(`k:${'1'.repeat(200)}`), h.now)
  h.advance(250)
  expect(h.sent('user').length).toBeGreaterThan(0)
})

it('after a join that discovered a member, push/pull is repeated after one second and then at doubling intervals', () => {
  const h = new SwimHarness({ config: { ...QUIET, pushPullIntervalMs: 16_000 } })
  h.settleWith('a', 'b')
  const id = h.swim.join(h.address('a'), h.now)
  h.collect()
  h.answering.add('new')
  const nodes = [{ name: 'new', ...h.alive('new'), state: 0 as const }]
  const exchange = h.exchanges.at(-1)
  expect(exchange?.id).toBe(id)
  h.swim.handleExchange(
    id,
    { ok: true, message: { type: 'pushPull', join: false, nodes, userState: new Uint8Array() } },
    h.now,
  )
  h.collect()
  const start = h.now
  const at: number[] = []
  for (let seen = h.exchanges.length; h.now - start < 20_000; h.advance(100)) {
    for (const { id: next } of h.exchanges.slice(seen)) {
      at.push(h.now - start)
      h.swim.handleExchange(next, { ok: false, error: 'gone', door: 'refused' }, h.now)
    }
    seen = h.exchanges.length
  }
  expect(at.map((ms) => Math.round(ms / 1_000))).toEqual([1, 3, 7, 15])
})

it('a change that a peer lacks is gossiped again', () => {
  const [a, b] = newCluster('a', 'b')
  a!.provide({ service: 'users', status: 'running' }, 1)
  expect(broadcastOf(a!.drain())).toBeDefined() // The broadcast is not delivered, as if the packet were lost.
  a!.mergeState(b!.localState(new Uint8Array()))
  const again = broadcastOf(a!.drain())
  expect(again).toBeDefined()
  b!.handleMessage(again!)
  a!.mergeState(b!.localState(new Uint8Array()))
  expect(broadcastOf(a!.drain())).toBeUndefined()
})
