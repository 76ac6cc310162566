import { getEventListeners } from 'node:events'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { OutgoingMiddleware } from '../../../../src/rpc/index.ts'
import { type CountingClock, countingClock } from '../../../support/rpc/counting-clock.ts'
import { callingUsers, failure, rpcErrorOf } from '../../../support/rpc/rpc-fakes.ts'

const never = (): Promise<never> => new Promise(() => {})

function setup(layers: readonly OutgoingMiddleware[], script: Readonly<Record<string, unknown>> = { a: 1, b: 2 }) {
  return callingUsers(script, { clock, useOutgoing: layers })
}

const setting =
  (name: string, value: string): OutgoingMiddleware =>
  (outgoing, next) => {
    outgoing.setHeader(name, value)
    return next()
  }

function abortable(): { signal: AbortSignal; abort: () => void } {
  const controller = new AbortController()
  return { signal: controller.signal, abort: () => controller.abort() }
}

let clock: CountingClock

beforeEach(() => {
  clock = countingClock()
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
})
afterEach(() => {
  vi.useRealTimers()
})

describe('middleware around outgoing calls', () => {
  it('sees the details of the call, and the first middleware is the outermost', async () => {
    const seen: unknown[] = []
    const note =
      (name: string): OutgoingMiddleware =>
      async (call, next) => {
        const { service, method, args, headers, cast, all } = call
        seen.push([name, service, method, args, { ...headers }, call.remaining(), cast, all])
        return `${name}(${await next()})`
      }
    const { call } = setup([note('x'), note('y')])
    expect(await call({ headers: { own: '1' }, timeout: 500 })).toBe('x(y(1))')
    const rest = ['users', 'get', ['42'], { own: '1' }, 500, false, false]
    expect(seen).toEqual([
      ['x', ...rest],
      ['y', ...rest],
    ])
  })

  it('can add headers, which later middleware and the request receive', async () => {
    const later: unknown[] = []
    const note: OutgoingMiddleware = (outgoing, next) => {
      later.push({ ...outgoing.headers })
      return next()
    }
    const { call, scripted } = setup([setting('token', 't'), setting('own', 'replaced'), note])
    await call({ headers: { own: 'x' } })
    expect(later).toEqual([{ own: 'replaced', token: 't' }])
    expect(scripted.requests[0]?.headers).toEqual({ own: 'replaced', token: 't' })
  })

  it.each([
    ['', 'x'],
    ['__proto__', 'x'],
    ['a', 5 as never],
    ['a', 'x'.repeat(20_000)],
  ])('cannot add the header %j', async (name, value) => {
    const { call, scripted } = setup([setting(name, value)])
    expect(await rpcErrorOf(call())).toMatchObject({ code: 'INVALID_ARGUMENT', executed: 'no' })
    expect(scripted.tried).toEqual([])
  })

  it('cannot add a header after the call was sent', async () => {
    const { call } = setup([
      async (outgoing, next) => {
        await next()
        outgoing.setHeader('late', 'x')
      },
    ])
    expect((await rpcErrorOf(call())).message).toMatch(/set it before next/)
  })

  it('can answer the call itself, reject with its own error, or replace the result', async () => {
    const cached = setup([() => 'cached'])
    expect(await cached.call()).toBe('cached')
    expect(cached.scripted.tried).toEqual([])
    const refused = new TypeError('not allowed')
    await expect(setup([() => Promise.reject(refused)]).call()).rejects.toBe(refused)
    expect(await setup([async (_call, next) => [await next()]]).call()).toEqual([1])
  })

  it('receives the error of the call, and can replace it with a result', async () => {
    const failed = failure('REMOTE', 'yes')
    const passed = await rpcErrorOf(setup([(_call, next) => next()], { a: failed }).call())
    expect(passed).toMatchObject({ code: 'REMOTE', executed: 'yes', message: `users.get: ${failed.message}` })
    const fallback = setup([(_call, next) => next().catch(() => 'fallback')], { a: failed })
    expect(await fallback.call()).toBe('fallback')
  })

  it('cannot make the call twice', async () => {
    const { call, scripted } = setup([async (_call, next) => [await next(), await next()]])
    await expect(call()).rejects.toThrow(/called next\(\) twice/)
    expect(scripted.tried).toEqual(['a'])
  })
})

describe('a call that is waiting in middleware', () => {
  it('ends at its deadline, not executed, and is never sent afterwards', async () => {
    let late: Promise<unknown> | undefined
    const { call, scripted } = setup([
      async (_call, next) => {
        await new Promise((resolve) => setTimeout(resolve, 800))
        late = next()
        return late
      },
    ])
    const failed = rpcErrorOf(call({ timeout: 500 }))
    await vi.advanceTimersByTimeAsync(510)
    expect(await failed).toMatchObject({ code: 'DEADLINE_EXCEEDED', executed: 'no' })
    await vi.advanceTimersByTimeAsync(300)
    await expect(late).rejects.toMatchObject({ code: 'DEADLINE_EXCEEDED' })
    expect(scripted.tried).toEqual([])
  })

  it('does not start if its signal is already aborted', async () => {
    let ran = 0
    const before = setup([() => ++ran]).call({ signal: AbortSignal.abort() })
    expect(await rpcErrorOf(before)).toMatchObject({ code: 'CANCELLED', executed: 'no' })
    expect(ran).toBe(0)
  })

  it('can be cancelled after the reply has arrived, and then reports executed yes', async () => {
    const { signal, abort } = abortable()
    const hanging: OutgoingMiddleware = async (_call, next) => {
      await next()
      return never()
    }
    const { call } = setup([hanging])
    const held = call({ signal, timeout: 5_000 })
    await vi.advanceTimersByTimeAsync(10)
    abort()
    expect(await rpcErrorOf(held)).toMatchObject({ code: 'CANCELLED', executed: 'yes' })
    expect(getEventListeners(signal, 'abort')).toEqual([])
  })

  it.each<[string, Record<string, unknown>, { timeout?: number }, 'no' | 'maybe' | 'yes']>([
    ['a one-way call', { a: 1 }, { timeout: 0 }, 'maybe'],
    ['calls that every instance refused', { a: failure('DRAINING', 'no'), b: failure('DRAINING', 'no') }, {}, 'no'],
    [
      'calls of which one was lost',
      { a: failure('CONNECTION_LOST', 'maybe'), b: failure('DRAINING', 'no') },
      {},
      'maybe',
    ],
    ['calls of which one was answered', { a: failure('CONNECTION_LOST', 'maybe'), b: 1 }, {}, 'yes'],
  ])('with the result of %s reports the same executed as that result', async (_what, script, options, executed) => {
    const { signal, abort } = abortable()
    const { call, callAll } = setup([(_call, next) => next().then(never)], script)
    const held = rpcErrorOf('timeout' in options ? call({ signal, ...options }) : callAll({ signal }))
    await vi.advanceTimersByTimeAsync(10)
    abort()
    expect(await held).toMatchObject({ code: 'CANCELLED', executed })
  })

  it('gives middleware 100 ms to clean up if the call is cancelled in flight', async () => {
    const { signal, abort } = abortable()
    const hanging: OutgoingMiddleware = (_call, next) => next().catch(never)
    const { call } = setup([hanging], {
      a: () => new Promise((resolve) => signal.addEventListener('abort', () => resolve(failure('CANCELLED', 'maybe')))),
    })
    const held = rpcErrorOf(call({ signal, timeout: 60_000 }))
    abort()
    await vi.advanceTimersByTimeAsync(200)
    expect(await held).toMatchObject({ code: 'CANCELLED', executed: 'maybe' })
  })

  it.each([
    ['an answer', 1, 'yes'],
    ['a refusal', failure('UNAVAILABLE', 'no'), 'no'],
    ['a lost connection', failure('CONNECTION_LOST', 'maybe'), 'maybe'],
  ])('fails at its deadline after %s, and reports the matching executed value', async (_what, answer, executed) => {
    const { call } = setup([(_call, next) => next().then(never, never)], { a: answer })
    const failed = rpcErrorOf(call({ timeout: 500 }))
    await vi.advanceTimersByTimeAsync(600)
    expect(await failed).toMatchObject({ code: 'DEADLINE_EXCEEDED', executed })
  })

  it('leaks no timer if the middleware returns without awaiting next()', async () => {
    const { call, caller } = setup(
      [
        (_call, next) => {
          void next()
          return 'early'
        },
      ],
      { a: () => Promise.resolve(5) },
    )
    expect(await call()).toBe('early')
    await vi.advanceTimersByTimeAsync(1)
    caller.close()
    expect(clock.pendingTimers()).toBe(0)
  })
})

describe('middleware around a stream', () => {
  const read = (caller: ReturnType<typeof setup>['caller'], options = {}) =>
    caller.streamCb('users', 'list', [], options)

  describe.each(['no', 'maybe', 'yes'] as const)('whose failure has executed "%s"', (executed) => {
    it.each([
      [undefined, 'REMOTE'],
      [null, 'CANCELLED'],
    ])('keeps that value if it returns %s for the failure, and fails with %s', async (answer, code) => {
      const hiding: OutgoingMiddleware = (_call, next) => next().catch(() => answer)
      const { caller } = setup([hiding], { a: failure('REMOTE', executed) })
      expect(await rpcErrorOf(read(caller).next())).toMatchObject({ code, executed })
    })
  })

  it('that returns null without awaiting next() reports executed maybe', async () => {
    const hasty: OutgoingMiddleware = (_call, next) => {
      void next()
      return null
    }
    const { caller } = setup([hasty], { a: never })
    expect(await rpcErrorOf(read(caller).next())).toMatchObject({ code: 'CANCELLED', executed: 'maybe' })
  })

  it('that returns nothing without awaiting next() waits for the outcome of the attempt', async () => {
    const late = () =>
      new Promise((resolve) => setTimeout(resolve, 100)).then(() => Promise.reject(failure('REMOTE', 'yes')))
    const { caller } = setup([(_call, next) => void next().catch(() => {})], { a: late })
    const waiting = rpcErrorOf(read(caller).next())
    await vi.advanceTimersByTimeAsync(200)
    expect(await waiting).toMatchObject({ code: 'REMOTE', executed: 'yes' })
  })

  it('can return its own stream, which is also closed at the deadline', async () => {
    let closed = 0
    const items: AsyncIterable<number> = {
      [Symbol.asyncIterator]: () => ({
        next: never,
        return: async () => {
          closed++
          return { done: true, value: undefined }
        },
      }),
    }
    const { caller } = setup([() => items])
    const waiting = rpcErrorOf(read(caller, { timeout: 500 }).next())
    await vi.advanceTimersByTimeAsync(600)
    expect(await waiting).toMatchObject({ code: 'DEADLINE_EXCEEDED', executed: 'maybe' })
    expect([closed, clock.pendingTimers()]).toEqual([1, 0])
  })
})
