/** How the default strategy chooses among instances from the measurements of earlier calls. */
import { describe, expect, it } from 'vitest'
import { seededRandom } from '../../../../src/base/random.ts'
import { BalancedCalls as Calls } from '../../../support/rpc/balanced-calls.ts'
import { candidate, failure, newLoad } from '../../../support/rpc/rpc-fakes.ts'

const FAILED = failure('REMOTE', 'yes')
const OVERLOADED = failure('OVERLOADED', 'no')
const listOf = (...nodes: string[]) => nodes.map((node) => candidate(node))

describe('the default strategy', () => {
  it('picks the instance with the fewest calls in flight, and breaks ties by the oldest last call', () => {
    const calls = new Calls('a', 'b', 'c')
    for (const node of ['a', 'a', 'b', 'c', 'c']) calls.begin(node)
    expect(calls.shareOf('b')).toBe(1)
    expect(new Calls('a', 'b', 'c').run(300, () => ({ ms: 5 }))).toEqual({ a: 100, b: 100, c: 100 })
  })

  it('sends only trial calls to an instance that fails fast, until a trial succeeds', () => {
    const calls = new Calls('a', 'b', 'c')
    const { a } = calls.run(6_000, (node) => ({ ms: 10, error: node === 'a' ? FAILED : undefined }))
    expect(a).toBeGreaterThan(3)
    expect(a).toBeLessThan(15)
    calls.at += 30_000
    expect(calls.run(300, () => ({ ms: 10 }))['a']).toBeGreaterThan(90)
  })

  it('keeps equal shares if calls fail equally on all instances', () => {
    const counts = new Calls('a', 'b', 'c').run(3_000, () => ({ ms: 10, error: FAILED }))
    for (const count of Object.values(counts)) expect(count).toBeGreaterThan(700)
    const chance = seededRandom(3)
    const some = new Calls('a', 'b', 'c').run(3_000, () => ({ ms: 10, error: chance() < 0.2 ? FAILED : undefined }))
    for (const count of Object.values(some)) expect(count).toBeGreaterThan(900)
  })

  it('avoids an instance while its latest calls hang, and uses it again after one quick answer', () => {
    const calls = new Calls('a', 'b')
    calls.run(40, () => ({ ms: 20 }))
    for (let i = 0; i < 5; i++) calls.begin('a')
    for (let i = 0; i < 6; i++) calls.load('b').instance.addActive(calls.at)
    expect(calls.shareOf('a')).toBe(1)
    calls.at += 200
    expect(calls.shareOf('a'), 'only one trial').toBe(1 / 2_000)
    calls.call('a', 20)
    expect(calls.shareOf('a')).toBe(1)
  })

  it('gives a slow instance fewer calls the slower it is, but never none', () => {
    const callsTo = (ms: number): number =>
      new Calls('a', 'b', 'c').run(3_000, (node) => ({ ms: node === 'a' ? ms : 2 }))['a'] as number
    expect(callsTo(100)).toBeGreaterThan(100)
    expect(callsTo(100)).toBeLessThan(250)
    expect(callsTo(3_000)).toBeGreaterThan(4)
    expect(callsTo(3_000)).toBeLessThan(30)
  })

  it('avoids at most half of the instances for slowness', () => {
    const counts = new Calls('a', 'b', 'c', 'd', 'e').run(2_000, (node) => ({ ms: node < 'd' ? 500 : 2 }))
    for (const count of Object.values(counts)) expect(count).toBeGreaterThan(300)
  })

  it('restores an instance after one successful trial, even while a stream stays open there', () => {
    const calls = new Calls('a', 'b')
    calls.run(40, () => ({ ms: 5 }))
    for (const node of ['a', 'b']) calls.begin(node, { isTimed: false })
    for (let i = 0; i < 7; i++) calls.call('a', 5, FAILED)
    expect(calls.shareOf('a')).toBe(0)
    calls.at += 1_000
    expect(calls.run(100, () => ({ ms: 5 }))['a']).toBeGreaterThan(40)
  })

  it('tolerates one very long call, with or without concurrent calls', () => {
    const calls = new Calls('a', 'b')
    calls.run(40, () => ({ ms: 5 }))
    const endReport = calls.begin('a')
    calls.call('a', 5)
    calls.at += 3_000
    endReport()
    expect(calls.run(100, () => ({ ms: 5 }))['a']).toBe(50)
    calls.call('a', 3_000)
    expect(calls.run(100, () => ({ ms: 5 }))['a']).toBe(50)
  })

  it('does not treat OVERLOADED refusals as fast replies', () => {
    const calls = new Calls('a', 'b')
    calls.run(40, () => ({ ms: 100 }))
    for (let i = 0; i < 50; i++) calls.call('b', 1, OVERLOADED)
    expect([calls.load('b').meanMs, calls.load('b').floorMs(calls.at)]).toEqual([100, 100])
  })

  it('still recognizes hanging calls that are followed by quick OVERLOADED refusals', () => {
    const calls = new Calls('a', 'b')
    calls.run(40, () => ({ ms: 10 }))
    for (let i = 0; i < 5; i++) calls.begin('a')
    calls.call('a', 1, OVERLOADED)
    expect(calls.load('a').floorMs(calls.at + 500)).toBe(501)
  })

  it('rarely picks a failing instance when half of a long list fails', () => {
    const calls = new Calls(...Array.from({ length: 20 }, (_, i) => `${i}`))
    for (let node = 0; node < 10; node++) for (let i = 0; i < 7; i++) calls.call(`${node}`, 0, FAILED)
    const failing = Array.from({ length: 1_000 }, () => calls.choose()).filter((node) => Number(node) < 10)
    expect(failing.length).toBeLessThan(10)
  })

  it('measures most very short calls without reading the clock', () => {
    const load = newLoad()
    let reads = 0
    for (let i = 0; i < 10_000; i++) {
      const call = { request: {}, loadWindow: undefined }
      load.began(call, i / 1_000, true)
      load.ended(call, undefined, () => ++reads)
    }
    expect(reads).toBeLessThanOrEqual(11)
  })

  it('does not increase the trial backoff if the chosen call goes elsewhere', () => {
    const calls = new Calls('a', 'b')
    for (let i = 0; i < 7; i++) calls.call('a', 5, FAILED)
    for (let i = 0; i < 10; i++) {
      calls.at += 1_000
      expect(calls.shareOf('a')).toBe(1 / 2_000)
    }
  })

  it('tolerates a few consecutive errors', () => {
    const calls = new Calls('a', 'b', 'c')
    calls.run(30, () => ({ ms: 5 }))
    for (let i = 0; i < 4; i++) calls.call('a', 5, FAILED)
    expect(calls.run(90, () => ({ ms: 5 }))['a']).toBeGreaterThan(27)
  })
})

describe('a new instance', () => {
  it.each([5, 400])('starts with a small share of calls that take %i ms', (ms) => {
    const calls = new Calls('a', 'b', 'c')
    calls.run(30, () => ({ ms }))
    calls.at += 10_000
    calls.list(listOf('a', 'b', 'c', 'd'))
    // The new instance is idle and was never called, so without slow start it would get every call.
    expect(calls.shareOf('d')).toBeLessThan(0.05)
    calls.at += 6_000
    expect(calls.shareOf('d')).toBeCloseTo(0.6 / 4, 1)
    calls.at += 4_000
    expect(calls.shareOf('d')).toBe(1)
  })

  it('is not confused with an instance that calls with `nodes` have merely not used', () => {
    const calls = new Calls('a')
    calls.order('get', 'users', { nodes: ['a'] })
    calls.at += 20_000
    calls.list(listOf('a', 'b'))
    expect(calls.run(100, () => ({ ms: 1 }))).toEqual({ a: 50, b: 50 })
  })

  it('shares the calls evenly with the others if all instances are new', () => {
    const calls = new Calls('a')
    calls.run(1, () => ({ ms: 10_000 }))
    calls.list(listOf('b', 'c'))
    expect(calls.run(200, () => ({ ms: 1 }))['b']).toBeGreaterThan(90)
  })

  it('warms up and gets its full share even if that takes longer than its slow start', () => {
    const calls = new Calls('a', 'b')
    calls.run(2_100, () => ({ ms: 5 }))
    calls.list(listOf('a', 'b', 'c'))
    let cold = 200
    const answer = (node: string) => ({ ms: node === 'c' && cold-- > 0 ? 150 : 5 })
    calls.run(4_000, answer)
    expect(calls.run(300, answer)['c']).toBe(100)
  })

  it('loses its measurements when it is delisted or restarted', () => {
    const calls = new Calls('a', 'b')
    const [a, b] = [calls.load('a'), calls.load('b')]
    calls.list(listOf('a'))
    calls.choose()
    calls.list(listOf('a', 'b'))
    expect([calls.load('a') === a, calls.load('b') === b]).toEqual([true, false])
    calls.list([{ ...candidate('a'), bootId: 'later' }])
    expect(calls.load('a')).not.toBe(a)
  })

  it('is usually ranked last by least-pending, and a failing instance always is', () => {
    const calls = new Calls('a', 'b', 'c')
    calls.order()
    calls.at += 10_000
    for (let i = 0; i < 7; i++) calls.call('a', 1, FAILED)
    calls.list(listOf('a', 'd', 'b', 'c'))
    const order = (): string => calls.order('get', 'users', { policy: 'least-pending' })
    const orders = Array.from({ length: 100 }, order)
    expect(new Set(orders)).toEqual(new Set(['bcad', 'dbca']))
    expect(orders.filter((each) => each === 'bcad').length).toBeGreaterThan(80)
    calls.at += 1_000
    expect(order()).toMatch(/^a/)
  })
})
