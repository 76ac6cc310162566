import { inspect } from 'node:util'
import { describe, expect, it } from 'vitest'
import { currentCall } from '../../../../src/rpc/index.ts'
import { candidate, directoryOf, newCaller, rpcErrorOf, ScriptedAttempt } from '../../../support/rpc/rpc-fakes.ts'
import { serving } from '../../../support/rpc/serving.ts'

/** Serves the handler `get`, and returns `nested`, which calls another service. */
function setup(get: (...args: never[]) => unknown) {
  const served = serving({ get })
  const scripted = new ScriptedAttempt({ b: 'nested' })
  const directory = directoryOf({ billing: [candidate('b')], users: [candidate('b')] })
  const caller = newCaller({ directory, attempt: scripted.attempt, now: served.clock.now })
  const nested = (options = {}): Promise<unknown> => caller.callCb('billing', 'charge', [], options)
  return { ...served, clock: served.clock, caller, nested, scripted }
}

describe('currentCall', () => {
  it('is undefined outside a call', () => {
    expect(currentCall()).toBeUndefined()
  })

  it('returns the call that the handler is serving, even after an await', async () => {
    const { clock, call } = setup(async () => {
      await null
      const call = currentCall()
      return [call?.service, call?.method, call?.caller, call?.headers, call?.traceparent, call?.remaining()]
    })
    clock.at = 400
    const headers = { traceparent: '00-abc', tenant: 't1' }
    const caller = { node: 'web', address: '10.0.0.1:1', verified: false, certificate: undefined }
    expect(await call({ headers })).toEqual(['users', 'get', caller, headers, '00-abc', 600])
  })

  it('never reports a negative remaining time, and has no traceparent if the header is missing', async () => {
    const { clock, call } = setup(() => {
      clock.at = 5_000
      return [currentCall()?.remaining(), currentCall()?.traceparent]
    })
    expect(await call()).toEqual([0, undefined])
  })

  it.each([
    ['cancelled', 'CANCELLED'],
    ['caller-lost', 'CANCELLED'],
    ['deadline', 'DEADLINE_EXCEEDED'],
  ] as const)(
    'has a signal that is aborted on %s, whether the signal is read before or after',
    async (reason, code) => {
      let release = (): void => {}
      const gate = new Promise<void>((resolve) => {
        release = resolve
      })
      const early: (AbortSignal | undefined)[] = []
      const { begin } = setup(async (readFirst: boolean) => {
        if (readFirst) early.push(currentCall()?.signal)
        await gate
        return currentCall()?.signal
      })
      const settled = [true, false].map((readFirst) => {
        const call = begin({ args: [readFirst] })
        call.end(reason)
        call.end('cancelled')
        return call.answer as Promise<AbortSignal>
      })
      release()
      for (const signal of await Promise.all(settled)) {
        expect(signal.aborted).toBe(true)
        expect(signal.reason).toMatchObject({ code })
      }
      expect(early[0]?.aborted).toBe(true)
    },
  )

  it('can be logged without exposing headers or node internals', async () => {
    const { call } = setup(() => [JSON.stringify(currentCall()), inspect(currentCall())])
    const [json, text] = (await call({ headers: { authorization: 'secret' } })) as string[]
    expect(JSON.parse(json ?? '')).toMatchObject({ service: 'users', method: 'get', caller: { node: 'web' } })
    expect(text).toContain("service: 'users'")
    expect([json, text].filter((shown) => shown?.includes('secret') || (shown?.length ?? 0) > 300)).toEqual([])
  })

  it('is undefined in background work after the handler has returned', async () => {
    let left: Promise<unknown> | undefined
    const { call } = setup(() => {
      left = new Promise((resolve) => setImmediate(() => resolve(currentCall())))
      return 1
    })
    await call()
    expect(await left).toBeUndefined()
  })
})

describe('a nested call', () => {
  it.each([
    [{}, 500],
    [{ timeout: 100 }, 110],
  ])('with %j has the earlier of its own deadline and that of its parent', async (options, deadlineAt) => {
    const parts = setup(() => parts.nested(options))
    parts.clock.at = 10
    await parts.call({ deadlineAt: 500 })
    expect(parts.scripted.requests[0]?.deadlineAt).toBe(deadlineAt)
  })

  it('inherits the headers of its parent, and its own headers override them', async () => {
    const parts = setup(() => parts.nested({ headers: { tenant: 't2', own: 'x' } }))
    await parts.call({ headers: { traceparent: '00-abc', tenant: 't1' } })
    expect(parts.scripted.requests[0]?.headers).toEqual({ traceparent: '00-abc', tenant: 't2', own: 'x' })
  })

  it('is not sent after the caller of its parent has reported an expired deadline', async () => {
    const parts = setup(async () => {
      await null
      return rpcErrorOf(parts.nested())
    })
    const call = parts.begin({ endsAt: 500 })
    call.end('deadline')
    expect(await call.answer).toMatchObject({ code: 'DEADLINE_EXCEEDED', executed: 'no' })
    expect(parts.scripted.tried).toEqual([])
  })

  it.each(['cancelled', 'caller-lost'] as const)('made after its parent was %s is not sent', async (reason) => {
    const parts = setup(async () => {
      await null
      return rpcErrorOf(parts.nested())
    })
    const call = parts.begin()
    call.end(reason)
    expect(await call.answer).toMatchObject({ code: 'CANCELLED', executed: 'no', cause: { code: 'CANCELLED' } })
    expect(parts.scripted.tried).toEqual([])
  })

  it('made by work that outlives its cancelled handler is sent with a deadline of its own', async () => {
    let left: Promise<unknown> | undefined
    const parts = setup(async () => {
      await null
      left = new Promise((resolve) => setImmediate(() => resolve(parts.nested({ timeout: 5_000 }))))
    })
    const call = parts.begin({ deadlineAt: 500, headers: { tenant: 't1' } })
    call.end('caller-lost')
    await call.answer
    expect(await left).toBe('nested')
    expect(parts.scripted.requests[0]).toMatchObject({ deadlineAt: 5_000, headers: undefined })
  })

  it('without nodes or service goes to the nodes of the calling service', async () => {
    const parts = setup(() => parts.caller.call('math', 'add', [1]))
    expect(await parts.call()).toBe('nested')
    expect(parts.scripted.requests[0]).toMatchObject({ service: 'math', method: 'add' })
  })
})
