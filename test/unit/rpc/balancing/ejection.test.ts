/** When an instance is tried last under every policy, and when it is restored. */
import { describe, expect, it } from 'vitest'
import { type Executed, RpcError } from '../../../../src/base/errors.ts'
import { ITEM_TIMED_OUT } from '../../../../src/rpc/api/call-failure.ts'
import { BalancedCalls } from '../../../support/rpc/balanced-calls.ts'
import { candidate, failure } from '../../../support/rpc/rpc-fakes.ts'

const dead = failure('UNREACHABLE', 'no')

function failing(node: string, times: number, error = dead): BalancedCalls {
  const calls = new BalancedCalls('a', 'b', 'c')
  for (let i = 0; i < times; i++) calls.call(node, 0, error)
  return calls
}

function orderAfter(calls: BalancedCalls, ms: number): string {
  calls.at += ms
  return calls.order()
}

describe('an instance', () => {
  it.each([5, 200])('that failed %i times in a row is tried last for a second, by all methods', (times) => {
    expect(failing('a', 4).order()).toBe('abc')
    const calls = failing('a', times)
    expect([calls.order(), calls.order('put'), orderAfter(calls, 999)]).toEqual(['bca', 'bca', 'bca'])
    expect([calls.balancer.health.ejectedCount(calls.at), calls.balancer.health.ejections]).toEqual([1, 1])
    expect(orderAfter(calls, 1)).toBe('abc')
  })

  it('gets one trial call when its ejection expires, and no other until the trial has ended', () => {
    const calls = failing('a', 5)
    expect(orderAfter(calls, 1_000)).toBe('abc')
    const endTrial = calls.begin('a')
    expect([orderAfter(calls, 1), orderAfter(calls, 10_000), calls.order('put')]).toEqual(['bca', 'bca', 'bca'])
    endTrial()
    expect([calls.order(), calls.order()]).toEqual(['abc', 'abc'])
  })

  it.each([dead, failure('CANCELLED', 'maybe')])(
    'is ejected for twice as long after a trial ends with $code',
    (error) => {
      const calls = failing('a', 5)
      for (const ms of [1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]) {
        expect([orderAfter(calls, ms - 1), orderAfter(calls, 1)]).toEqual(['bca', 'abc'])
        calls.call('a', 0, error)
      }
    },
  )

  it('is never removed from the candidates, and the order is unchanged if all instances have failed', () => {
    const calls = failing('a', 5)
    for (const node of ['b', 'c']) for (let i = 0; i < 5; i++) calls.call(node, 0, dead)
    expect(calls.order()).toBe('abc')
    expect(calls.choose()).toMatch(/^[abc]$/)
  })

  it('at its concurrency limit is tried last for 100 ms, and this time does not grow on repetition', () => {
    const calls = new BalancedCalls('a', 'b', 'c')
    for (let i = 0; i < 3; i++) {
      calls.load('a').recordAtLimit(failure('OVERLOADED', 'no'), calls.at)
      expect([orderAfter(calls, 99), calls.order('get', 'orders'), orderAfter(calls, 1)]).toEqual(['bca', 'abc', 'abc'])
    }
    expect(calls.balancer.health.ejections).toBe(0)
  })

  it('that fails does not affect the other services of its node', () => {
    expect(failing('a', 5).order('get', 'orders')).toBe('abc')
  })

  it.each([
    ['UNREACHABLE', 'no', 'bca'],
    ['CONNECTION_LOST', 'maybe', 'bca'],
    ['DEADLINE_EXCEEDED', 'maybe', 'bca'],
    ['DEADLINE_EXCEEDED', 'no', 'abc'],
    ['DEADLINE_EXCEEDED', 'yes', 'abc'],
    ['REMOTE', 'yes', 'abc'],
    ['OVERLOADED', 'no', 'abc'],
    ['UNAVAILABLE', 'no', 'abc'],
    ['CANCELLED', 'maybe', 'abc'],
  ] as const)(
    'whose calls ended five times with %s and executed %s results in the order %s',
    (code, executed, order) => {
      expect(failing('a', 5, failure(code, executed)).order()).toBe(order)
    },
  )

  it('has its failure count reset by an answer, but not by a cancelled call', () => {
    const calls = failing('a', 4)
    calls.call('a', 0)
    for (let i = 0; i < 4; i++) calls.call('a', 0, dead)
    calls.call('a', 0, failure('CANCELLED', 'maybe'))
    expect(calls.order()).toBe('abc')
    calls.call('a', 0, dead)
    expect(calls.order()).toBe('bca')
  })

  it('is ejected if its streams time out before their first item', () => {
    const overdue = (executed: Executed): RpcError =>
      new RpcError('CANCELLED', 'given up', { executed, node: 'a', cause: ITEM_TIMED_OUT })
    expect([failing('a', 5, overdue('yes')).order(), failing('a', 5, overdue('maybe')).order()]).toEqual(['abc', 'bca'])
  })

  it('whose ejection has expired gets a trial only from a call that would choose it first', () => {
    const calls = failing('c', 5)
    expect([orderAfter(calls, 1_000), calls.order()]).toEqual(['abc', 'abc'])
    calls.list([candidate('c'), candidate('a')])
    expect([calls.order(), calls.order()]).toEqual(['ca', 'ac'])
  })

  it('starts with no recorded failures after a restart', () => {
    const calls = failing('a', 5)
    calls.list([{ ...candidate('a'), bootId: 'later' }, candidate('b')])
    expect(calls.order()).toBe('ab')
  })

  it('on an unreachable node is tried last for all services, and gets no trial call', () => {
    const calls = failing('a', 5)
    calls.unreachable.add('a')
    expect([orderAfter(calls, 60_000), calls.order('get', 'orders'), calls.shareOf('a')]).toEqual(['bca', 'bca', 0])
  })
})

it('keeps the instance of a leaving node, which has no weight, behind the others under a policy', () => {
  const calls = new BalancedCalls()
  for (const weight of [1, 5]) {
    calls.list([{ ...candidate('b'), weight }, candidate('a', true)])
    expect(calls.order('get', 'users', { policy: 'round-robin' })).toBe('ba')
  }
})
