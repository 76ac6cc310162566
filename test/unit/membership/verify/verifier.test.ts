/**
 * An unresponsive shoal node is verified before it is suspected or declared dead. The verdict depends on how the peer's
 * OS responds to TCP connections.
 */
import { expect, it } from 'vitest'
import type { ConnectOutcome } from '../../../../src/membership/core/swim-contract.ts'
import { encodeTags } from '../../../../src/membership/wire/tags.ts'
import { decodeStream, type ExchangeEffect, SwimHarness } from '../../../support/membership/swim-harness.ts'

const SHOAL = { meta: encodeTags({ _b: '0'.repeat(20) }) }
const PEERS = ['a', 'b', 'c', 'd', 'e']

/** A cluster of six shoal nodes, in which `b` has just become unresponsive. */
function withUnresponsiveB(peers: readonly string[] = PEERS, isMemberlist: boolean = false): SwimHarness {
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9 } })
  for (const name of peers) h.receive(name, h.alive(name, 1, isMemberlist && name === 'b' ? {} : SHOAL))
  h.settle(...peers)
  h.answering.delete('b')
  return h
}

interface NetworkBehaviour {
  readonly door: ConnectOutcome
  /** Whether other members answer indirect pings with a nack. */
  readonly nacks?: boolean
  /** If given, long-lived connections are collected here and stay open. */
  readonly held?: ExchangeEffect[]
}

/** Advances time, and ends each connection attempt to `b` with the same outcome. */
function runFor(h: SwimHarness, ms: number, { door, nacks = true, held }: NetworkBehaviour): void {
  let [exchanges, packets] = [h.exchanges.length, h.packets.length]
  for (const end = h.now + ms; h.now < end;) {
    h.advance(10)
    for (const exchange of h.exchanges.slice(exchanges))
      if (exchange.to.host !== h.address('b').host) continue
      else if (held !== undefined && exchange.timeoutMs === h.config.busyMs) held.push(exchange)
      else h.fail(exchange, door)
    exchanges = h.exchanges.length
    for (const { to, messages } of h.packets.slice(packets)) {
      for (const message of messages)
        if (message.type === 'indirectPing' && nacks)
          h.receive(h.nameAt(to) as string, { type: 'nack', seqNo: message.seqNo })
    }
    packets = h.packets.length
  }
}

/** Closes the connection that `b` kept open to this node, and refuses the new connections to `b`. */
function end(h: SwimHarness): void {
  h.clear()
  h.lose('b')
  for (const exchange of h.exchanges) h.fail(exchange, 'refused')
}

const deadAfter = (h: SwimHarness, since: number): number | undefined => {
  const member = h.swim.member('b')
  return member?.state === 'dead' ? member.since - since : undefined
}

it('a member whose connection has closed is declared dead after two refused connections', () => {
  const h = withUnresponsiveB()
  const since = h.now
  end(h)
  runFor(h, 200, { door: 'refused', nacks: false })
  expect(deadAfter(h, since)).toBeLessThan(70)
  h.advance(100)
  expect(h.sent('dead')[0]?.message).toMatchObject({ node: 'b', from: 'me' })
})

it('brief refusals do not prove a death, because a firewall or proxy may refuse on behalf of a busy process', () => {
  const h = withUnresponsiveB()
  h.swim.probeSoon('b', h.now)
  runFor(h, 2_000, { door: 'accepted' })
  runFor(h, 1_000, { door: 'refused' })
  expect(h.state('b')).not.toBe('dead')
  runFor(h, 10_000, { door: 'accepted' })
  expect(h.swim.member('b')).toMatchObject({ state: 'suspect', busy: true })
})

it('a member whose port refuses connections is not suspected while it sends pings, and is declared dead when they stop', () => {
  const h = withUnresponsiveB()
  for (let second = 0; second < 60; second++) {
    if (second % 4 === 0) h.receive('b', { type: 'ping', seqNo: second, node: 'me', source: h.source('b') })
    runFor(h, 1_000, { door: 'refused' })
  }
  expect(h.exchanges.some(({ to }) => to.host === h.address('b').host)).toBe(true)
  expect(h.events).toEqual([])
  runFor(h, 15_000, { door: 'refused' })
  expect(h.state('b')).toBe('dead')
})

it('a member whose port refuses connections is declared dead although another address sends pings in its name', () => {
  const h = withUnresponsiveB()
  const source = { ...h.source('other'), node: 'b' }
  for (let second = 0; second < 15; second++) {
    h.receive('other', { type: 'ping', seqNo: second, node: 'me', source })
    runFor(h, 1_000, { door: 'refused' })
  }
  expect(h.state('b')).toBe('dead')
})

it('persistent refusals lead to a dead verdict only after a nack from another member', () => {
  const h = withUnresponsiveB()
  const since = h.now
  h.swim.probeSoon('b', h.now)
  runFor(h, 5_000, { door: 'refused' })
  expect(deadAfter(h, since)).toBeLessThan(3_000)
  const alone = withUnresponsiveB()
  runFor(alone, 60_000, { door: 'refused', nacks: false })
  expect(alone.state('b')).toBe('suspect')
  expect(alone.sent('dead')).toEqual([])
})

it('an unresponsive member whose OS accepts connections is marked busy, and is declared dead after 30 s', () => {
  const h = withUnresponsiveB()
  while (h.state('b') === 'alive') runFor(h, 100, { door: 'accepted' })
  const since = h.swim.member('b')?.since as number
  expect(h.swim.member('b')).toMatchObject({ state: 'suspect', busy: true })
  runFor(h, 29_000, { door: 'accepted' })
  expect(h.swim.member('b')).toMatchObject({ state: 'suspect', busy: true })
  runFor(h, 2_500, { door: 'accepted' })
  expect(deadAfter(h, since)).toBeGreaterThanOrEqual(30_000)
})

/** Announces a member that started at `bootAt`. Every member except `b` answers pings. */
function start(h: SwimHarness, name: string, bootAt: number = h.now): void {
  h.receive('a', h.alive(name, Math.floor(bootAt / 1_000), SHOAL))
  if (name !== 'b') h.answering.add(name)
}

it('during a mass start, a slow member is not suspected until the other members have joined', () => {
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9 } })
  for (const name of PEERS) start(h, name)
  for (let second = 0; second < 20; second++) {
    start(h, `late-${second}`)
    runFor(h, 1_000, { door: 'accepted' })
  }
  expect(h.exchanges.some(({ to }) => to.host === h.address('b').host)).toBe(true)
  expect(h.state('b')).toBe('alive')
  runFor(h, 7_000, { door: 'accepted' })
  expect(h.swim.member('b')).toMatchObject({ state: 'suspect', busy: true })
})

it.each([
  ['observed the whole start', true],
  ['started last and learned of all others at once', false],
])(
  'after a mass start of one minute, a late member gets a grace period of 15 s from a node that %s',
  (_, isWatching) => {
    const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9 } })
    if (!isWatching) h.advance(60_000)
    const beganAt = isWatching ? h.now : h.now - 60_000
    const names = ['a', ...Array.from({ length: 58 }, (__, i) => `n${i}`), 'b', 'last']
    for (const [second, name] of names.entries()) {
      start(h, name, beganAt + 1_000 * second)
      if (isWatching) runFor(h, 1_000, { door: 'accepted' })
    }
    const accuse = (): void => h.swim.probeSoon('b', h.now)
    for (let second = 0; second < 13; second++) {
      accuse()
      runFor(h, 1_000, { door: 'accepted' })
    }
    expect(h.exchanges.some(({ to }) => to.host === h.address('b').host)).toBe(true)
    expect(h.state('b')).toBe('alive')
    accuse()
    runFor(h, 4_000, { door: 'accepted' })
    expect(h.swim.member('b')).toMatchObject({ state: 'suspect', busy: true })
  },
)

it.each([
  ['at once if it kept a connection to us', true, 100],
  ['within seconds otherwise', false, 7_000], // A busy member is verified every five seconds.
])('a busy member that exits is declared dead %s', (_, isLost, limitMs) => {
  const h = withUnresponsiveB()
  while (h.state('b') === 'alive') runFor(h, 100, { door: 'accepted' })
  const since = h.now
  if (isLost) end(h)
  runFor(h, limitMs, { door: 'refused' })
  expect(deadAfter(h, since)).toBeLessThan(limitMs)
})

it.each([
  ['one after the other means that a proxy cannot reach the process', 500, 'dead'],
  ['at the same time means that a proxy has restarted', 5, 'suspect'],
])('the closing of two idle connections %s', (_, apartMs, state) => {
  const h = withUnresponsiveB()
  const held: ExchangeEffect[] = []
  while (held.length < 2) runFor(h, 10, { door: 'accepted', held })
  runFor(h, 2_000, { door: 'accepted', held })
  expect(held).toHaveLength(2)
  h.fail(held[0]!, 'closed')
  runFor(h, apartMs, { door: 'accepted', held })
  h.fail(held[1]!, 'closed')
  runFor(h, 10_000, { door: 'accepted', held })
  expect(h.state('b')).toBe(state)
})

it('a member that closed its connection but accepts new ones is declared dead after a few seconds or on a dead message', () => {
  const h = withUnresponsiveB()
  const since = h.now
  h.lose('b')
  runFor(h, 5_000, { door: 'accepted' })
  expect(deadAfter(h, since)).toBeGreaterThan(3_000)
  const notified = withUnresponsiveB()
  notified.lose('b')
  runFor(notified, 1_500, { door: 'accepted' })
  expect(notified.swim.member('b')).not.toHaveProperty('busy')
  notified.receive('c', notified.dead('b', 1, 'c'))
  expect(notified.state('b')).toBe('dead')
})

it('a busy member is alive again as soon as it refutes the suspicion', () => {
  const h = withUnresponsiveB()
  runFor(h, 20_000, { door: 'accepted' })
  h.receive('b', h.alive('b', 2, SHOAL))
  expect(h.swim.member('b')).toMatchObject({ state: 'alive', incarnation: 2 })
  expect(h.swim.member('b')).not.toHaveProperty('busy')
})

it('a member that only this node cannot reach is broadcast as suspect, and never as dead', () => {
  const h = withUnresponsiveB()
  runFor(h, 120_000, { door: 'silent', nacks: false })
  expect(h.sent('suspect')[0]?.message).toMatchObject({ node: 'b', from: 'me' })
  expect(h.sent('dead')).toEqual([])
  expect(h.state('b')).toBe('suspect')
})

it('a member that answers the verification is never declared dead, however often other nodes suspect it', () => {
  const h = withUnresponsiveB()
  h.answering.add('b')
  for (let i = 0; i < 60; i++) {
    for (const liar of ['a', 'c', 'd']) h.receive(liar, h.suspect('b', 1, liar))
    runFor(h, 1_000, { door: 'silent' })
  }
  expect(h.state('b')).toBe('suspect') // The member stays a suspect until it refutes.
  expect(h.sent('dead')).toEqual([])
})

it('in a cluster of two, the peer gets the full timeout, because no third member can confirm its death', () => {
  const h = withUnresponsiveB(['b'])
  h.untilProbeOf('b')
  const since = h.now
  runFor(h, 12_000, { door: 'silent' })
  expect(deadAfter(h, since)).toBeGreaterThan(5_000)
  expect(deadAfter(h, since)).toBeLessThan(11_000)
})

it('a busy member is not declared dead after a spoofed refusal if its OS accepts the next connection', () => {
  const h = withUnresponsiveB()
  const forged = new Set<number>()
  let [seen, refusals] = [0, 0]
  for (const end = h.now + 25_000; h.now < end; h.advance(10)) {
    for (const exchange of h.exchanges.slice(seen)) {
      if (exchange.to.host !== h.address('b').host) continue
      const verification = Math.floor(h.now / 2_000)
      if (forged.has(verification)) h.fail(exchange, 'accepted')
      else {
        forged.add(verification)
        refusals++
        h.fail(exchange, 'refused')
      }
    }
    seen = h.exchanges.length
  }
  expect(refusals).toBeGreaterThan(3)
  expect(h.swim.member('b')).toMatchObject({ state: 'suspect', busy: true })
  expect(h.sent('dead')).toEqual([])
})

it('a verification that fails for lack of file descriptors gives no verdict', () => {
  const h = withUnresponsiveB()
  runFor(h, 60_000, { door: 'untried' })
  expect(h.state('b')).not.toBe('dead')
  runFor(h, 10_000, { door: 'silent' })
  expect(h.state('b')).toBe('dead')
})

it('a memberlist node gets only standard pings and the same suspicion timeout, whatever the connect outcome', () => {
  const lived = (['refused', 'accepted', 'silent'] as const).map((door) => {
    const h = withUnresponsiveB(PEERS, true)
    h.untilProbeOf('b')
    const since = h.now
    runFor(h, 30_000, { door })
    expect(h.exchanges.map(({ bytes }) => decodeStream(bytes).type)).toEqual(h.exchanges.map(() => 'ping'))
    expect(h.exchanges.length).toBeGreaterThan(0)
    return deadAfter(h, since)
  })
  expect(lived[0]).toBeGreaterThan(4_000)
  expect(new Set(lived).size).toBe(1)
})

/** Counts the connections that a busy `b` gets within 20 s, while `times` dead messages about it arrive per second. */
function countConnections(times: number): number {
  const h = withUnresponsiveB()
  while (h.swim.member('b')?.busy !== true) runFor(h, 100, { door: 'accepted' })
  h.exchanges = []
  for (let i = 0; i < 20; i++) {
    for (let n = 0; n < times; n++) h.receive('c', h.dead('b', 1, 'x'))
    runFor(h, 1_000, { door: 'accepted' })
  }
  expect(h.state('b')).toBe('suspect')
  return h.exchanges.filter(({ to }) => to.host === h.address('b').host).length
}

it('forged dead messages about a busy member do not fill its listen backlog with connections from this node', () => {
  expect(countConnections(1)).toBeLessThanOrEqual(countConnections(0) + 2)
})

it('a forged dead message together with a lack of file descriptors does not get a busy member declared dead', () => {
  const h = withUnresponsiveB()
  while (h.swim.member('b')?.busy !== true) runFor(h, 100, { door: 'accepted' })
  h.receive('c', h.dead('b', 1, 'x'))
  runFor(h, 10_000, { door: 'untried' })
  expect(h.state('b')).toBe('suspect')
  expect(h.sent('dead')).toEqual([])
})

it('after a long local stall, a member is verified again instead of being judged on earlier evidence', () => {
  const other = withUnresponsiveB()
  while (other.state('b') === 'alive') runFor(other, 10, { door: 'accepted' })
  const h = withUnresponsiveB()
  runFor(h, other.now - h.now - 20, { door: 'accepted' }) // Stops just before the member would be suspected.
  h.clear()
  h.now += 20_000
  h.swim.handleStall(20_000)
  h.answering.add('b')
  runFor(h, 5_000, { door: 'accepted' })
  expect(h.events).toEqual([])
})

function withBusyB(): SwimHarness {
  const h = withUnresponsiveB()
  while (h.state('b') === 'alive') runFor(h, 10, { door: 'accepted' })
  expect(h.swim.member('b')).toMatchObject({ state: 'suspect', busy: true })
  h.clear()
  return h
}

it('a local stall does not count toward the time for which a member may be busy', () => {
  const h = withBusyB()
  const { busyMs } = h.config
  h.now += busyMs
  h.swim.handleStall(busyMs)
  runFor(h, busyMs / 2, { door: 'accepted' })
  expect(h.state('b')).toBe('suspect')
  runFor(h, busyMs, { door: 'accepted' })
  expect(h.state('b')).toBe('dead')
})

it('a busy member is verified with a pause of several seconds between rounds', () => {
  const h = withBusyB()
  runFor(h, 20_000, { door: 'accepted', held: [] })
  const sentAt = h.packets.filter(({ to }) => h.nameAt(to) === 'b').map(({ at }) => at)
  const gapsMs = sentAt.slice(1).map((at, index) => at - sentAt[index]!)
  expect(Math.max(...gapsMs)).toBeGreaterThan(2_000)
})

/** `c` declares `b` dead just after `d` has refuted a suspicion, as when a partition heals. */
function withDoubtedVerdict(): SwimHarness {
  const h = withUnresponsiveB()
  h.receive('c', h.suspect('d', 1, 'c'))
  h.receive('d', h.alive('d', 2, SHOAL))
  h.receive('c', h.dead('b', 1, 'c'))
  return h
}

it('a repeated verdict after a partition is doubted until the verification has a result', () => {
  const h = withDoubtedVerdict()
  runFor(h, 600, { door: 'silent' })
  h.receive('a', h.dead('b', 1, 'c'))
  runFor(h, 2_000, { door: 'accepted' })
  expect(h.swim.member('b')).toMatchObject({ state: 'suspect', busy: true })
})

it('a repeated verdict after a partition is believed once a round has failed', () => {
  const h = withDoubtedVerdict()
  runFor(h, 1_200, { door: 'silent', nacks: false })
  expect(h.state('b')).toBe('suspect')
  h.receive('a', h.dead('b', 1, 'c'))
  expect(h.state('b')).toBe('dead')
})

it('a repeated verdict after a partition is believed if only a proxy may be accepting connections', () => {
  const h = withDoubtedVerdict()
  h.lose('b')
  runFor(h, 1_200, { door: 'accepted' })
  expect(h.state('b')).toBe('suspect')
  h.receive('a', h.dead('b', 1, 'c'))
  expect(h.state('b')).toBe('dead')
})
