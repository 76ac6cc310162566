/**
 * Limits on traffic amplification: each response is compared with the size of the packet that caused it. Spoofed
 * packets name a victim as their source, so an address is unverified until a reply has arrived from it.
 */
import { expect, it } from 'vitest'
import { EMPTY_BYTES } from '../../../../src/base/bytes.ts'
import { encodeCompound } from '../../../../src/membership/wire/compound.ts'
import { encodeMessage } from '../../../../src/membership/wire/encode.ts'
import type { Ping } from '../../../../src/membership/wire/messages.ts'
import { SwimHarness } from '../../../support/membership/swim-harness.ts'
import { compressed, hex } from '../../../support/membership/wire.ts'

const VICTIM = { addr: Uint8Array.of(203, 0, 113, 7), port: 53 }
const AT_VICTIM = '203.0.113.7:53'
const QUIET = { pushPullIntervalMs: 1e9 }

/** A cluster with many large broadcasts queued for piggybacking. */
function withQueuedBroadcasts(): SwimHarness {
  const h = new SwimHarness({ config: { ...QUIET, burstPacketsPerSecond: 0 } })
  h.settleWith('a', 'b', 'c')
  for (let i = 0; i < 50; i++) h.receive('a', h.alive(`m${i}`, 1, { meta: new Uint8Array(200) }))
  h.clear()
  return h
}

function bytesTo(h: SwimHarness, address: string): number {
  return h.packets.filter(({ to }) => to === address).reduce((sum, { bytes }) => sum + bytes.length, 0)
}

const ping = (seqNo: number, source?: Ping['source']): Ping => ({ type: 'ping', seqNo, node: 'me', source })

it.each(['nobody', 'a'])('an ack to a spoofed source address with the name %s is smaller than the ping', (node) => {
  const h = withQueuedBroadcasts()
  const bytes = encodeMessage(ping(9, { ...VICTIM, node }))
  h.receiveBytes('x', bytes)
  expect(bytesTo(h, AT_VICTIM)).toBeGreaterThan(0)
  expect(bytesTo(h, AT_VICTIM) / bytes.length).toBeLessThan(0.5)
})

it('the ack to the smallest possible ping has 18 bytes, even if broadcasts are queued', () => {
  const h = withQueuedBroadcasts()
  h.receiveBytes('x', hex('00 92 01 a0')) // A positionally encoded ping without a node name.
  expect(bytesTo(h, h.at('x'))).toBe(18)
})

it('broadcasts are piggybacked on an ack only if the address of the member is verified', () => {
  const h = withQueuedBroadcasts()
  h.receive('a', ping(1, h.source('a')))
  expect(h.packets[0]!.messages.length).toBeGreaterThan(3)
  h.clear()
  h.receive('m0', ping(1, h.source('m0')))
  expect(h.packets[0]!.messages).toHaveLength(1)
})

it('the acks to many pings in one packet are in total no larger than that packet', () => {
  const h = withQueuedBroadcasts()
  const packet = encodeCompound(new Array<Uint8Array>(255).fill(hex('00 92 01 a0')))
  h.receiveBytes('x', packet)
  expect(h.packets.length).toBeLessThanOrEqual(16)
  expect(bytesTo(h, h.at('x'))).toBeLessThanOrEqual(packet.length)
  expect(h.swim.stats().drops['answers-full']).toBeGreaterThan(200)
})

it('the response to 16,000 pings in a small compressed packet is no larger than that packet', () => {
  const h = withQueuedBroadcasts()
  const inner = encodeCompound(new Array<Uint8Array>(255).fill(hex('00 90')))
  const packet = compressed(encodeCompound(new Array<Uint8Array>(63).fill(inner)))
  expect(packet.length).toBeLessThan(1_400)
  h.receiveBytes('x', packet)
  expect(bytesTo(h, h.at('x'))).toBeLessThanOrEqual(packet.length)
  expect(h.swim.stats().drops['too-large']).toBe(1)
})

it('a spoofed indirect ping causes a ping and an ack that are in total smaller than the request', () => {
  const h = withQueuedBroadcasts()
  const source = { addr: Uint8Array.of(203, 0, 113, 8), port: 53, node: 'a' }
  const request = {
    type: 'indirectPing',
    seqNo: 1,
    target: VICTIM.addr,
    port: VICTIM.port,
    node: 'x',
    nack: true,
  } as const
  const bytes = encodeMessage({ ...request, source })
  h.receiveBytes('x', bytes)
  const toVictim = bytesTo(h, AT_VICTIM)
  h.ack('x', h.sent('ping').find(({ to }) => to === AT_VICTIM)!.message.seqNo)
  h.advance(600)
  const toSource = bytesTo(h, '203.0.113.8:53')
  expect(toVictim / bytes.length).toBeLessThan(0.8)
  expect((toVictim + toSource) / bytes.length).toBeLessThan(1)
})

it('an indirect ping without a source causes a ping that is smaller than the request', () => {
  const h = withQueuedBroadcasts()
  const request = { type: 'indirectPing', seqNo: 1, target: VICTIM.addr, port: VICTIM.port, node: 'x' } as const
  const bytes = encodeMessage({ ...request, nack: false, source: undefined })
  h.receiveBytes('x', bytes)
  expect(bytesTo(h, AT_VICTIM) / bytes.length).toBeLessThan(0.5)
})

it('thousands of indirect pings per second cause at most 128 pings per second after the initial burst', () => {
  const h = withQueuedBroadcasts()
  const request = {
    type: 'indirectPing',
    target: VICTIM.addr,
    port: 53,
    node: 'x',
    nack: false,
    source: undefined,
  } as const
  for (let second = 0; second < 4; second++) {
    for (let i = 0; i < 5_000; i++) h.receive('x', { ...request, seqNo: i })
    h.advance(1_000)
  }
  expect(h.packets.filter(({ to }) => to === AT_VICTIM).length).toBeLessThanOrEqual(256 + 4 * 128)
})

it('a correction that is larger than the stale suspicion is sent only to a verified address', () => {
  const h = withQueuedBroadcasts()
  h.receive('a', h.alive('a', 7, { meta: new Uint8Array(400) }))
  h.clear()
  h.receive('x', h.suspect('a', 1, 'x'))
  expect(bytesTo(h, h.at('x'))).toBe(0)
  h.receive('b', h.suspect('a', 1, 'x'))
  expect(bytesTo(h, h.at('b'))).toBeGreaterThan(400)
})

it('an unverified member gets corrections only for its own suspicions, and at most 4 KiB of them', () => {
  const h = new SwimHarness({ config: QUIET })
  h.receive('a', h.alive('a', 7, { meta: new Uint8Array(400) }), h.alive('x'))
  const before = bytesTo(h, h.at('x'))
  h.receive('y', h.suspect('a', 1, 'x'))
  expect(bytesTo(h, h.at('y'))).toBe(0)
  h.receive('x', h.suspect('a', 1, 'x'))
  expect(bytesTo(h, h.at('x')) - before).toBeGreaterThan(400)
  for (let i = 0; i < 15; i++) h.receive('x', h.suspect('a', 1, 'x'))
  expect(bytesTo(h, h.at('x'))).toBeLessThanOrEqual(4_096)
})

it('a forged member gets at most 4 KiB of gossip, and a few pings until it is declared dead', () => {
  const h = new SwimHarness({ config: { ...QUIET, memberMax: 100 } })
  h.settleWith('a', 'b', 'c')
  const forged = encodeMessage({ ...h.alive('ghost'), addr: VICTIM.addr, port: VICTIM.port })
  h.receiveBytes('x', forged)
  h.advanceUntil(() => h.state('ghost') === 'dead', 120_000)
  const update = (i: number): void => h.receive('a', h.alive('a', 2 + i, { meta: new Uint8Array(400) }))
  for (let i = 0; i < 200; i++) {
    update(i)
    h.advance(100)
  }
  const pings = h.packets.filter(({ to, messages }) => to === AT_VICTIM && messages.some(({ type }) => type === 'ping'))
  const pingBytes = pings.reduce((sum, { bytes }) => sum + bytes.length, 0)
  expect(bytesTo(h, AT_VICTIM) - pingBytes).toBeLessThanOrEqual(4_096)
  expect(pings.length).toBeLessThanOrEqual(12)
  expect(pingBytes).toBeLessThan(1_000 + 4_096)
})

it('a new member is verified early under heavy gossip, so that it gets more than the limit for unverified addresses', () => {
  const h = new SwimHarness({ config: { ...QUIET, probeIntervalMs: 600_000 } }) // A regular probe round would come too late.
  h.settleWith('a', 'b', 'c')
  h.answering.add('new')
  h.receive('a', h.alive('new'))
  const receivedBytes = (): number => bytesTo(h, h.at('new'))
  for (let i = 0; i < 100; i++) {
    h.receive('a', h.alive('a', 2 + i, { meta: new Uint8Array(480) }))
    h.advance(50)
  }
  expect(receivedBytes()).toBeGreaterThan(8_192)
})

it('a member that changes its address must be verified again', () => {
  const h = new SwimHarness({ config: QUIET })
  h.settleWith('a', 'b')
  h.receive('x', h.dead('a', 1, 'a')) // A member that has left may rejoin at another address.
  h.receive('x', h.alive('a', 2, { addr: VICTIM.addr, port: VICTIM.port }))
  h.receive('b', h.alive('b', 2, { meta: new Uint8Array(300) }))
  h.clear()
  h.receive('x', ping(1, { ...VICTIM, node: 'a' }))
  expect(h.packets[0]!.messages).toHaveLength(1)
  expect(h.swim.member('a')?.udpReachable).toBeUndefined()
})

it('an unsolicited ack does not verify an address', () => {
  const h = new SwimHarness({ config: QUIET })
  h.receive('x', h.alive('x'))
  h.receive('x', { type: 'ack', seqNo: 77, payload: EMPTY_BYTES })
  expect(h.swim.member('x')?.udpReachable).toBeUndefined()
})

it.each(['the detector', 'a user'])(
  'an ack to a ping by %s does not verify an address to which the member has moved since',
  (by) => {
    const h = new SwimHarness({ config: { ...QUIET, burstPacketsPerSecond: 0 } })
    h.settleWith('a', 'b')
    h.answering.delete('a')
    if (by === 'a user') h.ping('a', 500)
    const { message } = by === 'a user' ? h.sent('ping').at(-1)! : h.untilProbeOf('a')
    h.receive('x', h.dead('a', 1, 'a'), h.alive('a', 2, VICTIM), h.alive('news'))
    h.clear()
    h.ack('a', message.seqNo)
    h.receive('x', ping(1, { ...VICTIM, node: 'a' }))
    expect(h.packets.filter(({ to }) => to === AT_VICTIM).map(({ messages }) => messages.length)).toEqual([1])
  },
)

it('a join reply verifies only the first member that is listed at the address of the seed', () => {
  const h = new SwimHarness({ config: QUIET })
  h.swim.join(h.address('seed'), h.now)
  h.collect()
  const ghost = { ...h.pushNode('seed', 0), name: 'ghost' }
  const nodes = [h.pushNode('seed', 0), ghost, h.pushNode('a', 0)]
  h.answer(h.exchanges[0]!, { type: 'pushPull', join: false, nodes, userState: EMPTY_BYTES })
  const hasPiggyback = ['seed', 'ghost', 'a'].map((node) => {
    h.clear()
    h.receive(node === 'a' ? 'a' : 'seed', ping(1, { ...h.source(node === 'a' ? 'a' : 'seed'), node }))
    return h.packets[0]!.messages.length > 1
  })
  expect(hasPiggyback).toEqual([true, false, false])
})
