import { expect, it } from 'vitest'
import { utf8Encode } from '../../../../src/base/bytes.ts'
import type { Alive, Dead, User } from '../../../../src/membership/wire/messages.ts'
import { encodeTags } from '../../../../src/membership/wire/tags.ts'
import { SwimHarness, shoalBytes, TextPayload } from '../../../support/membership/swim-harness.ts'

const SHOAL = { meta: encodeTags({ _b: 'x' }) }
const QUIET = { pushPullIntervalMs: 1e9 }
const user = (text: string): User => ({ type: 'user', payload: shoalBytes(text) })

function mixed(shoal: readonly string[], foreign: readonly string[]): { h: SwimHarness; payload: TextPayload } {
  const payload = new TextPayload()
  const h = new SwimHarness({ config: QUIET, tags: { _b: 'me' }, payload })
  for (const name of shoal) h.receive(name, h.alive(name, 1, SHOAL))
  for (const name of foreign) h.receive(name, h.alive(name, 1))
  h.settle(...shoal, ...foreign)
  return { h, payload }
}

function receivers(h: SwimHarness, text: string): Map<string, number> {
  const counts = new Map<string, number>()
  for (const { to, message } of h.sent('user')) {
    if (TextPayload.text(message.payload) === text) counts.set(h.nameAt(to)!, (counts.get(h.nameAt(to)!) ?? 0) + 1)
  }
  return counts
}

it('a local update is sent to all members of a small cluster immediately, followed by a short burst', () => {
  const { h } = mixed(['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i'], [])
  const start = h.now
  h.swim.broadcast(TextPayload.broadcast('k:1'), h.now)
  h.collect()
  expect(new Set(h.sent('user').map(({ to }) => h.nameAt(to)))).toEqual(new Set('abcdefghi'))
  expect(h.sent('user').length).toBe(9)
  h.advance(100)
  const offsets = [...new Set(h.sent('user').map(({ at }) => at - start))]
  expect(offsets).toEqual([0, 10, 20, 40])
  expect(h.sent('user').length).toBe(6 + 12) // The limit for ten shoal nodes is 3 * retransmitMult, and the wide first round adds 6.
})

it('a node whose timers are repeatedly late pushes only a few updates eagerly, until it has recovered', () => {
  const { h } = mixed(['a', 'b', 'c', 'd'], [])
  const isPushedEagerly = (text: string): boolean => {
    h.swim.broadcast(TextPayload.broadcast(text), h.now)
    h.collect()
    return receivers(h, text).size > 0
  }
  const beLate = (): void => {
    h.now = Math.max(h.now, h.swim.nextDeadline()) + 200
    h.swim.handleTimeout(h.now)
    h.collect()
  }
  expect(isPushedEagerly('k:1')).toBe(true)
  beLate()
  expect(isPushedEagerly('k:2')).toBe(true)
  beLate()
  h.advance(1_000)
  for (let i = 0; i < 8; i++) expect(isPushedEagerly(`few-${i}:1`)).toBe(true)
  expect(isPushedEagerly('k:3')).toBe(false)
  h.advance(1_000)
  expect(receivers(h, 'k:3').size).toBe(4)
  h.advance(40_000)
  for (let i = 0; i < 9; i++) expect(isPushedEagerly(`later-${i}:1`)).toBe(true)
})

it('periodic gossip continues under constant updates, even if eager push is disabled', () => {
  const payload = new TextPayload()
  const h = new SwimHarness({ config: { ...QUIET, burstPacketsPerSecond: 0 }, tags: { _b: 'me' }, payload })
  for (const name of ['a', 'b', 'c', 'd']) h.receive(name, h.alive(name, 1, SHOAL))
  h.settle('a', 'b', 'c', 'd')
  const start = h.now
  for (let i = 0; i < 500; i++) {
    h.swim.broadcast(TextPayload.broadcast(`k${i}:1`), h.now)
    h.collect()
    h.advance(10)
  }
  const ticks = [...new Set(h.packets.filter(({ messages }) => messages[0]?.type === 'user').map(({ at }) => at))]
  expect(ticks.length).toBeGreaterThanOrEqual(24)
  for (let i = 1; i < ticks.length; i++) expect(ticks[i]! - ticks[i - 1]!).toBeLessThanOrEqual(220)
  expect(h.now - start).toBe(5_000)
})

it('during a mass start, a join waits for the next gossip interval, but a dead message is sent immediately', () => {
  const others = Array.from({ length: 32 }, (_, i) => `n${i}`)
  const h = new SwimHarness({ config: QUIET, tags: { _b: 'me' }, payload: new TextPayload() })
  for (const name of ['a', ...others]) h.receive(name, h.alive(name, 1, SHOAL))
  for (const name of ['a', ...others]) h.answering.add(name)
  h.prove('a', ...others)
  const rest = (): void => {
    h.advance(5_000)
    for (const exchange of h.exchanges.splice(0)) h.fail(exchange)
  }
  const countEagerRelays = (message: Alive | Dead): number => {
    h.clear()
    h.receive('a', message)
    return h.sent(message.type).filter(({ at }) => at === h.now).length
  }
  h.advance(7_000)
  const fetches = h.exchanges.splice(0)
  expect(countEagerRelays(h.alive('waiting', 1, SHOAL))).toBe(0) // The node is waiting for the member list that it requested.
  for (const fetch of fetches) h.fail(fetch)
  rest()
  expect(countEagerRelays(h.alive('first', 1, SHOAL))).toBeGreaterThan(0)
  h.advance(900)
  expect(countEagerRelays(h.alive('second', 1, SHOAL))).toBeGreaterThan(0) // The pause has ended the first mass start.
  for (let i = 0; i < 20; i++) h.receive('a', h.alive(`later-${i}`, 1, SHOAL))
  h.advance(300)
  for (const fetch of h.exchanges.splice(0)) h.fail(fetch)
  expect(countEagerRelays(h.alive('third', 1, SHOAL))).toBe(0)
  expect(countEagerRelays(h.dead('third', 1, 'third'))).toBeGreaterThan(0)
  rest()
  expect(countEagerRelays(h.alive('later', 1, SHOAL))).toBeGreaterThan(0)
})

it('a node that joins a large cluster pushes its own update immediately, although it has just discovered many members', () => {
  const h = new SwimHarness({ config: QUIET, tags: { _b: 'me' }, incarnation: 3_600, payload: new TextPayload() })
  h.advance(3_600_000)
  for (let i = 0; i < 40; i++) h.receive('a', h.alive(`n${i}`, 1 + i, SHOAL))
  h.advance(1_000)
  h.clear()
  h.swim.broadcast(TextPayload.broadcast('k:1'), h.now)
  h.collect()
  expect(h.sent('user').length).toBe(32)
})

it('user messages go only to shoal nodes, and only shoal nodes count for their retransmit limit', () => {
  const { h } = mixed(['a', 'b'], ['f1', 'f2', 'f3', 'f4', 'f5', 'f6', 'f7', 'f8', 'f9', 'f10'])
  h.swim.broadcast(TextPayload.broadcast('k:1'), h.now)
  h.collect()
  h.advance(5_000)
  const counts = receivers(h, 'k:1')
  expect(new Set(counts.keys())).toEqual(new Set(['a', 'b']))
  expect([...counts.values()].reduce((sum, count) => sum + count)).toBe(6) // The limit is for three shoal nodes, not for thirteen members.
  expect(h.swim.stats().queued.userMessages).toBe(0)
})

it('user messages are piggybacked only on acks to shoal nodes', () => {
  const { h } = mixed(['a'], ['f'])
  h.swim.broadcast(TextPayload.broadcast('k:1'), h.now)
  h.clear()
  const source = (name: string) => ({ addr: h.alive(name).addr, port: 7_946, node: name })
  h.receive('f', { type: 'ping', seqNo: 1, node: 'me', source: source('f') })
  expect(h.packets.filter(({ to }) => to === h.at('f')).flatMap(({ messages }) => messages)).toHaveLength(1)
  h.receive('a', { type: 'ping', seqNo: 2, node: 'me', source: source('a') })
  const answer = h.packets.find(({ messages }) => messages[0]?.type === 'ack' && messages[0].seqNo === 2)
  expect(answer?.messages.map(({ type }) => type)).toEqual(['ack', 'user'])
})

it('user messages stay queued until another shoal node is known', () => {
  const { h } = mixed([], ['f1', 'f2'])
  h.swim.broadcast(TextPayload.broadcast('k:1'), h.now)
  h.collect()
  h.advance(10_000)
  expect(h.sent('user')).toEqual([])
  h.receive('a', h.alive('a', 1, SHOAL))
  h.advance(1_000)
  expect([...receivers(h, 'k:1').keys()]).toEqual(['a'])
})

it('a node without peers queues no broadcasts, because a joining node gets the state by push/pull', () => {
  const h = new SwimHarness({ config: QUIET, tags: { _b: 'me' }, payload: new TextPayload() })
  for (let i = 0; i < 100; i++) h.swim.broadcast(TextPayload.broadcast(`k${i}:1`), h.now)
  h.collect()
  expect(h.swim.stats().queued).toEqual({ rumours: 0, userMessages: 0, dropped: 0 })
  h.advance(60_000)
  expect(h.packets).toEqual([])
})

it('the queues stay empty once the last peer has been dead for longer than gossipToTheDeadMs', () => {
  const h = new SwimHarness({ config: QUIET, tags: { _b: 'me' }, payload: new TextPayload() })
  h.settleWith('a')
  h.receive('x', h.dead('a', 1, 'x'))
  h.advance(h.config.gossipToTheDeadMs + 1_000)
  h.swim.broadcast(TextPayload.broadcast('k:1'), h.now)
  h.collect()
  expect(h.swim.stats().queued).toMatchObject({ rumours: 0, userMessages: 0 })
})

it('a node sends the dead message to its only peer, so that the peer can refute it', () => {
  const h = new SwimHarness({ config: QUIET })
  h.settleWith('a')
  h.answering.clear()
  h.advanceUntil(() => h.state('a') === 'dead', 60_000)
  h.advance(300)
  expect(h.sent('dead')).toContainEqual({ at: expect.any(Number), to: h.at('a'), message: h.dead('a', 1, 'me') })
})

it('a fresh user message is relayed, a stale one is not', () => {
  const { h, payload } = mixed(['a', 'b', 'c'], [])
  h.receive('a', user('k:1'))
  h.advance(2_000)
  expect(payload.seen).toEqual(new Set(['k:1']))
  expect(h.sent('user').length).toBe(9) // Each of the three other shoal nodes accounts for three transmissions.
  h.clear()
  h.receive('b', user('k:1'))
  h.advance(2_000)
  expect(h.sent('user')).toEqual([])
})

it('a user message over TCP is handled like one by gossip, and its stream is closed', () => {
  const { h, payload } = mixed(['a', 'b', 'c'], [])
  expect(h.request('a', user('k:1'))).toBeUndefined()
  expect(payload.seen).toEqual(new Set(['k:1']))
  h.advance(2_000)
  expect(h.sent('user').length).toBe(9) // Each of the three other shoal nodes accounts for three transmissions.
})

it('a newer user message replaces an older one with the same key', () => {
  const { h } = mixed([...'abcdefghijkl'], [])
  for (const text of ['k:1', 'k:2', 'other:1']) h.swim.broadcast(TextPayload.broadcast(text), h.now)
  h.collect()
  h.clear()
  h.advance(2_000)
  expect(new Set(h.sent('user').map(({ message }) => TextPayload.text(message.payload)))).toEqual(
    new Set(['k:2', 'other:1']),
  )
})

it('a foreign user message is counted and not relayed', () => {
  const { h, payload } = mixed(['a', 'b'], [])
  h.receive('a', { type: 'user', payload: utf8Encode('\u0003a serf event') })
  h.advance(2_000)
  expect(payload.seen.size).toBe(0)
  expect(h.sent('user')).toEqual([])
  expect(h.swim.stats().drops['foreign-user-message']).toBe(1)
})

it('no packet exceeds packetBytesMax, whatever is queued', () => {
  for (const packetBytesMax of [300, 1_400, 1_320]) {
    const payload = new TextPayload()
    const h = new SwimHarness({ config: { packetBytesMax }, tags: { _b: 'me' }, payload })
    for (let i = 0; i < 300; i++) {
      h.receive('x', h.alive(`member-${i}`, 1, i % 2 === 0 ? SHOAL : { meta: utf8Encode('y'.repeat(i)) }))
      h.swim.broadcast({ key: `k${i}`, bytes: shoalBytes('z'.repeat(i)) }, h.now)
    }
    for (let i = 0; i < 20; i++) h.receive('x', { type: 'ping', seqNo: i, node: 'me', source: undefined })
    h.advance(60_000)
    const sizes = h.packets.map(({ bytes }) => bytes.length)
    expect(Math.max(...sizes)).toBeLessThanOrEqual(packetBytesMax)
    expect(sizes.filter((size) => size > packetBytesMax * 0.8).length).toBeGreaterThan(10)
  }
})

it('an update that is too large for a packet is left to push/pull and does not block other broadcasts', () => {
  const h = new SwimHarness({ config: QUIET })
  h.settleWith('a', 'b')
  for (let i = 0; i < 50; i++) h.receive('x', h.alive(`large-${i}`, 1, { meta: new Uint8Array(2_000) }))
  h.receive('x', h.dead('b', 1, 'x'))
  h.advance(5_000)
  expect(h.sent('dead').length).toBeGreaterThan(0)
  expect(h.state('large-0')).toBe('alive')
  expect(h.swim.stats().queued.dropped).toBe(50)
})

it('the broadcast queue is bounded', () => {
  const h = new SwimHarness({ config: { ...QUIET, queueMax: 20, burstPacketsPerSecond: 0 } })
  for (let i = 0; i < 100; i++) h.receive('x', h.alive(`m${i}`))
  expect(h.swim.stats().queued).toMatchObject({ rumours: 20, dropped: 80 })
})

it('gossip goes to recently dead members, but not to members that left or have been dead for long', () => {
  const h = new SwimHarness({ config: { ...QUIET, gossipToTheDeadMs: 5_000 } })
  h.settleWith('a', 'dead', 'gone')
  h.receive('a', h.dead('dead', 1, 'a'), h.dead('gone', 1, 'gone'))
  h.clear()
  h.receive('a', h.alive('a', 2))
  h.advance(2_000)
  const recipients = (): Set<string | undefined> =>
    new Set(h.packets.filter(({ messages }) => messages[0]?.type !== 'ping').map(({ to }) => h.nameAt(to)))
  expect(recipients()).toEqual(new Set(['a', 'dead']))
  h.advance(4_000)
  h.clear()
  h.receive('a', h.alive('a', 3))
  h.advance(2_000)
  expect(recipients()).toEqual(new Set(['a']))
})

it('one live member among hundreds of dead members still receives updates', () => {
  const h = new SwimHarness({ config: { ...QUIET, gossipToTheDeadMs: 1 } })
  h.settleWith('live')
  for (let i = 0; i < 300; i++) h.receive('live', h.alive(`d${i}`), h.dead(`d${i}`, 1, 'live'))
  h.settle('live')
  h.advance(1_000)
  h.clear()
  h.receive('live', h.alive('live', 2))
  h.advance(2_000)
  expect(h.sent('alive').filter(({ to }) => to === h.at('live')).length).toBeGreaterThanOrEqual(4)
})

it('sends a large user message in its first round, although small user messages could fill every packet', () => {
  const { h } = mixed(['a', 'b', 'c', 'd'], [])
  const large = `large:${'1'.repeat(1_100)}`
  h.receive('a', ...Array.from({ length: 200 }, (_, i) => user(`small-${i}:${'1'.repeat(100)}`)))
  h.swim.broadcast(TextPayload.broadcast(large), h.now)
  h.collect()
  expect(receivers(h, large).size).toBeGreaterThan(0)
})

it('sends a membership update in its first round, although large user messages could fill every packet', () => {
  const { h } = mixed(['a', 'b', 'c', 'd'], [])
  for (let i = 0; i < 100; i++) h.receive('a', user(`large-${i}:${'1'.repeat(1_300)}`))
  h.swim.updateMeta(encodeTags({ _b: 'me', role: 'x'.repeat(400) }), h.now)
  h.collect()
  expect(h.sent('alive').length).toBeGreaterThan(0)
})
