/** Calls within one process. `integration/rpc/rpc-executed.smoke.test.ts` covers the behaviour they share with remote calls. */
import { getEventListeners } from 'node:events'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { CallRequest } from '../../../../src/rpc/api/call-request.ts'
import { currentCall } from '../../../../src/rpc/index.ts'
import { type CountingClock, countingClock } from '../../../support/rpc/counting-clock.ts'
import { rpcErrorOf } from '../../../support/rpc/rpc-fakes.ts'
import { type Serving, serving } from '../../../support/rpc/serving.ts'
import { itInFullSuite } from '../../../support/suite-size.ts'

const never = (): Promise<never> => new Promise(() => {})

/** Serves the methods to local calls with a timeout of one second. */
function setup(
  methods: object,
  passing: 'reference' | 'clone' = 'reference',
): Serving & { call: Serving['callLocally'] } {
  const served = serving(methods, { passing, clock })
  const call = (changes: Partial<CallRequest> = {}): Promise<unknown> =>
    served.callLocally({ deadlineAt: performance.now() + 1_000, ...changes })
  return { ...served, call } as Serving & { call: Serving['callLocally'] }
}

let clock: CountingClock

beforeEach(() => {
  clock = countingClock()
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
})
afterEach(() => {
  vi.useRealTimers()
})

describe('a local call', () => {
  it('is served with its own node as the caller', async () => {
    const { call } = setup({ get: () => currentCall()?.caller })
    expect(await call()).toEqual({ node: 'n1', address: '127.0.0.1:9', verified: true, certificate: undefined })
  })

  it('whose handler answers at once needs no timer and no listener', async () => {
    const { call, localPending } = setup({ get: () => 1 })
    const controller = new AbortController()
    const listening = vi.spyOn(controller.signal, 'addEventListener')
    await call({ signal: controller.signal })
    expect([clock.pendingTimers(), listening.mock.calls, localPending()]).toEqual([0, [], 0])
  })

  it('ends at its deadline, and aborts the signal of its handler', async () => {
    const controller = new AbortController()
    let signal: AbortSignal | undefined
    const { call, services } = setup({
      get: () => {
        signal = currentCall()?.signal
        return never()
      },
    })
    const failed = rpcErrorOf(call({ signal: controller.signal }))
    await vi.advanceTimersByTimeAsync(999)
    expect(signal?.aborted).toBe(false)
    await vi.advanceTimersByTimeAsync(2)
    expect(await failed).toMatchObject({ code: 'DEADLINE_EXCEEDED', executed: 'maybe', node: 'n1' })
    expect(signal?.reason).toMatchObject({ code: 'DEADLINE_EXCEEDED' })
    expect(services.stats()).toMatchObject({ inFlight: 1, cancelledRunning: 1 })
    expect(getEventListeners(controller.signal, 'abort')).toEqual([])
  })

  it('times out within a few ms after its deadline, never earlier, and shares one timer with all other calls', async () => {
    const { call } = setup({ get: never })
    const late: number[] = []
    const all = Array.from({ length: 200 }, (_, i) => {
      const deadlineAt = performance.now() + ((i * 37) % 200) + 1
      return rpcErrorOf(call({ deadlineAt })).then(() => late.push(performance.now() - deadlineAt))
    })
    expect(clock.pendingTimers()).toBe(1)
    await vi.advanceTimersByTimeAsync(300)
    await Promise.all(all)
    expect(Math.min(...late)).toBeGreaterThanOrEqual(0)
    expect(Math.max(...late)).toBeLessThanOrEqual(7)
  })

  itInFullSuite('shares one listener with 10,000 others on the same signal, and leaves none behind', async () => {
    const { signal } = new AbortController()
    const { call } = setup({ get: async () => 1, fail: () => Promise.reject(new Error('x')) })
    for (let i = 0; i < 100; i++) {
      const batch = Array.from({ length: 100 }, (_, k) =>
        call({ signal, method: k % 2 === 0 ? 'get' : 'fail' }).catch(() => {}),
      )
      expect(getEventListeners(signal, 'abort').length).toBe(1)
      await Promise.all(batch)
    }
    expect(getEventListeners(signal, 'abort').length).toBe(0)
  })

  it('fails with CLOSED when its node closes, even from its own handler, and later calls do not run', async () => {
    const { call, close } = setup({
      get: never,
      stop: () => {
        close()
        return never()
      },
    })
    const failed = rpcErrorOf(call())
    expect(await rpcErrorOf(call({ method: 'stop' }))).toMatchObject({ code: 'CLOSED', executed: 'maybe' })
    expect(await failed).toMatchObject({ code: 'CLOSED', executed: 'maybe' })
    expect(await rpcErrorOf(call())).toMatchObject({ code: 'CLOSED', executed: 'no' })
    expect(clock.pendingTimers()).toBe(0)
  })
})

describe('values of a local call', () => {
  const list = [1]
  const echo = { get: (value: unknown) => value }

  it('are copied both ways with clone', async () => {
    let seen: unknown
    const kept = { deep: [1] }
    const { call } = setup(
      {
        get: (value: unknown) => {
          seen = value
          return kept
        },
      },
      'clone',
    )
    const result = await call({ args: [list] })
    expect(seen).toEqual(list)
    expect(seen).not.toBe(list)
    expect(result).toEqual(kept)
    expect(result).not.toBe(kept)
  })

  it('are also copied in the data of an error with clone', async () => {
    const data = { list: [1], fn: undefined as unknown }
    const { call } = setup({ get: () => Promise.reject(Object.assign(new Error('x'), { code: 'E', data })) }, 'clone')
    const error = await rpcErrorOf(call())
    expect(error).toMatchObject({ code: 'REMOTE', executed: 'yes', remote: { message: 'x', code: 'E', data } })
    expect(error.remote?.data).not.toBe(data)
    for (const fn of [() => 1, Symbol('x')]) {
      const thrown = Object.assign(new Error('x'), { data: fn })
      const refused = await rpcErrorOf(setup({ get: () => Promise.reject(thrown) }, 'clone').call())
      expect(refused.remote).toEqual({ name: 'Error', message: 'x' })
    }
    data.fn = () => 1
    expect((await rpcErrorOf(call())).remote).toEqual({ name: 'Error', message: 'x', code: 'E' })
  })

  it('fail with TOO_LARGE with clone if they exceed the frame size', async () => {
    const large = new Uint8Array(17_000_000)
    expect(await rpcErrorOf(setup(echo, 'clone').call({ args: [large] }))).toMatchObject({
      code: 'TOO_LARGE',
      executed: 'no',
    })
    const { call } = setup({ get: () => large }, 'clone')
    expect(await rpcErrorOf(call())).toMatchObject({ code: 'TOO_LARGE', executed: 'yes' })
  })
})

describe('a local one-way call', () => {
  it('resolves at once, and its handler runs until the deadline', async () => {
    const signals: (AbortSignal | undefined)[] = []
    const { call, localPending } = setup({
      get: () => {
        signals.push(currentCall()?.signal)
        return never()
      },
    })
    expect(await call({ cast: true })).toBeUndefined()
    expect([signals[0]?.aborted, localPending()]).toEqual([false, 1])
    await vi.advanceTimersByTimeAsync(1_010)
    expect([signals[0]?.aborted, localPending()]).toEqual([true, 0])
  })

  it('rejects if it is refused, so that it can fail over to another instance', async () => {
    expect(await rpcErrorOf(setup({}).call({ cast: true }))).toMatchObject({ code: 'NO_METHOD', executed: 'no' })
  })

  it('whose handler closes the node is cancelled', async () => {
    const seen: (AbortSignal | undefined)[] = []
    const { call, close } = setup({
      get: () => {
        seen.push(currentCall()?.signal)
        close()
        return never()
      },
    })
    await call({ cast: true })
    expect([seen[0]?.aborted, clock.pendingTimers()]).toEqual([true, 0])
  })
})
