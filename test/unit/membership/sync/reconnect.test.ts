import { describe, expect, it } from 'vitest'
import { EMPTY_BYTES } from '../../../../src/base/bytes.ts'
import type { WireState } from '../../../../src/membership/wire/messages.ts'
import { encodeTags } from '../../../../src/membership/wire/tags.ts'
import { decodePushPull, type ExchangeEffect, SwimHarness } from '../../../support/membership/swim-harness.ts'

const toB = (h: SwimHarness): ExchangeEffect[] => h.exchanges.filter(({ to }) => to.host === h.address('b').host)

/** A cluster in which the member `dead` has been declared dead, and that update has been gossiped. */
function withDead(dead: string, ...others: string[]): SwimHarness {
  return withDeadAnd(false, dead, ...others)
}

function withDeadAnd(memberlistOnly: boolean, dead: string, ...others: string[]): SwimHarness {
  const config = { pushPullIntervalMs: 100_000_000 }
  const h = new SwimHarness({ config, memberlistOnly })
  h.settleWith(dead, ...others)
  h.receive(others[0]!, h.dead(dead, 1, others[0]!))
  h.advance(1_000)
  h.clear()
  return h
}

it('a node repeatedly tries to reconnect to a dead member over TCP, and does not report the failures', () => {
  const h = withDead('b', 'a')
  h.advanceUntil(() => toB(h).length > 0, 120_000)
  h.fail(toB(h)[0]!)
  expect(h.notices).toEqual([])
  h.clear()
  h.advanceUntil(() => toB(h).length > 0, 120_000)
})

it.each([true, false])(
  'a recently dead member is retried more often than in Serf, unless memberlistOnly is set: %s',
  (memberlistOnly) => {
    const h = withDeadAnd(memberlistOnly, 'b', 'a')
    let tries = 0
    for (let second = 0; second < 300; second++) {
      h.advance(1_000)
      for (const exchange of toB(h)) h.fail(exchange)
      tries += toB(h).length
      h.clear()
    }
    if (memberlistOnly) expect(tries).toBeLessThanOrEqual(15)
    else expect(tries).toBeGreaterThan(15) // There are sixty reconnect intervals and two live members.
  },
)

it('a member that left is not tried again', () => {
  const h = new SwimHarness({ config: { pushPullIntervalMs: 100_000_000 } })
  h.settleWith('a', 'b')
  h.receive('b', h.dead('b', 1, 'b'))
  h.advance(120_000)
  expect(toB(h)).toEqual([])
})

it('each node retries a dead member less often in a larger cluster', () => {
  const h = withDead('b', ...'acdefghijkl')
  h.advance(300_000)
  const few = toB(h).length
  expect(few).toBeGreaterThan(0)
  expect(few).toBeLessThan(25) // There are sixty reconnect intervals and twelve live members.
})

it('a dead member that answers gets a second push/pull, and is then alive again', () => {
  const h = withDead('b', 'a')
  h.advanceUntil(() => toB(h).length > 0, 120_000)
  h.answering.add('b')
  let answered = 0
  for (let ms = 0; ms < 60_000; ms += 100) {
    for (const exchange of toB(h).slice(answered)) {
      const nodes = [h.pushNode('b', 0, answered === 0 ? 1 : 2)] // The first push/pull notifies the member of its death, and the second reply has the refutation.
      h.answer(exchange, { type: 'pushPull', join: false, nodes, userState: EMPTY_BYTES })
      answered++
    }
    h.advance(100)
  }
  expect(h.state('b')).toBe('alive')
  expect(answered).toBe(2)
})

describe('a member that another node lists as dead, as when a partition heals', () => {
  const [alive, dead] = [0, 2] as const satisfies readonly WireState[]
  const SHOAL = encodeTags({ _b: '0123456789abcdef0123' })
  const sentSuspicions = (h: SwimHarness): string[] =>
    h.sent('suspect').map(({ to, message }) => `${h.nameAt(to)}: ${message.node} ${message.incarnation}`)

  /** Merges a list from `x` in which `b` is dead at this incarnation. */
  function withList(incarnation: number, unresponsive: readonly string[] = []): SwimHarness {
    const h = new SwimHarness({ config: { pushPullIntervalMs: 100_000_000 } })
    for (const name of ['a', 'b', 'x']) h.receive(name, h.alive(name, 5, { meta: SHOAL }))
    h.settle('a', 'b', 'x')
    for (const name of unresponsive) h.answering.delete(name)
    const nodes = [h.pushNode('x', alive, 5, SHOAL), h.pushNode('b', dead, incarnation, SHOAL)]
    h.request('x', { type: 'pushPull', join: false, nodes, userState: EMPTY_BYTES })
    return h
  }

  it('is sent the suspicion to refute, which is not gossiped to other members', () => {
    const h = withList(5)
    h.advance(5_000)
    expect(h.state('b')).toBe('alive')
    expect(sentSuspicions(h)).toEqual(['b: b 5'])
    h.receive('b', h.alive('b', 6))
    expect(h.swim.member('b')).toMatchObject({ state: 'alive', incarnation: 6 })
  })

  it('is suspected if the listed incarnation is newer, so that it announces its current state again', () => {
    const h = withList(7)
    h.advance(100)
    expect(h.state('b')).toBe('suspect')
    h.receive('b', h.alive('b', 8, { meta: encodeTags({ _b: 'b', role: 'new' }) }))
    expect(h.swim.member('b')).toMatchObject({ state: 'alive', incarnation: 8, tags: { role: 'new' } })
  })

  it('is not contacted if it has already refuted that incarnation', () => {
    const h = withList(4)
    h.advance(5_000)
    expect(sentSuspicions(h)).toEqual([])
  })

  it('is suspected if it does not answer', () => {
    const h = withList(5, ['b'])
    h.advance(3_000)
    expect(h.state('b')).toBe('suspect')
  })
})

describe('a dead message about a member', () => {
  /** `x` relays a message in which `y` declares `b` dead. */
  function withDeadMessage(isAccuserDead: boolean, isUnresponsive: boolean): SwimHarness {
    const h = new SwimHarness({ config: { pushPullIntervalMs: 100_000_000 } })
    const meta = encodeTags({ _b: '0123456789abcdef0123' })
    for (const name of ['b', 'x', 'y']) h.receive(name, h.alive(name, 5, { meta }))
    h.settle('b', 'x', 'y')
    if (isAccuserDead) h.receive('x', h.dead('y', 5, 'x'))
    if (isUnresponsive) h.answering.delete('b')
    h.receive('x', h.dead('b', 5, 'y'))
    return h
  }

  it('is accepted if the accuser is alive', () => {
    expect(withDeadMessage(false, false).state('b')).toBe('dead')
  })

  it('is verified with the member if the accuser is itself considered dead, as when a partition heals', () => {
    const h = withDeadMessage(true, false)
    expect(h.state('y')).toBe('dead')
    h.advance(5_000)
    expect(h.state('b')).toBe('alive')
    expect(h.sent('dead').filter(({ message }) => message.node === 'b')).toEqual([])
  })

  it('is confirmed if the member is unresponsive', () => {
    const h = withDeadMessage(true, true)
    h.advance(3_000)
    expect(h.state('b')).not.toBe('alive')
  })
})

describe('an unknown node that sends a ping', () => {
  const ping = (h: SwimHarness, name: string, from = name): void =>
    h.receive(from, { type: 'ping', seqNo: 1, node: 'me', source: h.source(name) })
  const alone = (): SwimHarness => new SwimHarness({ config: { pushPullIntervalMs: 100_000_000 } })
  /** Delivers a ping from this peer every second for the given time. */
  const keepPinging = (h: SwimHarness, name: string, seconds: number): void => {
    for (let second = 0; second < seconds; second++) {
      ping(h, name)
      h.advance(1_000)
    }
  }

  it('gets a push/pull even if a member and a sender without a name have pinged first', () => {
    const h = alone()
    h.settleWith('a')
    ping(h, 'a')
    h.receive('monitor', { type: 'ping', seqNo: 1, node: 'me', source: undefined })
    ping(h, 'b')
    h.advance(2_000)
    expect(toB(h)).toHaveLength(1)
  })

  it('gets a push/pull that lists only this node, and its reply is merged', () => {
    const h = alone()
    ping(h, 'b')
    h.advance(10_000)
    expect(toB(h)).toHaveLength(1)
    const request = decodePushPull(toB(h)[0]!.bytes)
    expect(request).toMatchObject({ join: false, nodes: [{ name: 'me' }] })
    const nodes = [h.pushNode('b', 0), h.pushNode('c', 0)]
    h.answer(toB(h)[0]!, { type: 'pushPull', join: false, nodes, userState: EMPTY_BYTES })
    expect([h.state('b'), h.state('c')]).toEqual(['alive', 'alive'])
  })

  it('gets a push/pull immediately from a node without peers, which may have been restarted', () => {
    const h = alone()
    ping(h, 'b')
    h.advance(1)
    expect(toB(h)).toHaveLength(1)
  })

  it('gets no push/pull if gossip announces it in time', () => {
    const h = alone()
    h.settleWith('a')
    ping(h, 'b')
    h.advance(500)
    h.answering.add('b')
    h.receive('b', h.alive('b'))
    h.advance(20_000)
    expect(toB(h)).toEqual([])
  })

  it('gets no push/pull if its source field differs from the address of the packet', () => {
    const h = alone()
    ping(h, 'b', 'c')
    h.advance(20_000)
    expect(h.exchanges).toEqual([])
  })

  it('is retried with backoff if it never answers', () => {
    const h = alone()
    const asked: number[] = []
    for (const seconds of [20, 20, 40, 80, 160, 320]) {
      h.clear()
      keepPinging(h, 'b', seconds)
      asked.push(toB(h).length)
      for (const exchange of toB(h)) h.fail(exchange)
    }
    expect(asked.reduce((sum, count) => sum + count, 0)).toBeLessThanOrEqual(8)
    expect(asked.at(-1)).toBeGreaterThan(0)
    expect(h.notices).toEqual([])
  })

  it('gets no push/pull from a node that has left or whose table is full', () => {
    const full = new SwimHarness({ config: { pushPullIntervalMs: 100_000_000, memberMax: 2 } })
    full.settleWith('a')
    keepPinging(full, 'b', 20)
    expect(toB(full)).toEqual([])
    const gone = alone()
    gone.swim.leave(gone.now)
    keepPinging(gone, 'b', 20)
    expect(toB(gone)).toEqual([])
  })
})
