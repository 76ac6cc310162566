/** Retry rounds: which failures cause them, how many there are, and what ends the backoff between them. */
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { CallErrorCode, Executed } from '../../../../src/base/errors.ts'
import type { RemoteOptions } from '../../../../src/rpc/api/call-options.ts'
import type { CallRequest } from '../../../../src/rpc/api/call-request.ts'
import { type CountingClock, countingClock } from '../../../support/rpc/counting-clock.ts'
import { callingUsers, candidate, failure, rpcErrorOf, turns } from '../../../support/rpc/rpc-fakes.ts'
import { itInFullSuite } from '../../../support/suite-size.ts'

let clock: CountingClock

beforeEach(() => {
  clock = countingClock()
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
})
afterEach(() => {
  vi.useRealTimers()
})

type Step = Error | (() => unknown) | string

/**
 * One instance that answers with `steps` in order and then repeats the last step. Backoffs have their maximum length.
 */
function setup(steps: readonly Step[], random = (): number => 1) {
  const startedAt = performance.now()
  const at: number[] = []
  const a = (): unknown => {
    const step = steps[Math.min(at.length, steps.length - 1)]
    at.push(performance.now() - startedAt)
    return typeof step === 'function' ? step() : step
  }
  const { caller, remote } = callingUsers({ a }, { clock, random })
  /** Makes a call, advances the clock by `ms`, and returns the error. */
  const failed = async (ms: number, options: RemoteOptions = {}) => {
    const error = rpcErrorOf(remote(options))
    await vi.advanceTimersByTimeAsync(ms)
    return error
  }
  return { at, caller, remote, failed, appear: () => caller.backoffs.handleInstance('users') }
}

const none = failure('NO_INSTANCES', 'no')
const lost = failure('CONNECTION_LOST', 'maybe')
const FOREVER = Number.POSITIVE_INFINITY

describe('remote', () => {
  it('makes one round and sets no timer if that round succeeds', async () => {
    const { at, remote } = setup(['found'])
    expect(await remote()).toBe('found')
    expect([at, clock.pendingTimers()]).toEqual([[0], 0])
  })

  it.each([0, 1])(
    'makes five more rounds with growing backoff while there is no instance, with random %i',
    async (random) => {
      const { at, failed } = setup([none], () => random)
      const error = await failed(15_000)
      expect(at).toEqual([0, 1_000, 3_000, 6_000, 9_000, 12_000])
      expect(error).toMatchObject({ code: 'NO_INSTANCES', executed: 'no' })
      expect(error.attempts).toHaveLength(6)
    },
  )

  it('jitters each backoff, down to a tenth of its maximum', async () => {
    const random = [0, 0.5, 1, 0]
    const { at, failed } = setup([failure('DRAINING', 'no')], () => random.shift() ?? 0)
    await failed(1_000, { retries: { unavailable: 4 }, retryDelay: 100 })
    expect(at).toEqual([0, 10, 120, 520, 560])
  })

  it.each<[CallErrorCode, boolean]>([
    ['NO_INSTANCES', false],
    ['UNREACHABLE', false],
    ['DRAINING', true],
  ])('after %s charges retries to the retry budget: %s', async (code, isLimited) => {
    const { at, caller, remote } = setup([failure(code, 'no')])
    const options = { retryDelay: 1, retries: { unavailable: 1 } }
    const calls = Array.from({ length: 500 }, () => rpcErrorOf(remote(options)))
    await vi.advanceTimersByTimeAsync(10)
    await Promise.all(calls)
    expect(at.length).toBe(isLimited ? 600 : 1_000)
    expect(caller.stats().retriesDenied).toBe(isLimited ? 400 : 0)
  })

  itInFullSuite('fails immediately if 10,000 calls are already in backoff', async () => {
    const { remote, caller } = setup([none])
    const waiting = Array.from({ length: 10_000 }, () => rpcErrorOf(remote()))
    await vi.advanceTimersByTimeAsync(10)
    expect(caller.stats().retryPauses).toBe(10_000)
    expect(await rpcErrorOf(remote())).toMatchObject({ code: 'NO_INSTANCES' })
    caller.close()
    await Promise.all(waiting)
  })

  it.each<[CallErrorCode, Executed, boolean]>([
    ['NO_INSTANCES', 'no', true],
    ['NOT_PROVIDED', 'no', true],
    ['UNAVAILABLE', 'no', true],
    ['DRAINING', 'no', true],
    ['UNREACHABLE', 'no', true],
    ['NO_METHOD', 'no', false],
    ['UNAUTHORIZED', 'no', false],
    ['CANCELLED', 'no', false],
    ['CLOSED', 'no', false],
    ['INVALID_ARGUMENT', 'no', false],
    ['CONNECTION_LOST', 'no', false],
    ['CONNECTION_LOST', 'maybe', false],
    ['UNAVAILABLE', 'maybe', false],
    ['REMOTE', 'yes', false],
  ])('%s with executed %s counts as unavailable: %s', async (code, executed, again) => {
    const { at, remote } = setup([failure(code, executed), 'found'])
    const settled = remote({ retryDelay: 1, retries: { unavailable: 1 } }).catch(() => {})
    await vi.advanceTimersByTimeAsync(10)
    await settled
    expect(at).toHaveLength(again ? 2 : 1)
  })

  it.each<[CallErrorCode, Executed, boolean, boolean]>([
    ['CONNECTION_LOST', 'no', false, true],
    ['CONNECTION_LOST', 'maybe', false, false],
    ['CONNECTION_LOST', 'maybe', true, true],
    ['DEADLINE_EXCEEDED', 'maybe', true, true],
    ['NO_METHOD', 'no', false, true],
    ['REMOTE', 'yes', true, false],
    ['CANCELLED', 'maybe', true, false],
    ['TOO_LARGE', 'no', true, false],
  ])('%s with executed %s, idempotent %s, allows an error retry: %s', async (code, executed, idempotent, again) => {
    const { at, remote } = setup([failure(code, executed), 'found'])
    const settled = remote({ idempotent, retryDelay: 1, retries: { unavailable: 0, error: 1 } }).catch(() => {})
    await vi.advanceTimersByTimeAsync(10)
    await settled
    expect(at).toHaveLength(again ? 2 : 1)
  })

  it('counts the two kinds of retries separately, and lists the attempts of all rounds', async () => {
    const { failed } = setup([none, lost, none, lost, lost])
    const error = await failed(20, { idempotent: true, retryDelay: 1, retries: { unavailable: 2, error: 1 } })
    expect(error).toMatchObject({ code: 'CONNECTION_LOST', executed: 'maybe' })
    expect(error.attempts.map(({ code }) => code)).toEqual([none.code, lost.code, none.code, lost.code])
  })

  it('fits all its rounds into a short timeout', async () => {
    const { at, failed } = setup([none])
    await failed(1_000, { timeout: 600 })
    expect(at).toEqual([0, 100, 200, 300, 400, 500])
  })

  it.each<[RemoteOptions, RegExp]>([
    [{ retries: { unavailable: -1 } }, /retries.unavailable must be a whole number/],
    [{ retries: { error: 1.5 } }, /retries.error must be a whole number/],
    [{ retries: { error: Number.NaN } }, /got NaN/],
    [{ retries: -1 }, /retries must be a whole number from 0, got -1/],
    [{ retries: '3' as never }, /retries must be a whole number from 0, got '3'/],
    [{ retryDelay: 0 }, /retryDelay must be a number of ms from 1/],
    [{ retryDelay: FOREVER }, /got Infinity/],
  ])('refuses %j', async (options, message) => {
    const error = await rpcErrorOf(setup(['found']).remote(options))
    expect([error.code, error.message]).toEqual(['INVALID_ARGUMENT', expect.stringMatching(message)])
  })
})

describe('a number as retries', () => {
  const draining = failure('DRAINING', 'no')

  it.each<[string, readonly Step[], RemoteOptions, number]>([
    ['makes three more rounds while there is no instance', [none], {}, 4],
    ['repeats an idempotent call that may have run three times', [lost], { idempotent: true }, 4],
    ['counts both kinds of failure together', [draining, draining, lost], { idempotent: true }, 4],
    ['does not repeat a non-idempotent call that may have run', [lost], {}, 1],
    ['stops retrying a non-idempotent call as soon as it may have run', [draining, lost], {}, 2],
    ['does not repeat a call whose handler threw', [failure('REMOTE', 'yes')], { idempotent: true }, 1],
    ['makes one round if it is 0', [none], { retries: 0 }, 1],
  ])('%s', async (_, steps, options, rounds) => {
    const { at, caller } = setup(steps)
    const { get } = caller.stub('users', { retries: 3, ...options }) as { get(): Promise<unknown> }
    const failed = rpcErrorOf(get())
    await vi.advanceTimersByTimeAsync(15_000)
    expect([at.length, (await failed).attempts.length]).toEqual([rounds, rounds])
  })

  it('spreads the retries over a short timeout', async () => {
    const { at, failed } = setup([none])
    await failed(1_000, { retries: 3, timeout: 400 })
    expect(at).toEqual([0, 100, 200, 300])
  })
})

describe('a call in backoff', () => {
  it('reports on cancellation whether an earlier round may have executed it', async () => {
    const controller = new AbortController()
    const { remote } = setup([lost])
    const failed = rpcErrorOf(remote({ signal: controller.signal, idempotent: true, retries: { error: 3 } }))
    await vi.advanceTimersByTimeAsync(500)
    controller.abort()
    expect(await failed).toMatchObject({ code: 'CANCELLED', executed: 'maybe', attempts: [{ code: lost.code }] })
  })

  it('retries immediately when an instance of its service appears, but not for other services', async () => {
    const { at, remote, caller, appear } = setup([none, none, 'up'])
    const result = remote()
    await vi.advanceTimersByTimeAsync(100)
    caller.backoffs.handleInstance('another')
    await turns(2)
    expect(at).toEqual([0])
    appear()
    await turns(2)
    expect(at).toEqual([0, 100]) // The same instance does not trigger a second retry.
    appear()
    expect(await result).toBe('up')
  })

  it('does not use up its retries on instances that appear and then refuse the call', async () => {
    const { at, remote, appear } = setup([none])
    const failed = rpcErrorOf(remote())
    for (let i = 0; i < 20; i++) {
      await vi.advanceTimersByTimeAsync(10)
      appear()
      await turns()
    }
    expect(at).toHaveLength(21)
    await vi.advanceTimersByTimeAsync(15_000)
    await failed
    expect(at.slice(21)).toEqual([1_200, 3_200, 6_150, 9_100, 12_050])
  })

  it('resumes in batches when a thousand calls are waiting', async () => {
    const { at, remote, caller, appear } = setup([...Array.from({ length: 1_000 }, () => none), 'up'])
    const waiting = Array.from({ length: 1_000 }, () => remote())
    await vi.advanceTimersByTimeAsync(10)
    appear()
    await turns()
    expect(at.length).toBeGreaterThan(1_000)
    expect(at.length).toBeLessThan(1_200)
    await Promise.all(waiting)
    expect(caller.stats().retryPauses).toBe(0)
  })
})

it('a call still reports that it may have run after that attempt has left the bounded history', async () => {
  const { failed } = setup([lost, none])
  const error = await failed(5_000, { idempotent: true, retryDelay: 1, retries: { unavailable: 200, error: 1 } })
  expect(error).toMatchObject({ code: 'NO_INSTANCES', executed: 'maybe' })
  expect(new Set(error.attempts.map(({ executed }) => executed))).toEqual(new Set(['no']))
})

it.each<[CallErrorCode, number]>([
  ['UNREACHABLE', 2],
  ['UNAUTHORIZED', 1],
  ['NO_METHOD', 1],
])('a round counts as unavailable only if every instance was unavailable: %s, then DRAINING', async (code, rounds) => {
  const { remote } = callingUsers({ a: failure(code, 'no'), b: failure('DRAINING', 'no') })
  const failed = rpcErrorOf(remote({ retryDelay: 1, retries: { unavailable: 1, error: 0 } }))
  await vi.advanceTimersByTimeAsync(10)
  const { attempts } = await failed
  expect(attempts.slice(0, 2)).toMatchObject([{ code }, { code: 'DRAINING' }])
  expect(attempts).toHaveLength(2 * rounds)
})

it.each([
  ['is retried while the stream is unread', false, 2],
  ['is not retried once an attempt has opened the stream', true, 1],
])('a refused call with a stream argument %s', async (_what, opens, rounds) => {
  async function* upload() {
    yield 'chunk'
  }
  const a = ({ input }: CallRequest): unknown => {
    if (opens) input?.open()
    return failure('DRAINING', 'no')
  }
  const { caller } = callingUsers({ a })
  const failed = rpcErrorOf(caller.remote('users', 'get', [upload()], { retryDelay: 1, retries: 1 }))
  await vi.advanceTimersByTimeAsync(10)
  expect((await failed).attempts.map(({ code }) => code)).toEqual(Array(rounds).fill('DRAINING'))
})

it('a call that is refused just before its deadline fails with that refusal, without a backoff', async () => {
  const refusedLate = () => new Promise((resolve) => setTimeout(resolve, 99, failure('DRAINING', 'no')))
  const { failed } = setup([refusedLate])
  expect(await failed(200, { timeout: 100, retries: 3 })).toMatchObject({ code: 'DRAINING', executed: 'no' })
})

it('an error that the directory throws in a later round reaches the caller unchanged', async () => {
  const bug = new Error('the filter failed')
  const candidates = vi.fn(() => [candidate('a')])
  const { remote } = callingUsers({ a: failure('DRAINING', 'no') }, { directory: { candidates } })
  const outcome = remote({ retryDelay: 10, retries: 3 }).catch((error: unknown) => error)
  await turns()
  candidates.mockImplementation(() => {
    throw bug
  })
  await vi.advanceTimersByTimeAsync(10)
  expect(await outcome).toBe(bug)
})
