/** How the load balancer measures instances, and how it paces the calls that refresh its measurements. */
import { describe, expect, it } from 'vitest'
import { HealthTable } from '../../../../src/rpc/balancing/health-table.ts'
import { Trials } from '../../../../src/rpc/balancing/instance-health.ts'
import { Probes } from '../../../../src/rpc/balancing/probes.ts'
import { BalancedCalls as Calls } from '../../../support/rpc/balanced-calls.ts'
import { candidate, failure } from '../../../support/rpc/rpc-fakes.ts'

const FAILED = failure('REMOTE', 'yes')

function measured(...latenciesMs: number[]): Calls {
  const calls = new Calls('a', 'b')
  for (const ms of latenciesMs) calls.call('a', ms)
  return calls
}

describe('the latency of a method', () => {
  it('leaves out the call that opened the connection, and weighs the next calls equally', () => {
    expect(measured(900, 10, 20, 30).load('a')).toMatchObject({ meanMs: 20, peakMs: 30 })
  })

  it('includes calls that begin together', () => {
    const calls = measured(20, 20)
    const end = calls.begin('a')
    calls.call('a', 40)
    end()
    expect(calls.load('a').meanMs).toBeCloseTo(100 / 3)
  })

  it('adapts quickly after a pause', () => {
    const calls = measured(...Array(20).fill(100))
    calls.at += 2_000
    calls.call('a', 10)
    expect(calls.load('a')).toMatchObject({ meanMs: 55, peakMs: 50 })
  })

  it('is not lowered by a quick error', () => {
    const calls = measured(100, 100, 100, 100, 100)
    calls.call('a', 1, FAILED)
    expect(calls.load('a').floorMs(calls.at)).toBe(100)
  })

  it('stays high when the first of several late calls ends', () => {
    const calls = measured(5, 5, 5, 5, 5)
    for (let i = 0; i < 4; i++) calls.begin('a')
    calls.at += 1
    calls.call('a', 800)
    expect(calls.load('a').floorMs(calls.at)).toBe(800)
  })

  it('counts its normal variation as usual', () => {
    const calls = measured(10, 90, 10, 90, 10, 90)
    calls.choose()
    expect(calls.load('a').usualMs).toBeGreaterThan(90)
  })

  it('becomes the new normal after minutes, so that a far quicker instance is suspicious again', () => {
    const calls = new Calls('a', 'b', 'c')
    calls.run(30, () => ({ ms: 50 }))
    calls.run(600, () => ({ ms: 500 }))
    expect(calls.load('a').norm.suspiciousMs).toBeGreaterThan(50)
  })
})

describe('the load of an instance', () => {
  it('includes old calls for as long as no call ends', () => {
    const calls = measured(5)
    calls.begin('a')
    expect(calls.load('a').inFlight(calls.at + 5_000)).toBe(1)
  })

  it('includes a long poll only for its own method', () => {
    const calls = measured(5_000)
    calls.begin('a')
    expect(['get', 'put'].map((method) => calls.load('a', method).inFlight(calls.at))).toEqual([1, 0])
  })

  it('is at its limit for a second after a shed call, unless a slot becomes free', () => {
    const load = measured().load('a')
    load.recordAtLimit(Object.assign(failure('OVERLOADED', 'no'), { limit: 'adaptive' }), 0)
    expect([load.isAtLimit(999), load.isAtLimit(1_000)]).toEqual([true, false])
    load.recordFreeSlot()
    expect(load.isAtLimit(1)).toBe(false)
  })
})

describe('the failure rate', () => {
  it('returns to zero', () => {
    const calls = new Calls('a')
    calls.call('a', 1, FAILED)
    calls.run(30, () => ({ ms: 1 }))
    expect(calls.load('a').failureRate).toBe(0)
  })

  it('leaves out errors that the contract lists, for local and remote calls', () => {
    const calls = measured()
    const error = Object.create(FAILED, { remote: { value: { code: 'SOLD_OUT' } } })
    const request = { service: 'users', method: 'get', listed: { SOLD_OUT: {} } }
    const call = { request, loadWindow: undefined }
    calls.load('a').began(call, calls.at, true)
    calls.load('a').ended(call, error, () => calls.at)
    calls.balancer.recordLocalFailure(request as never, candidate('a', true), error, calls.at)
    expect(calls.load('a').failureRate).toBe(0)
  })
})

describe('trial calls', () => {
  it.each([FAILED, failure('DEADLINE_EXCEEDED', 'maybe')])(
    'restart their backoff after recovery from $code',
    (error) => {
      const calls = measured()
      calls.run(500, (node) => ({ ms: 20, error: node === 'a' ? error : undefined }))
      const { trials } = calls.load('a')
      expect(trials.hasBackedOff).toBe(true)
      calls.call('a', 20)
      expect(trials.hasBackedOff).toBe(false)
    },
  )

  it('wait after a slow answer', () => {
    const calls = measured(5)
    calls.choose()
    calls.call('a', 500)
    expect(calls.load('a').trials.isDue(calls.at)).toBe(false)
  })

  it('continue after a trial that never ends', () => {
    const trials = new Trials()
    trials.tryGrant(0)
    trials.began({}, 0)
    expect([trials.isDue(29_999), trials.isDue(30_000)]).toEqual([false, true])
  })
})

it('probes less and less often, until the latency rises', () => {
  const probes = new Probes()
  const times = Array.from({ length: 1_000 }, (_, i) => 10 * i)
  expect(times.filter((at) => probes.tryStart(at < 9_000 ? 50 : 100, at))).toEqual([40, 1_040, 3_040, 7_040, 9_000])
})

describe('the health table', () => {
  it.each(['services', 'methods'])('holds a bounded number of %s', (kind) => {
    const table = new HealthTable({})
    const loadOf = (name: string) =>
      table.of(kind === 'services' ? name : 'users', name).targetOf(candidate('a'), 0).load
    const first = loadOf('first')
    for (let i = 0; i < 4_096; i++) loadOf(`${i}`)
    expect(loadOf('first')).not.toBe(first)
  })

  it('forgets an idle instance if the directory cannot say whether it is listed', () => {
    const method = new HealthTable({}).of('users', 'get')
    method.targetOf(candidate('a'), 0)
    method.refresh(60_000)
    expect(method.byNode.size).toBe(0)
  })

  it('gives no slow start to a local instance, or to one that a new caller discovers late', () => {
    const method = new HealthTable({}).of('users', 'get')
    method.targetsOf([candidate('a')], 0)
    expect(method.targetOf(candidate('b'), 500).load.instance.slowStartShare(500)).toBe(1)
    expect(method.targetOf(candidate('c', true), 20_000).load.instance.slowStartShare(20_000)).toBe(1)
  })
})
