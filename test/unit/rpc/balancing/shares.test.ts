/** How many calls move to another instance when an instance is slow, new or flaky. */
import { describe, expect, it } from 'vitest'
import { seededRandom } from '../../../../src/base/random.ts'
import { BalancedCalls as Calls } from '../../../support/rpc/balanced-calls.ts'
import { candidate, failure } from '../../../support/rpc/rpc-fakes.ts'

const FAILED = failure('REMOTE', 'yes')
const stable = (node: string) => ({ ...candidate(node), weight: 1 })
const CANARY = { ...candidate('x'), weight: 0.01 }

describe('a canary with 1 % of the weight', () => {
  it.each<[string, number, Parameters<Calls['listZones']>]>([
    ['in the same zone', 60, [[stable('a'), CANARY], []]],
    ['in another zone', 60, [[stable('a')], [CANARY]]],
    ['in another zone', 15, [[stable('a')], [CANARY]]],
    ['beside a local instance', 60, [[CANARY], [], [candidate('a', true)]]],
  ])('that answers at once %s gets few calls of %i ms, until the stable instance fails', (_, ms, zones) => {
    const calls = new Calls()
    calls.listZones(...zones)
    calls.call('x', 1)
    expect(calls.run(1_000, (node) => ({ ms: node === 'x' ? 1 : ms }))['x']).toBeLessThan(35)
    for (let i = 0; i < 7; i++) calls.call('a', ms, FAILED)
    expect(calls.shareOf('x')).toBeGreaterThan(0.99)
  })

  it('gets few calls while the stable instances are in slow start, even if one is unreachable', () => {
    const calls = new Calls('x')
    calls.run(1, () => ({ ms: 10_000 }))
    calls.list([stable('a'), stable('b'), CANARY])
    expect(calls.shareOf('x')).toBeLessThan(0.02)
    const orders = Array.from({ length: 500 }, () => calls.order('get', 'users', { policy: 'least-pending' }))
    expect(orders.filter((order) => order.startsWith('x')).length).toBeLessThan(20)
    calls.unreachable.add('b')
    expect(calls.shareOf('x')).toBeLessThan(0.03)
  })
})

it('gives the last old instance of a rolling update at most twice its share', () => {
  const calls = new Calls('a')
  calls.run(1, () => ({ ms: 10_000 }))
  calls.list([...'abcdefgh'].map(stable))
  expect(calls.shareOf('a')).toBeCloseTo(2 / 8, 1)
})

describe('a zone with one instance', () => {
  function zones(): (ms: number, ownRate: number, otherRate: number) => number {
    const calls = new Calls()
    const random = seededRandom(1)
    calls.listZones([stable('a')], [stable('b'), stable('c')])
    return (ms, ownRate, otherRate) => {
      const errorOf = (node: string) => (random() < (node === 'a' ? ownRate : otherRate) ? FAILED : undefined)
      return (calls.run(2_000, (node) => ({ ms, error: errorOf(node) }))['a'] as number) / 2_000
    }
  }

  it.each([5, 900])('loses most calls of %i ms while it fails 30 percent of them, and then gets them back', (ms) => {
    const ownShare = zones()
    expect(ownShare(ms, 0.3, 0)).toBeLessThan(1 / 3)
    expect(ownShare(ms, 0, 0)).toBeGreaterThan(0.9)
  })

  it.each([0.05, 0.15, 0.3])('keeps its calls if a share of %d fails in every zone', (rate) => {
    expect(zones()(5, rate, rate)).toBeGreaterThan(0.9)
  })
})

function measure(calls: Calls, node: string, ms: number, error?: typeof FAILED): void {
  for (let i = 0; i < 8; i++) calls.call(node, ms, error)
}

describe('weights', () => {
  it('hold for an idle canary, also under a policy', () => {
    const calls = new Calls()
    calls.list([CANARY, stable('a')])
    calls.begin('a')
    expect(calls.shareOf('x')).toBeLessThan(0.02)
    expect(calls.order('get', 'users', { policy: 'round-robin' })).toBe('ax')
  })

  it('hold among new instances in another zone', () => {
    const calls = new Calls('old')
    calls.run(1, () => ({ ms: 10_000 }))
    calls.listZones([], [stable('a'), CANARY])
    expect(calls.shareOf('x')).toBeLessThan(0.02)
  })

  it('let a slightly lighter instance take most calls of a slow zone', () => {
    const calls = new Calls()
    calls.listZones([stable('a')], [{ ...CANARY, weight: 0.9 }])
    measure(calls, 'x', 1)
    measure(calls, 'a', 500)
    expect(calls.shareOf('x')).toBeGreaterThan(0.8)
  })

  it('hold when the last quick stable instance becomes unreachable', () => {
    const calls = new Calls()
    calls.list([stable('a'), stable('b'), CANARY])
    calls.run(50, (node) => ({ ms: node === 'a' ? 500 : 1 }))
    calls.unreachable.add('b')
    calls.at += 50
    expect(calls.shareOf('x')).toBeLessThan(0.03)
  })
})

it('does not pile up calls on a new instance that is slow', () => {
  const calls = new Calls('a')
  calls.run(1_001, () => ({ ms: 10 }))
  calls.list([stable('a'), stable('b')])
  measure(calls, 'b', 500)
  expect(calls.shareOf('b')).toBeGreaterThan(0.1)
  calls.begin('b')
  expect(calls.shareOf('b')).toBe(0)
})

it('fails over to healthy instances in random order, then to failing ones, and then to suspected ones', () => {
  const calls = new Calls()
  calls.listZones([stable('a'), stable('f')], [stable('b'), stable('c')])
  calls.suspect('s')
  measure(calls, 'f', 1, FAILED)
  const orders = Array.from({ length: 20 }, () => calls.order('get', 'users', {}))
  expect(new Set(orders)).toEqual(new Set(['abcfs', 'acbfs']))
})

describe('a local instance', () => {
  const query = { service: 'users', method: 'get', selection: {}, deadlineAt: Number.POSITIVE_INFINITY }
  function localBeside(...nodes: string[]): Calls {
    const calls = new Calls()
    calls.listZones(nodes.map(stable), [], [candidate('a', true)])
    return calls
  }

  it('gets a trial call after it has failed', () => {
    const calls = localBeside('b')
    measure(calls, 'a', 1, FAILED)
    calls.at += 1_000
    expect([calls.choose(), calls.choose()]).toEqual(['a', 'b'])
  })

  it('that is alone is measured only after a failure', () => {
    const calls = localBeside()
    expect(calls.balancer.first(query, calls.at)?.load).toBeUndefined()
    calls.call('a', 1, FAILED)
    expect(calls.balancer.first(query, calls.at)?.load).toBeDefined()
  })

  it('keeps a call that has no time for a probe', () => {
    const calls = localBeside('b')
    measure(calls, 'a', 50)
    const local = { ...candidate('a', true), load: calls.load('a') }
    const probe = (ms: number) =>
      calls.balancer.probeInsteadOf(local, { ...query, deadlineAt: calls.at + ms }, calls.at)
    for (let i = 0; i < 10; i++) expect(probe(300)).toBeUndefined()
    expect(Array.from({ length: 10 }, () => probe(500)?.remote.node)).toContain('b')
  })
})

describe('a zone that is slower than another zone', () => {
  /** The instance `a` is in the caller's zone, and `b` is three times as fast. */
  function slowZone(prepare?: (calls: Calls) => void, ms = 18): Calls {
    const calls = new Calls()
    calls.listZones([stable('a')], [stable('b'), stable('c')])
    measure(calls, 'b', ms / 3)
    prepare?.(calls)
    measure(calls, 'a', ms)
    return calls
  }

  it('spills over to an unmeasured instance, but still gets a call every 500 ms', () => {
    const calls = slowZone()
    expect(calls.shareOf('c')).toBe(1)
    calls.at += 500
    expect(calls.shareOf('a')).toBe(1)
  })

  it('does not spill over to a suspiciously fast instance', () => {
    expect(slowZone((calls) => measure(calls, 'c', 1), 300).shareOf('c')).toBe(0)
  })

  it('does not spill over to an instance with occasional very slow calls', () => {
    const calls = slowZone((each) => {
      measure(each, 'c', 100)
      for (let i = 0; i < 8; i++) measure(each, 'c', 5)
      each.call('b', 6)
    })
    expect(calls.shareOf('c')).toBe(0)
  })

  it('keeps its calls if the difference is within the noise', () => {
    const calls = slowZone((each) => {
      for (const ms of [1, 15, 1, 15, 1, 15]) each.call('b', ms)
    })
    expect(calls.shareOf('a')).toBe(1)
  })

  it('sends a trial call to a failing instance there', () => {
    const calls = slowZone((each) => {
      measure(each, 'c', 18)
      measure(each, 'c', 18, FAILED)
      each.at += 1_000
    })
    expect(calls.shareOf('c')).toBe(1 / 2_000)
  })
})
