/** How many calls move to another instance when an instance is slow, new or flaky. */
import { describe, expect, it } from 'vitest'
import { seededRandom } from '../../../../src/base/random.js'
import { BalancedCalls as Calls } from '../../../support/balanced-calls.js'
import { candidate, failure } from '../../../support/rpc-fakes.js'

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
