/** A call that waits in backoff, in the slot queue or in middleware ends when it is cancelled or its node closes. */
import { getEventListeners } from 'node:events'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { CallOptions } from '../../../../src/rpc/api/call-options.ts'
import type { Calls } from '../../../../src/rpc/calls/calls.ts'
import { type CountingClock, countingClock } from '../../../support/rpc/counting-clock.ts'
import { callingUsers, failure, rpcErrorOf, serving } from '../../../support/rpc/rpc-fakes.ts'

let clock: CountingClock

beforeEach(() => {
  clock = countingClock()
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
})
afterEach(() => {
  vi.useRealTimers()
})

interface Waiting {
  readonly caller: Calls
  readonly make: (options: CallOptions) => Promise<unknown>
}

const situations: Readonly<Record<string, () => Waiting>> = {
  'in backoff between two retry rounds': () => {
    const { caller, remote } = callingUsers({ a: failure('DRAINING', 'no') }, { clock })
    return { caller, make: remote }
  },
  'queued for a concurrency slot': () => {
    const { caller, call } = callingUsers({ a: failure('OVERLOADED', 'no') }, { clock })
    return { caller, make: call }
  },
  'in middleware': () => {
    const { caller, call } = callingUsers({ a: 1 }, { clock, useOutgoing: [() => new Promise(() => {})] })
    return { caller, make: call }
  },
}

describe.each(Object.entries(situations))('a call %s', (_where, waitingThere) => {
  const ends: readonly [string, object][] = [
    ['its caller', { code: 'CANCELLED', cause: 'changed my mind' }],
    ['the handler that makes it', { code: 'CANCELLED', cause: { code: 'CANCELLED' } }],
    ['its node', { code: 'CLOSED' }],
  ]
  it.each(ends)('fails immediately when %s stops it, and leaks no timer or listener', async (who, expected) => {
    const { caller, make } = waitingThere()
    const controller = new AbortController()
    const { signal } = controller
    const served = serving(() => make({ signal }))
    const failed = rpcErrorOf(served.result)
    await vi.advanceTimersByTimeAsync(5)
    expect(clock.pendingTimers()).toBeGreaterThan(0)
    if (who === 'its caller') controller.abort('changed my mind')
    else if (who === 'its node') caller.close()
    else served.cancel()
    expect(await failed).toMatchObject({ ...expected, executed: 'no' })
    expect((await failed).message).toMatch(/^users\.get .* while /)
    expect([caller.stats().retryPauses, caller.stats().waitingForPlace]).toEqual([0, 0])
    expect(getEventListeners(signal, 'abort')).toEqual([])
    caller.close()
    expect(clock.pendingTimers()).toBe(0)
  })
})
