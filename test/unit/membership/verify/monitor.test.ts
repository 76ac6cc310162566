/**
 * Each shoal node monitors a few others over idle TCP connections. A closed connection starts a verification, but does
 * not prove that the member is dead.
 */
import { expect, it } from 'vitest'
import { formatHostPort } from '../../../../src/base/address.ts'
import { createEntry, type MemberEntry } from '../../../../src/membership/core/member.ts'
import { MONITORED_COUNT, predecessorsOf } from '../../../../src/membership/verify/ring.ts'
import { encodeTags } from '../../../../src/membership/wire/tags.ts'
import { decodeStream, SwimHarness, VSN } from '../../../support/membership/swim-harness.ts'

const SHOAL = { meta: encodeTags({ _b: '0'.repeat(20) }) }
const SETTLED_MS = 8_000

function entriesOf(count: number): MemberEntry[] {
  return Array.from({ length: count }, (_, i) => {
    const identity = { addr: Uint8Array.of(10, 0, 0, i), port: 1, meta: SHOAL.meta, vsn: VSN }
    const entry = createEntry(`api-${i}`, identity, 0)
    entry.state = 'alive'
    return entry
  })
}

it('each node monitors three others and is monitored by three, based only on the member names', () => {
  const entries = entriesOf(100)
  const watchers = new Map<string, number>()
  for (const { name } of entries) {
    const watched = predecessorsOf(name, entries, MONITORED_COUNT)
    expect(new Set(watched.map(({ name: other }) => other)).size).toBe(3)
    for (const other of watched) watchers.set(other.name, (watchers.get(other.name) ?? 0) + 1)
  }
  expect([...watchers.values()]).toEqual(entries.map(() => 3))
})

it('dead members and memberlist nodes are not monitored', () => {
  const [dead, foreign, ...others] = entriesOf(5)
  dead!.state = 'dead'
  foreign!.tags = {}
  expect(
    predecessorsOf('me', [dead!, foreign!, ...others], MONITORED_COUNT)
      .map(({ name }) => name)
      .sort(),
  ).toEqual(['api-2', 'api-3', 'api-4'])
})

/** A node with open monitoring connections to up to three shoal nodes. */
function watching(names: readonly string[] = ['a', 'b', 'c']): SwimHarness {
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9 } })
  for (const name of names) h.receive(name, h.alive(name, 1, SHOAL))
  h.settle(...names)
  h.advance(SETTLED_MS)
  for (const { id } of h.watches) h.watch(id, 'open')
  return h
}

const watchOf = (h: SwimHarness, name: string): number =>
  h.watches.findLast(({ to }) => to.host === h.address(name).host)?.id ?? -1

it('a monitoring connection starts with an ordinary TCP ping, and is not opened to memberlist nodes', () => {
  const h = watching()
  h.receive('x', h.alive('x', 1))
  h.advance(20_000)
  expect(h.watches.map(({ to }) => to.host).sort()).toEqual(['a', 'b', 'c'].map((name) => h.address(name).host))
  expect(h.watches.map(({ bytes }) => decodeStream(bytes).type)).toEqual(['ping', 'ping', 'ping'])
})

it('an idle node wakes once per interval, to ping the next member of the round and one monitored member', () => {
  const h = watching()
  h.clear()
  h.advance(30_000)
  const wakes = new Set(h.packets.filter(({ messages }) => messages[0]?.type === 'ping').map(({ at }) => at))
  expect(h.sent('ping')).toHaveLength(60)
  expect(wakes.size).toBe(30)
})

it('during a mass start, a node monitors the first three members and rebalances one second after the last join', () => {
  const names = Array.from({ length: 30 }, (_, i) => `n${i}`)
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9 } })
  const watched = (): string[] => h.watches.map(({ to }) => h.nameAt(formatHostPort(to)) ?? '').sort()
  for (const name of names) h.receive(name, h.alive(name, 1, SHOAL))
  expect(watched()).toEqual(['n0', 'n1', 'n2'])
  h.advance(900)
  expect(watched()).toEqual(['n0', 'n1', 'n2'])
  h.advance(1_100)
  const entries = names.map((name) => ({ ...entriesOf(1)[0]!, name }))
  expect(watched()).toEqual(
    predecessorsOf('me', entries, MONITORED_COUNT)
      .map(({ name }) => name)
      .sort(),
  )
  expect(watched()).not.toEqual(['n0', 'n1', 'n2'])
})

it('in a stable cluster two of three probes are skipped, until the next membership event', () => {
  const h = new SwimHarness({ tags: { _b: '1'.repeat(20) }, config: { pushPullIntervalMs: 1e9 } })
  for (const name of ['a', 'b', 'c', 'd', 'e']) h.receive(name, h.alive(name, 1, SHOAL))
  h.settle('a', 'b', 'c', 'd', 'e')
  h.advance(SETTLED_MS)
  for (const { id } of h.watches) h.watch(id, 'open')
  const probes = (ms: number): number => {
    h.clear()
    h.advance(ms)
    return h.sent('ping').filter(({ message }) => message.source !== undefined).length
  }
  expect(probes(20_000)).toBe(20)
  probes(13_000)
  expect(probes(30_000)).toBe(10)
  h.receive('a', h.suspect('b', 1, 'a'))
  h.answering.delete('b')
  expect(probes(3_000)).toBeGreaterThan(3)
})

it('a member is declared dead to all within 50 ms if both connections close and new connections are refused', () => {
  const h = watching()
  h.answering.delete('b')
  h.clear()
  const since = h.now
  h.watch(watchOf(h, 'b'), 'ended')
  h.lose('b')
  let seen = 0
  while (h.state('b') !== 'dead' && h.now - since < 1_000) {
    for (const exchange of h.exchanges.slice(seen)) h.fail(exchange, 'refused')
    seen = h.exchanges.length
    h.advance(1)
  }
  expect(h.now - since).toBeLessThanOrEqual(50)
  expect(new Set(h.sent('dead').map(({ to }) => h.nameAt(to)))).toEqual(new Set(['a', 'c', 'b']))
})

it.each([
  ['refused', 'dead'],
  ['accepted', 'suspect'],
] as const)(
  'after a dead message about a monitored member whose port has %s our connections, the member is %s',
  (door, state) => {
    const h = watching()
    h.advance(3 * h.config.probeIntervalMs) // The member answers a ping.
    h.answering.delete('b')
    h.clear()
    h.receive('a', { type: 'dead', node: 'b', incarnation: 1, from: 'a' })
    expect(h.state('b')).toBe('suspect')
    h.watch(watchOf(h, 'b'), 'ended')
    for (let ms = 0, seen = 0; ms <= 50; h.advance(1), ms++) {
      for (const exchange of h.exchanges.slice(seen)) h.fail(exchange, door)
      seen = h.exchanges.length
    }
    expect(h.state('b')).toBe(state)
  },
)

it.each([
  ['a member that exits before it has connected to any node is declared dead after two refusals', 'ended', 'dead'],
  [
    'a member whose port has always refused connections stays alive, because its address may be wrong',
    'failed',
    'alive',
  ],
] as const)('%s', (_, event, state) => {
  const h = watching(['a'])
  h.receive('b', h.alive('b', Math.floor(h.now / 1_000), SHOAL))
  if (event === 'ended') h.watch(watchOf(h, 'b'), 'open')
  h.watch(watchOf(h, 'b'), event)
  for (let ms = 0, seen = 0; ms <= 50; h.advance(1), ms++) {
    for (const exchange of h.exchanges.slice(seen)) h.fail(exchange, 'refused')
    seen = h.exchanges.length
  }
  expect(h.state('b')).toBe(state)
})

it('one indirect ack keeps a member alive if a firewall refuses connections and direct acks are lost', () => {
  const h = watching()
  h.answering.delete('b')
  h.watch(watchOf(h, 'b'), 'ended')
  h.lose('b')
  let [exchanges, packets] = [0, h.packets.length]
  for (let ms = 0; ms < 1_000; ms++) {
    for (const exchange of h.exchanges.slice(exchanges)) h.fail(exchange, 'refused')
    exchanges = h.exchanges.length
    const asked = h.packets.slice(packets).flatMap(({ messages }) => messages)
    packets = h.packets.length
    h.advance(1)
    for (const message of asked)
      if (message.type === 'indirectPing')
        h.receive('a', { type: 'ack', seqNo: message.seqNo, payload: new Uint8Array(0) })
  }
  expect(exchanges).toBeGreaterThan(0)
  expect(h.state('b')).not.toBe('dead')
})

it('when all connections close and are refused at once, declares nobody dead for 1.5 s, and then broadcasts only suspicions', () => {
  const h = watching()
  h.answering.clear()
  const { watches } = h
  for (const { id } of watches) h.watch(id, 'ended')
  for (const name of ['a', 'b', 'c']) h.lose(name)
  let [exchanges, refusals] = [0, 0]
  const refuseFor = (ms: number): void => {
    for (const end = h.now + ms; h.now < end; h.advance(1)) {
      const pending = h.exchanges.slice(exchanges)
      exchanges = h.exchanges.length
      for (const exchange of pending) h.fail(exchange, 'refused')
      refusals += pending.length
    }
  }
  refuseFor(1_490)
  expect(refusals).toBeGreaterThan(6) // Two refusals each would be enough if only one member had failed.
  expect(['a', 'b', 'c'].map((name) => h.state(name))).not.toContain('dead')
  refuseFor(1_000)
  expect(['a', 'b', 'c'].map((name) => h.state(name))).toEqual(['dead', 'dead', 'dead'])
  expect(h.sent('dead')).toEqual([])
})

it('a member that answers after its connection closed is not suspected, and is monitored again', () => {
  const h = watching()
  const before = h.watches.length
  h.watch(watchOf(h, 'b'), 'ended')
  h.advance(3_000)
  expect(h.events).toEqual([])
  expect(h.watches.length).toBe(before + 1)
})

it('a node reconnects with backoff to a member that closes every connection after its ack', () => {
  const h = watching()
  const before = h.watches.length
  for (let second = 0; second < 3_600; second++) {
    const id = watchOf(h, 'b')
    h.watch(id, 'open')
    h.watch(id, 'ended')
    h.advance(1_000)
  }
  expect(h.watches.length - before).toBeLessThan(25)
  expect(h.events).toEqual([])
})

it('reconnects after one second when a stable connection closes, however many connections closed before', () => {
  const h = watching()
  const closeAndTimeReconnect = (): number => {
    const [id, closedAt] = [watchOf(h, 'b'), h.now]
    h.watch(id, 'ended')
    while (watchOf(h, 'b') === id) h.advance(100)
    h.watch(watchOf(h, 'b'), 'open')
    return Math.round(h.now - closedAt)
  }
  expect(Array.from({ length: 4 }, closeAndTimeReconnect)).toEqual([1_000, 2_000, 4_000, 8_000])
  h.advance(30_000)
  expect(Array.from({ length: 2 }, closeAndTimeReconnect)).toEqual([1_000, 2_000])
})

it('a forged dead message about a responsive monitored member causes only a suspicion, whenever it arrives', () => {
  for (let ms = 0; ms < 3_000; ms += 250) {
    const h = watching()
    h.advance(3_000 + ms)
    h.receive('c', h.dead('b', 1, 'x'))
    expect(h.state('b'), `after ${ms} ms`).toBe('suspect')
    h.advance(10_000)
    expect(h.state('b'), `after ${ms} ms`).toBe('suspect')
  }
})

it('a node that leaves closes its connections', () => {
  const h = watching()
  h.swim.leave(h.now)
  h.advance(5_000)
  expect(h.watches).toEqual([])
})
