import { expect, it } from 'vitest'
import { suspicionLimits } from '../../../../src/membership/state/suspicion.ts'
import { WIRE_STATE } from '../../../../src/membership/wire/messages.ts'
import { decodePushPull, decodeStream, SwimHarness } from '../../../support/membership/swim-harness.ts'

const EMPTY = new Uint8Array(0)

/** A cluster with four peers, of which `b` has just become unresponsive. */
function withUnresponsiveB(config: Parameters<typeof clusterOf>[0] = {}): SwimHarness {
  const h = clusterOf(config)
  h.answering.delete('b')
  h.clear()
  return h
}

function clusterOf(config: NonNullable<ConstructorParameters<typeof SwimHarness>[0]>['config'] = {}): SwimHarness {
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9, ...config } })
  h.settleWith('a', 'b', 'c', 'd')
  return h
}

/** Runs until the next TCP ping, answers only that ping, and lets the probe finish. */
function answerByTcp(h: SwimHarness): void {
  const known = h.exchanges.length
  h.advanceUntil(() => h.exchanges.length > known, 60_000)
  const asked = h.exchanges.at(-1)!
  const ping = decodeStream(asked.bytes)
  if (ping.type !== 'ping') throw new Error(`a ${ping.type} instead of a ping`)
  h.answer(asked, { type: 'ack', seqNo: ping.seqNo, payload: EMPTY })
  h.advance(asked.timeoutMs)
}

it('one member is probed in each interval, and an ack within the timeout updates its round-trip time', () => {
  const h = clusterOf()
  h.advance(20_000)
  expect(h.sent('ping').length).toBeGreaterThanOrEqual(19)
  expect(h.sent('ping').length).toBeLessThanOrEqual(21)
  expect(h.sent('indirectPing')).toEqual([])
  expect(h.events).toEqual([])
  h.answering.delete('b')
  const probe = h.untilProbeOf('b')
  h.advance(40)
  h.ack('b', probe.message.seqNo)
  h.answering.add('b')
  expect(h.swim.member('b')?.rtt).toBeCloseTo(5) // The moving average starts at 0 and gives the 40 ms sample a weight of 1/8.
})

it('a probe includes the address of its sender for the ack', () => {
  const h = clusterOf()
  const probe = h.untilProbeOf('b')
  expect(probe.message.source).toEqual({ addr: Uint8Array.of(10, 0, 0, 1), port: 7_946, node: 'me' })
  expect(probe.to).toBe(h.at('b'))
})

it('a ping that times out is followed by three indirect pings and a TCP ping', () => {
  const h = withUnresponsiveB()
  const probe = h.untilProbeOf('b')
  h.advance(499)
  expect(h.sent('indirectPing')).toEqual([])
  h.advance(1)
  const requests = h.sent('indirectPing')
  expect(new Set(requests.map(({ to }) => h.nameAt(to)))).toEqual(new Set(['a', 'c', 'd']))
  for (const { message } of requests) {
    expect(message).toMatchObject({ node: 'b', nack: true, seqNo: probe.message.seqNo, port: 7_946 })
  }
  expect(h.exchanges).toMatchObject([{ to: h.address('b'), expectReply: true, timeoutMs: 500 }])
})

it('an indirect ack completes the probe without updating the round-trip time', () => {
  const h = withUnresponsiveB()
  const probe = h.untilProbeOf('b')
  const before = h.swim.member('b')?.rtt
  h.advance(600)
  h.ack('a', probe.message.seqNo)
  h.advance(3_000)
  expect(h.sent('suspect')).toEqual([])
  expect(h.swim.member('b')).toMatchObject({ state: 'alive', rtt: before })
})

it('an unresponsive member is suspected at the end of the probe, and the suspicion is gossiped', () => {
  const h = withUnresponsiveB()
  h.untilProbeOf('b')
  h.advance(999)
  expect(h.state('b')).toBe('alive')
  h.advance(1)
  expect(h.state('b')).toBe('suspect')
  expect(h.sent('suspect')[0]!.message).toEqual({ type: 'suspect', node: 'b', incarnation: 1, from: 'me' })
  expect(h.eventNames()).toEqual(['suspect b'])
})

it('a member that answers only over TCP is not suspected, and blocked UDP is reported', () => {
  const h = withUnresponsiveB()
  const start = h.now
  for (let probes = 0; probes < 3; probes++) {
    expect(h.notices).toEqual([])
    answerByTcp(h)
  }
  expect(h.now - start).toBeLessThan(8_000) // The member is probed again without waiting for the next rounds.
  expect(h.notices).toEqual([{ kind: 'udp-blocked', member: 'b', address: h.at('b'), local: h.at('me') }])
  expect(h.state('b')).toBe('alive')
  expect(h.sent('suspect')).toEqual([])
})

it.each([
  ['through others and over TCP', 'a', true, 1],
  ['over TCP, and directly but late', 'b', true, 0],
  ['through others alone', 'a', false, 0],
])('whether blocked UDP is reported depends on how a member answers: %s', (_how, from, hasTcp, notices) => {
  const h = withUnresponsiveB()
  for (let probes = 0; probes < 14; probes++) {
    if (probes < 12) expect(h.notices).toEqual([])
    const { seqNo } = h.untilProbeOf('b').message
    h.advance(500)
    // Either answer may come first.
    if (probes % 2 === 0) h.ack(from, seqNo)
    if (hasTcp) h.answer(h.exchanges.at(-1)!, { type: 'ack', seqNo, payload: EMPTY })
    if (probes % 2 === 1) h.ack(from, seqNo)
  }
  expect(h.notices).toMatchObject(Array.from({ length: notices }, () => ({ kind: 'udp-blocked', member: 'b' })))
  expect(h.state('b')).toBe('alive')
})

it('a suspect that answers only over TCP is sent the suspicion by push/pull, and its refutation is fetched', () => {
  const h = withUnresponsiveB()
  h.receive('c', h.suspect('b', 1, 'c'))
  const suspectedAt = h.now
  const probe = h.untilProbeOf('b')
  h.advance(500)
  h.answer(h.exchanges[0]!, { type: 'ack', seqNo: probe.message.seqNo, payload: new Uint8Array(0) })
  const notification = h.exchanges[1]!
  expect(notification).toMatchObject({ to: h.address('b'), expectReply: true })
  expect(decodePushPull(notification.bytes).nodes).toContainEqual(h.pushNode('b', WIRE_STATE.suspect))

  // Like memberlist, the peer replies before it merges the request, so only the second push/pull has the refutation.
  h.answer(notification, {
    type: 'pushPull',
    join: false,
    nodes: [h.pushNode('b', WIRE_STATE.alive, 1)],
    userState: EMPTY,
  })
  expect(h.state('b')).toBe('suspect')
  h.advanceUntil(() => h.exchanges.filter(({ bytes }) => decodeStream(bytes).type === 'pushPull').length === 2, 1_000)
  const again = h.exchanges.at(-1)!
  h.answer(again, { type: 'pushPull', join: false, nodes: [h.pushNode('b', WIRE_STATE.alive, 2)], userState: EMPTY })
  expect(h.state('b')).toBe('alive')
  expect(h.now - suspectedAt).toBeLessThan(suspicionLimits(h.config, 5).maxMs)
})

it('a member that is not suspected gets no push/pull when it answers over TCP', () => {
  const h = withUnresponsiveB()
  const probe = h.untilProbeOf('b')
  h.advance(500)
  h.answer(h.exchanges[0]!, { type: 'ack', seqNo: probe.message.seqNo, payload: new Uint8Array(0) })
  expect(h.exchanges).toHaveLength(1)
})

it('occasional probes that succeed only over TCP are not reported as blocked UDP', () => {
  const h = withUnresponsiveB()
  for (let spell = 0; spell < 5; spell++) {
    for (let probes = 0; probes < 2; probes++) answerByTcp(h)
    h.ack('b', h.sent('ping').at(-1)!.message.seqNo) // The member was pinged again immediately.
  }
  expect(h.notices).toEqual([])
  expect(h.swim.member('b')).toMatchObject({ state: 'alive', udpReachable: true })
})

it('blocked UDP is reported once for each member, until a UDP ping is answered again', () => {
  const h = withUnresponsiveB()
  expect(h.swim.member('b')?.udpReachable).toBe(true)
  for (let i = 0; i < 6; i++) answerByTcp(h)
  expect(h.notices).toHaveLength(1)
  expect(h.swim.member('b')?.udpReachable).toBe(false)
  h.answering.add('b')
  h.untilProbeOf('b')
  expect(h.swim.member('b')?.udpReachable).toBe(true)
  h.answering.delete('b')
  for (let i = 0; i < 3; i++) answerByTcp(h)
  expect(h.notices).toHaveLength(2)
})

it('a single indirect ack does not mark a member as unreachable over UDP', () => {
  const h = withUnresponsiveB()
  h.receive('a', h.alive('e', 1))
  h.answering.add('e')
  const probe = h.untilProbeOf('b')
  h.advance(600)
  h.ack('a', probe.message.seqNo)
  h.advance(1_000)
  expect(h.notices).toEqual([])
  expect(h.swim.member('b')?.udpReachable).toBe(true)
})

it('repeated urgent probes of some members do not starve the regular probe round', () => {
  const h = clusterOf()
  h.answering.clear()
  for (const at of [0, 1, 2, 3, 4, 5, 6, 7]) {
    h.advance(at === 0 ? 0 : 1_000)
    for (const name of ['a', 'b']) h.swim.probeSoon(name, h.now)
  }
  h.advance(60_000)
  const probed = new Set(h.sent('ping').map(({ message }) => message.node))
  expect(probed).toContain('c')
  expect(probed).toContain('d')
})

it('a TCP ping fails if the reply is missing, is not an ack, or has the wrong sequence number', () => {
  for (const reply of [
    { type: 'ack', seqNo: 999_999, payload: new Uint8Array(0) } as const,
    { type: 'err', error: 'busy' } as const,
    undefined,
  ]) {
    const h = withUnresponsiveB()
    h.untilProbeOf('b')
    h.advance(600)
    if (reply === undefined) h.fail(h.exchanges[0]!)
    else h.answer(h.exchanges[0]!, reply)
    h.advance(400)
    expect(h.state('b')).toBe('suspect')
  }
})

it('a peer with an old protocol version gets no TCP ping and is not asked for a nack', () => {
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9 } })
  const old = { vsn: Uint8Array.of(1, 2, 2, 0, 0, 0) }
  h.receive('a', h.alive('a', 1, old))
  h.receive('b', h.alive('b', 1, old))
  h.settle('a')
  h.untilProbeOf('b')
  h.clear() // An earlier probe may also have sent an indirect ping.
  h.advance(600)
  expect(h.exchanges).toEqual([])
  expect(h.sent('indirectPing').map(({ message }) => message.nack)).toEqual([false])
})

it('an ack that is late or has an unknown sequence number is ignored', () => {
  const h = withUnresponsiveB()
  const probe = h.untilProbeOf('b')
  h.ack('b', probe.message.seqNo + 1_000)
  h.advance(1_000)
  expect(h.state('b')).toBe('suspect')
  h.ack('b', probe.message.seqNo)
  expect(h.state('b')).toBe('suspect')
})

it('each missing nack raises the health score by one, and received nacks do not', () => {
  for (const nacks of [3, 2, 0]) {
    const h = withUnresponsiveB()
    const probe = h.untilProbeOf('b')
    h.advance(600)
    for (const helper of ['a', 'c', 'd'].slice(0, nacks)) {
      h.receive(helper, { type: 'nack', seqNo: probe.message.seqNo })
    }
    h.advanceUntil(() => h.state('b') === 'suspect', 400)
    expect(h.swim.stats().healthScore).toBe(3 - nacks)
  }
})

it('without peers for indirect pings, a failed probe raises the health score by one and a successful probe lowers it', () => {
  const h = SwimHarness.among('b')
  h.answering.clear()
  h.advanceUntil(() => h.state('b') === 'suspect', 20_000)
  expect(h.swim.stats().healthScore).toBe(1)
  h.answering.add('b')
  h.untilProbeOf('b')
  expect(h.swim.stats().healthScore).toBe(0)
})

it('a member that raised its incarnation during the probe is not suspected for it', () => {
  const h = withUnresponsiveB()
  h.untilProbeOf('b')
  h.advance(700)
  h.receive('b', h.alive('b', 2))
  h.advance(300)
  expect(h.state('b')).toBe('alive')
  expect(h.sent('suspect')).toEqual([])
})

it('only one probe is in flight at a time', () => {
  const h = withUnresponsiveB()
  for (const name of ['a', 'c', 'd']) h.receive(name, h.suspect('me', 100, name))
  h.answering.clear()
  h.advance(30_000)
  const starts = h.sent('ping').filter(({ message }) => message.source?.node === 'me' && message.node !== '')
  for (let i = 1; i < starts.length; i++) expect(starts[i]!.at - starts[i - 1]!.at).toBeGreaterThanOrEqual(1_000)
  expect(starts.length).toBeGreaterThanOrEqual(4)
})

it('probeSoon probes a member immediately, and does not cause a suspicion by itself', () => {
  const h = clusterOf()
  for (let i = 0; i < 5; i++) {
    h.advance(130)
    h.clear()
    h.swim.probeSoon('c', h.now)
    h.advance(0)
    expect(h.sent('ping').map(({ message }) => message.node)).toEqual(['c'])
  }
  expect(h.state('c')).toBe('alive')
})

it('a ping to a suspect carries the suspicion and nothing else', () => {
  const h = clusterOf()
  h.receive('a', h.suspect('b', 1, 'a'))
  h.receive('a', h.alive('new', 1))
  h.clear()
  h.answering.delete('b')
  h.untilProbeOf('b')
  const packet = h.packets.find(({ messages }) => messages.some((one) => one.type === 'ping' && one.node === 'b'))
  expect(packet?.messages.map(({ type }) => type)).toEqual(['ping', 'suspect'])
  expect(packet?.messages[1]).toEqual({ type: 'suspect', node: 'b', incarnation: 1, from: 'me' })
})

it('a stall extends the probe by its length and raises the health score by one per probe timeout', () => {
  const h = withUnresponsiveB()
  const probe = h.untilProbeOf('b')
  h.advance(400)
  h.now += 1_200 // The event loop was blocked, so no timer ran.
  h.swim.handleStall(1_200)
  h.swim.handleTimeout(h.now)
  h.collect()
  expect(h.swim.stats().healthScore).toBe(2)
  expect(h.sent('indirectPing')).toEqual([])
  h.advance(100)
  expect(h.sent('indirectPing')).toHaveLength(3)
  h.advance(499)
  expect(h.state('b')).toBe('alive')
  h.ack('b', probe.message.seqNo)
  h.advance(500)
  expect(h.state('b')).toBe('alive')
})

it('a stall extends the timeout of indirect pings for other nodes', () => {
  const h = clusterOf()
  const start = h.now
  const target = Uint8Array.of(10, 9, 9, 9)
  h.receive('a', { type: 'indirectPing', seqNo: 5, target, port: 4, node: 'far', nack: true, source: undefined })
  h.swim.handleStall(700)
  h.advance(3_000)
  expect(h.sent('nack').map(({ at }) => at)).toEqual([start + 400 + 700])
})
