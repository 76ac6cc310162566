/** How values that handlers throw are reported to the caller and to the provider. */
import { describe, expect, it } from 'vitest'
import { RpcError } from '../../../../src/base/errors.ts'
import { rpcErrorOf } from '../../../support/rpc/rpc-fakes.ts'
import { serving } from '../../../support/rpc/serving.ts'

const failure = (thrown: unknown): Promise<RpcError> =>
  rpcErrorOf(serving({ get: () => Promise.reject(thrown) }).call())

describe('a value that a handler throws', () => {
  const nested = new RpcError('UNAVAILABLE', 'billing is paused', { executed: 'no', node: 'b' })
  const hostile = new Proxy(
    {},
    {
      get: () => {
        throw new Error('hostile')
      },
    },
  )
  const { proxy: revoked, revoke } = Proxy.revocable({}, {})
  revoke()

  it.each<[string, unknown, object]>([
    ['an Error', new TypeError('bad id'), { name: 'TypeError', message: 'bad id' }],
    [
      'an Error with code and data',
      Object.assign(new Error('x'), { code: 'E_X', data: { id: 1 }, token: 'secret' }),
      { name: 'Error', message: 'x', code: 'E_X', data: { id: 1 } },
    ],
    ['a string', 'just text', { name: 'Error', message: 'just text', data: 'just text' }],
    ['undefined', undefined, { name: 'Error', message: 'a handler threw undefined' }],
    ['null', null, { name: 'Error', message: 'a handler threw null', data: null }],
    ['a number', 5, { name: 'Error', message: 'a handler threw 5', data: 5 }],
    ['a symbol', Symbol('s'), { name: 'Error', message: 'a handler threw Symbol(s)' }],
    ['an array', ['a'], { name: 'Error', message: 'a handler threw an array', data: ['a'] }],
    ['an object', { message: 'plain', code: 3, since: 4 }, { message: 'plain', code: 3, data: { since: 4 } }],
    ['an object with data', { status: 404, data: 5 }, { data: 5 }],
    ['an object whose properties throw', hostile, { name: 'Error', message: 'a handler threw an object' }],
    ['an object that cannot be inspected', revoked, { name: 'Error' }],
    ["a nested call's refusal", nested, { name: 'RpcError', message: 'billing is paused', code: 'UNAVAILABLE' }],
  ])('reaches the caller as REMOTE: %s', async (_what, thrown, remote) => {
    const now = (): never => {
      throw thrown
    }
    const later = async (): Promise<never> => {
      await null
      throw thrown
    }
    const { call, services } = serving({ now, rejects: () => Promise.reject(thrown), later })
    for (const method of ['now', 'rejects', 'later']) {
      const error = await rpcErrorOf(call({ method }))
      expect(error).toMatchObject({ code: 'REMOTE', executed: 'yes', node: 'n1', remote })
      expect(JSON.stringify(error.remote)).not.toContain('secret')
    }
    expect(services.stats().inFlight).toBe(0)
  })

  it('is an ordinary result if the handler returns it instead, even if it is a refusal', async () => {
    expect(await serving({ get: () => nested }).call()).toBe(nested)
  })

  it('is also caught if the `then` getter of a result throws it', async () => {
    const trap = Object.defineProperty({}, 'then', {
      get() {
        throw new Error('no')
      },
    })
    expect(await rpcErrorOf(serving({ get: () => trap }).call())).toMatchObject({ code: 'REMOTE', executed: 'yes' })
  })

  it('includes its stack only with exposeStacks', async () => {
    const methods = { get: () => Promise.reject(new Error('x')) }
    expect((await rpcErrorOf(serving(methods).call())).remote?.stack).toBeUndefined()
    const open = serving(methods, { exposeStacks: true })
    expect((await rpcErrorOf(open.call())).remote?.stack).toContain('handler-failures.test')
  })
})

describe('the error of a nested call that a handler does not catch', () => {
  const remote = { name: 'NotFound', message: 'no such user', code: 'NO_USER', data: { id: '7' } }

  it('keeps the original error across several hops, and the message names the call that failed first', async () => {
    let failed = new RpcError('REMOTE', "users.get on 'n9' failed: no such user", { executed: 'yes', remote })
    for (let hop = 0; hop < 4; hop++) {
      failed = await failure(failed)
      expect(failed.remote).toEqual(remote)
    }
    expect(failed.message).toContain("users.get on 'n9' failed: no such user")
  })

  it('does not forward a remote stack without exposeStacks', async () => {
    const shown = new RpcError('REMOTE', 'x', { executed: 'yes', remote: { ...remote, stack: 'Error: at /srv' } })
    expect((await failure(shown)).remote).toEqual(remote)
  })
})

describe('a handler that fails at its deadline', () => {
  const nested = new RpcError('DEADLINE_EXCEEDED', 'stock.take: no reply', { executed: 'maybe', node: 'n2' })

  it.each([
    ['the timeout of a nested call', nested, 100],
    ['an error that wraps such a timeout', new Error('no stock', { cause: nested }), 100],
    ['a timer that fired a fraction of a millisecond early', new Error('late'), 99.5],
  ])('with %s is reported to the caller as DEADLINE_EXCEEDED', async (_what, thrown, at) => {
    const get = async (): Promise<never> => {
      await null
      clock.at = at
      throw thrown
    }
    const { clock, call } = serving({ get })
    const error = await rpcErrorOf(call({ deadlineAt: 100 }))
    expect(error).toMatchObject({ code: 'DEADLINE_EXCEEDED', executed: 'maybe', remote: undefined })
  })

  it('is reported as REMOTE if the deadline has not passed, even if a nested call timed out', async () => {
    expect(await failure(nested)).toMatchObject({
      code: 'REMOTE',
      executed: 'yes',
      remote: { code: 'DEADLINE_EXCEEDED' },
    })
  })
})

describe('the provider', () => {
  const missing = (): { name: string } | undefined => undefined
  const methods = {
    broken: () => (missing() as { name: string }).name,
    alsoBroken: async () => JSON.parse('{'),
    invalid: () => Buffer.from(undefined as never),
    refuses: () => Promise.reject(new Error('no such user')),
    refusesWithCode: () => Promise.reject(Object.assign(new RangeError('too many'), { code: 'TOO_MANY' })),
    offline: () => Promise.reject(new TypeError('fetch failed', { cause: new Error('ECONNREFUSED') })),
  }

  it('reports a bug in a handler with its stack, once for each source location, but not deliberate errors', async () => {
    const { faults, call } = serving(methods)
    for (const method of [...Object.keys(methods), ...Object.keys(methods)]) await rpcErrorOf(call({ method }))
    expect(faults.map(({ message }) => message.split(' ')[0])).toEqual([
      'users.broken',
      'users.alsoBroken',
      'users.invalid',
    ])
    for (const { cause } of faults) expect((cause as Error).stack).toContain('handler-failures.test')
  })

  it('reports at most 100 bugs', async () => {
    const buggyMethods = Array.from({ length: 300 }, (_, i) => [
      `m${i}`,
      () => Promise.reject(Object.assign(new TypeError('x'), { stack: `TypeError: x\n    at m (file.js:${i}:1)` })),
    ])
    const { faults, call } = serving(Object.fromEntries(buggyMethods))
    for (const [method] of buggyMethods) await rpcErrorOf(call({ method: method as string }))
    expect(faults).toHaveLength(100)
  })
})
