/** How a node cooperates with Serf agents. Any member without a boot id tag counts as an agent. */
import { encode } from '@msgpack/msgpack'
import { expect, it } from 'vitest'
import { type HostPort, ipToBytes } from '../../../../src/base/address.ts'
import { utf8Encode } from '../../../../src/base/bytes.ts'
import {
  encodeSerfIntent,
  type SerfIntent,
  tryDecodeSerfIntent,
  tryDecodeSerfState,
} from '../../../../src/membership/serf/serf-messages.ts'
import { encodeCompound } from '../../../../src/membership/wire/compound.ts'
import { encodeCompressed } from '../../../../src/membership/wire/compress.ts'
import { encodeMessage } from '../../../../src/membership/wire/encode.ts'
import type { PushNodeState } from '../../../../src/membership/wire/messages.ts'
import { MsgpackWriter } from '../../../../src/membership/wire/msgpack-writer.ts'
import { encodeTags, TAG_BOOT_ID } from '../../../../src/membership/wire/tags.ts'
import { SwimHarness, shoalBytes, TextPayload } from '../../../support/membership/swim-harness.ts'

const SHOAL = encodeTags({ [TAG_BOOT_ID]: '1' })
const LAN_LEAD_MS = 400

function amongAgents(...agents: readonly string[]): SwimHarness {
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9 }, amongSerf: true, payload: new TextPayload() })
  h.settleWith(...agents)
  return h
}

/** The user state of an agent whose clock is `time`. */
function stateOf(time: number, { status = 0, left = false } = {}): Uint8Array {
  const writer = new MsgpackWriter()
  writer.begin(2)
  writer.mapHead(3)
  writer.text('LTime')
  writer.uint(time)
  writer.text('LeftMembers')
  writer.byte(left ? 0x91 : 0x90)
  if (left) writer.text('me')
  writer.text('StatusLTimes')
  writer.mapHead(1)
  writer.text('me')
  writer.uint(status)
  return writer.finish()
}

function pushPull(h: SwimHarness, from: string, userState: Uint8Array, nodes: readonly PushNodeState[] = []): void {
  h.request(from, { type: 'pushPull', join: false, nodes, userState })
}

function receiveIntent(h: SwimHarness, from: string, intent: SerfIntent): void {
  h.receive(from, { type: 'user', payload: encodeSerfIntent(intent) })
}

interface SentIntent extends SerfIntent {
  readonly at: number
  readonly to: string
}

function intents(h: SwimHarness): SentIntent[] {
  return h.sent('user').flatMap(({ at, to, message }) => {
    const intent = tryDecodeSerfIntent(message.payload)
    return intent === undefined || 'drop' in intent ? [] : [{ at, to: h.nameAt(to)!, ...intent }]
  })
}

function kinds(h: SwimHarness): string[] {
  return [...new Set(intents(h).map(({ kind, time, node }) => `${kind} ${node} ${time}`))]
}

function leave(h: SwimHarness, timeoutMs?: number): void {
  h.swim.leave(h.now, timeoutMs)
  h.collect()
}

it('the leave intent reaches every agent two gossip intervals before the leave', () => {
  const h = amongAgents('a', 'b', 'c', 'd')
  pushPull(h, 'a', stateOf(7))
  h.settle()
  const startedAt = h.now
  leave(h)
  expect(h.state('me')).toBe('alive')
  h.advanceUntil(() => h.leftCount > 0, 5_000)
  expect(kinds(h)).toEqual(['leave me 8', 'leave me 9'])
  expect(new Set(intents(h).map(({ to }) => to))).toEqual(new Set(['a', 'b', 'c', 'd']))
  expect(
    Math.max(
      ...intents(h)
        .slice(0, 4)
        .map(({ at }) => at),
    ),
  ).toBeLessThan(startedAt + LAN_LEAD_MS)
  expect(h.sent('dead')[0]?.at).toBe(startedAt + LAN_LEAD_MS)
  expect(h.state('me')).toBe('left')
})

it('the leave intent is repeated halfway with a later Lamport time, for agents that ignored the first', () => {
  const h = amongAgents('a', 'b', 'c')
  const startedAt = h.now
  leave(h)
  h.advance(2_000)
  const second = intents(h).filter(({ time }) => time === 2)
  expect(second[0]?.at).toBe(startedAt + LAN_LEAD_MS / 2)
  expect(new Set(second.map(({ to }) => to))).toEqual(new Set(['a', 'b', 'c']))
})

it('the lead time of the intent is at most half of the leave timeout', () => {
  const h = amongAgents('a', 'b')
  const startedAt = h.now
  leave(h, 100)
  h.advance(1_000)
  expect(h.sent('dead')[0]?.at).toBe(startedAt + 50)
})

it('a second leave during the lead time changes nothing', () => {
  const h = amongAgents('a', 'b')
  const startedAt = h.now
  leave(h)
  h.advance(100)
  leave(h)
  h.advance(5_000)
  expect(kinds(h)).toEqual(['leave me 1', 'leave me 2'])
  expect(h.sent('dead')[0]?.at).toBe(startedAt + LAN_LEAD_MS)
  expect(h.leftCount).toBe(1)
})

it('without agents in the cluster, the leave is sent at once and without an intent', () => {
  const h = amongAgents()
  h.receive('s', h.alive('s', 1, { meta: SHOAL }))
  h.settle('s')
  leave(h)
  expect(h.sent('dead')).toHaveLength(1)
  h.advance(5_000)
  pushPull(h, 'a', stateOf(7), [h.pushNode('a', 0)])
  h.advance(5_000)
  expect(intents(h)).toEqual([])
})

it('a node that is not configured for Serf sends no intents', () => {
  const h = SwimHarness.among('a', 'b')
  pushPull(h, 'a', stateOf(7))
  receiveIntent(h, 'a', { kind: 'leave', time: 9, node: 'me' })
  h.advance(1_000)
  leave(h)
  expect(h.sent('dead').length).toBeGreaterThan(0)
  h.advance(5_000)
  expect(h.sent('user')).toEqual([])
  expect(h.swim.stats().drops).toEqual({ 'foreign-user-message': 1 })
})

it('the join intent is sent once, with the first Lamport time received from an agent', () => {
  const h = amongAgents('a', 'b', 'c')
  pushPull(h, 'a', stateOf(7, { status: 5 }))
  h.advance(2_000)
  pushPull(h, 'b', stateOf(8, { status: 7 }))
  h.advance(2_000)
  expect(kinds(h)).toEqual(['join me 7'])
  expect(new Set(intents(h).map(({ to }) => to))).toEqual(new Set(['a', 'b', 'c']))
  leave(h)
  h.advance(2_000)
  expect(kinds(h)).toEqual(['join me 7', 'leave me 8', 'leave me 9'])
})

it('every received intent advances the Lamport clock', () => {
  const h = amongAgents('a', 'b')
  pushPull(h, 'a', stateOf(7))
  h.settle()
  receiveIntent(h, 'a', { kind: 'leave', time: 40, node: 'b' })
  receiveIntent(h, 'b', { kind: 'join', time: 30, node: 'a' })
  h.settle()
  leave(h)
  h.advance(2_000)
  expect(kinds(h)).toEqual(['leave me 41', 'leave me 42'])
})

it('a false leave intent about this node is refuted with a later join intent, unless it is old', () => {
  const h = amongAgents('a', 'b')
  pushPull(h, 'a', stateOf(7))
  h.settle()
  receiveIntent(h, 'a', { kind: 'leave', time: 7, node: 'me' })
  h.advance(2_000)
  expect(intents(h)).toEqual([])
  receiveIntent(h, 'a', { kind: 'leave', time: 12, node: 'me' })
  h.advance(2_000)
  expect(kinds(h)).toEqual(['join me 13'])
})

it('the node refutes an agent whose state lists it as having left', () => {
  const h = amongAgents('a', 'b')
  pushPull(h, 'a', stateOf(7))
  h.settle()
  pushPull(h, 'b', stateOf(9, { status: 8, left: true }))
  h.advance(2_000)
  expect(kinds(h)).toEqual(['join me 9'])
})

it('a leaving node does not refute leave intents about itself', () => {
  const h = amongAgents('a', 'b')
  leave(h)
  h.advance(20)
  receiveIntent(h, 'a', { kind: 'leave', time: 1, node: 'me' })
  receiveIntent(h, 'a', { kind: 'leave', time: 50, node: 'me' })
  h.advance(2_000)
  expect(kinds(h)).toEqual(['leave me 1', 'leave me 51'])
})

it('a node that joined through shoal nodes asks one agent per second for the Lamport time', () => {
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9 }, amongSerf: true })
  h.receive('s', h.alive('s', 1, { meta: SHOAL }), h.alive('a'), h.alive('b'))
  expect(h.exchanges.map(({ to }) => to.host)).toEqual([h.address('a').host])
  h.receive('s', h.alive('c'))
  expect(h.exchanges).toHaveLength(1)
  h.answer(h.exchanges[0]!, { type: 'pushPull', join: false, nodes: [h.pushNode('a', 0)], userState: stateOf(5) })
  h.settle('a', 'b', 'c', 's')
  h.receive('s', h.alive('d'))
  expect(h.exchanges).toEqual([])
})

it('a node does not ask for the Lamport time if the reply to its join contained it', () => {
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9 }, amongSerf: true })
  h.swim.join(h.address('a'), h.now)
  h.collect()
  const nodes = [h.pushNode('a', 0), h.pushNode('b', 0)]
  h.answer(h.exchanges[0]!, { type: 'pushPull', join: false, nodes, userState: stateOf(5) })
  expect(h.exchanges).toHaveLength(1)
  h.advanceUntil(() => intents(h).length > 1, 1_000)
  expect(kinds(h)).toEqual(['join me 5'])
})

it('intents go only to agents, and payload messages go only to shoal nodes', () => {
  const h = amongAgents('a', 'b', 'c')
  h.receive('s', h.alive('s', 1, { meta: SHOAL }), h.alive('t', 1, { meta: SHOAL }))
  h.settle('s', 't')
  h.swim.broadcast({ key: 'k', bytes: shoalBytes('k:1') }, h.now)
  pushPull(h, 'a', stateOf(7))
  h.advance(3_000)
  leave(h)
  h.advance(3_000)
  const users = h.sent('user').map(({ to, message }) => ({ to: h.nameAt(to)!, shoal: message.payload[0] === 0x53 }))
  expect(users.filter(({ shoal }) => shoal).length).toBeGreaterThan(1)
  expect(new Set(users.map(({ to, shoal }) => `${shoal} ${to}`))).toEqual(
    new Set(['true s', 'true t', 'false a', 'false b', 'false c']),
  )
})

it('malformed Serf messages are counted by reason, and unsupported ones as foreign', () => {
  const h = amongAgents('a')
  h.receive('a', { type: 'user', payload: Uint8Array.of(1, 0x82) })
  h.receive('a', { type: 'user', payload: Uint8Array.of(5, 0x80) })
  h.receive('a', { type: 'user', payload: utf8Encode('anything') })
  pushPull(h, 'a', Uint8Array.of(2, 0x81))
  expect(h.swim.stats().drops).toEqual({ truncated: 2, 'foreign-user-message': 2 })
})

/** Encodes a Serf query with these flags. */
function query(flags: number): Uint8Array {
  const writer = new MsgpackWriter()
  writer.begin(4)
  writer.mapHead(3)
  writer.text('Flags')
  writer.uint(flags)
  writer.text('LTime')
  writer.uint(3)
  writer.text('Name')
  writer.text('uptime')
  return writer.finish()
}

const EVENT = Uint8Array.from(
  Buffer.from('0384a24343c2a54c54696d6501a44e616d65a66465706c6f79a75061796c6f6164a178', 'hex'),
)

const relayed = (h: SwimHarness): { to: string; bytes: string }[] =>
  h.sent('user').map(({ to, message }) => ({ to: h.nameAt(to)!, bytes: Buffer.from(message.payload).toString('hex') }))

it.each([
  ['a leave', encodeSerfIntent({ kind: 'leave', time: 4, node: 'b' })],
  ['a join', encodeSerfIntent({ kind: 'join', time: 4, node: 'b' })],
  ['a user event', EVENT],
  ['a query', query(1)],
])('%s of an agent is relayed once, unchanged, and only to agents', (_what, payload) => {
  const h = amongAgents('a', 'b', 'c')
  h.receive('s', h.alive('s', 1, { meta: SHOAL }))
  h.settle('s')
  h.receive('a', { type: 'user', payload })
  h.advance(5_000)
  const sent = relayed(h)
  expect(new Set(sent.map(({ bytes }) => bytes))).toEqual(new Set([Buffer.from(payload).toString('hex')]))
  expect(new Set(sent.map(({ to }) => to))).toEqual(new Set(['a', 'b', 'c']))
  h.clear()
  h.receive('b', { type: 'user', payload })
  h.advance(5_000)
  expect(relayed(h)).toEqual([])
  expect(h.swim.stats().drops).toEqual({})
})

it('responses, malformed messages, non-broadcast queries and intents about this node are not relayed', () => {
  const h = amongAgents('a', 'b')
  const payloads = [
    Uint8Array.of(5, 0x80),
    Uint8Array.of(8, 0x80),
    EVENT.subarray(0, EVENT.length - 1),
    Uint8Array.from([...EVENT, 0]),
    query(2),
    query(3),
  ]
  for (const payload of payloads) h.receive('a', { type: 'user', payload })
  receiveIntent(h, 'a', { kind: 'join', time: 9, node: 'me' })
  h.advance(5_000)
  expect(relayed(h)).toEqual([])
  expect(h.swim.stats().drops).toEqual({ 'foreign-user-message': payloads.length })
})

it('the relay queue stays bounded during a flood of messages, and drains afterwards', () => {
  const h = amongAgents('a', 'b')
  for (let i = 0; i < 3_000; i++) {
    const payload = encodeSerfIntent({ kind: 'join', time: i + 1, node: 'b' })
    h.swim.handlePacket(Uint8Array.from([8, ...payload]), h.address('a'), h.now)
  }
  const { userMessages, dropped } = h.swim.stats().queued
  expect(userMessages).toBeLessThanOrEqual(1_024)
  expect(dropped).toBeGreaterThan(3_000 - 1_024 - 100)
  h.settle()
  expect(h.swim.stats().queued.userMessages).toBe(0)
})

/** Wraps a query response in Serf's relay frame: type 9, Go's `relayHeader`, and the unchanged response. */
function relayFrame(to: HostPort, answer: Uint8Array): Uint8Array {
  const writer = new MsgpackWriter()
  writer.begin(9)
  writer.mapHead(2)
  writer.text('DestAddr')
  writer.mapHead(3)
  writer.text('IP')
  writer.bytes(ipToBytes(to.host)!)
  writer.text('Port')
  writer.uint(to.port)
  writer.text('Zone')
  writer.text('')
  writer.text('DestName')
  writer.text('')
  writer.raw(answer)
  return writer.finish()
}

const ANSWER = Uint8Array.from([5, 0x81, 0xa2, 0x49, 0x44, 7])

it('a relayed query response is forwarded once and unchanged to the agent that sent the query', () => {
  const h = amongAgents('a', 'b')
  h.receive('a', { type: 'user', payload: relayFrame(h.address('b'), ANSWER) })
  expect(relayed(h)).toEqual([{ to: 'b', bytes: Buffer.from(ANSWER).toString('hex') }])
  h.advance(5_000)
  expect(relayed(h)).toHaveLength(1)
  expect(h.swim.stats().drops).toEqual({})
})

it('a relay frame is dropped unless it carries a query response for a live, validated agent', () => {
  const h = amongAgents('a', 'b', 'gone')
  h.receive('a', h.alive('shoal', 1, { meta: SHOAL }), h.alive('unproven'), h.dead('gone', 1, 'a'))
  h.settle('shoal')
  const to = (name: string): HostPort => h.address(name)
  const frames = [
    ...['stranger', 'unproven', 'shoal', 'gone', 'me'].map((name) => relayFrame(to(name), ANSWER)),
    relayFrame({ ...to('b'), port: 53 }, ANSWER),
    relayFrame(to('b'), EVENT),
    relayFrame(to('b'), relayFrame(to('a'), ANSWER)),
    relayFrame(to('b'), new Uint8Array(0)),
    relayFrame(to('b'), ANSWER).subarray(0, 20),
    Uint8Array.of(9),
    Uint8Array.of(9, 0xc0, ...ANSWER),
  ]
  for (const payload of frames) h.receive('a', { type: 'user', payload })
  expect(relayed(h)).toEqual([])
  const drops = Object.values(h.swim.stats().drops).reduce((sum, count) => sum + count, 0)
  expect(drops).toBe(frames.length)
})

it('a compressed packet full of relay frames is not amplified beyond its own size plus one frame', () => {
  const h = amongAgents('a', 'b')
  const large = Uint8Array.from([...ANSWER, ...new Uint8Array(1_000)])
  const frames = Array.from({ length: 30 }, () =>
    encodeMessage({ type: 'user', payload: relayFrame(h.address('b'), large) }),
  )
  const packet = encodeCompressed(encodeCompound(frames))
  expect(packet.length).toBeLessThan(5_000)
  h.receiveBytes('a', packet)
  const bytes = h.packets.reduce((sum, sent) => sum + sent.bytes.length, 0)
  expect(bytes).toBeGreaterThan(0)
  expect(bytes).toBeLessThan(packet.length + large.length + 10)
})

it.each([
  ['is not a map', 5, 'malformed'],
  ['has a time that is not a number', { me: 'soon' }, 'malformed'],
  ['has a negative time', { me: -1 }, 'bad-record'],
])('drops the state of an agent whose StatusLTimes %s, with or without LeftMembers', (_, StatusLTimes, drop) => {
  for (const others of [{}, { LeftMembers: ['me'] }]) {
    const state = Uint8Array.of(2, ...encode({ LTime: 7, StatusLTimes, ...others }))
    expect(tryDecodeSerfState(state, 'me')).toEqual({ drop })
  }
})
