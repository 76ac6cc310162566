import { describe, expect, it } from 'vitest'
import { type Admission, type Authorize, currentCall } from '../../../../src/rpc/index.ts'
import { rpcErrorOf } from '../../../support/rpc/rpc-fakes.ts'
import { endOf, fakedClock, serving } from '../../../support/rpc/serving.ts'

interface Deferred<T> {
  readonly promise: Promise<T>
  resolve(value: T): void
  reject(error: unknown): void
}

function deferred<T>(): Deferred<T> {
  let settle: { resolve: (value: T) => void; reject: (error: unknown) => void } | undefined
  const promise = new Promise<T>((resolve, reject) => {
    settle = { resolve, reject }
  })
  return { promise, resolve: (value) => settle?.resolve(value), reject: (error) => settle?.reject(error) }
}

function setup(authorize: Authorize) {
  const ran: unknown[] = []
  const state: { admission: Admission } = { admission: 'running' }
  const methods = { get: (id: unknown) => ran.push(id), slow: () => new Promise(() => {}) }
  return { ...serving(methods, { authorize, admission: () => state.admission, maxInFlight: 2 }), ran, state }
}

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

describe('the authorize hook', () => {
  it.each([
    ['false', () => false, ''],
    ['a reason', () => 'not today', ': not today'],
    ['a promise of false', async () => false, ''],
    ['a promise of a reason', async () => 'not today', ': not today'],
  ])('that returns %s refuses the call before the handler runs', async (_what, authorize, because) => {
    const { begin, ran, services, faults } = setup(authorize)
    const call = begin()
    await turn()
    expect(endOf(call)).toBe('UNAUTHORIZED no')
    expect((await rpcErrorOf(call.answer)).message).toBe(`node 'n1' does not allow users.get to 'web'${because}`)
    expect([ran, faults]).toEqual([[], []])
    expect(services.stats()).toMatchObject({ inFlight: 0, served: 0, refused: 1, unauthorized: 1, authorizeFailed: 0 })
  })

  it.each([
    [
      'throws',
      () => {
        throw new Error('secret')
      },
    ],
    ['rejects', () => Promise.reject(new Error('secret'))],
    ['rejects with nothing', () => Promise.reject(undefined)],
    ['returns nothing', () => undefined],
    ['returns 1', () => 1],
    ['returns an object', async () => ({ allow: true })],
    [
      'returns a thenable that throws',
      () => ({
        // biome-ignore lint/suspicious/noThenProperty: what is tested
        then() {
          throw new Error('secret')
        },
      }),
    ],
  ])(
    'that %s refuses the call and reports a fault, without revealing the cause to the caller',
    async (_what, authorize) => {
      const { begin, ran, services, faults } = setup(authorize as unknown as Authorize)
      const call = begin()
      await turn()
      expect(endOf(call)).toBe('UNAUTHORIZED no')
      expect(JSON.stringify(call.outcomes)).not.toContain('secret')
      expect(ran).toEqual([])
      expect(faults.map(({ code }) => code)).toEqual(['HOOK_FAILED'])
      expect(services.stats()).toMatchObject({ inFlight: 0, authorizeFailed: 1 })
    },
  )

  it('that fails for every call is reported once a minute', () => {
    const { begin, faults, clock } = setup(() => {
      throw new Error('broken')
    })
    for (let i = 0; i < 100; i++) begin({ deadlineAt: 1_000_000 })
    expect(faults).toHaveLength(1)
    clock.at = 60_000
    begin({ deadlineAt: 1_000_000 })
    expect(faults).toHaveLength(2)
  })

  it('that never answers refuses the call at its deadline, as not executed', async () => {
    const hanging = deferred<boolean>()
    const { begin, services, ran } = setup(() => hanging.promise)
    const call = begin()
    const idle = services.idle('users')
    expect([call.outcomes, services.stats().inFlight]).toEqual([[], 1])
    call.end('deadline')
    expect(endOf(call)).toBe('DEADLINE_EXCEEDED no')
    await idle
    hanging.resolve(true)
    await turn()
    expect(call.outcomes).toHaveLength(1)
    expect([ran, services.stats()]).toMatchObject([[], { inFlight: 0, cancelledRunning: 0, ignoredCancel: 0 }])
  })

  it('counts calls with a pending authorization toward maxInFlight', () => {
    const { begin } = setup(() => new Promise(() => {}))
    begin()
    begin()
    expect(endOf(begin())).toBe('OVERLOADED no')
  })

  it('that allows a call late does not run it if its service is paused or its deadline has passed', async () => {
    const asked: Deferred<boolean>[] = []
    const { begin, state, clock, ran } = setup(() => {
      const one = deferred<boolean>()
      asked.push(one)
      return one.promise
    })
    const paused = begin()
    state.admission = 'unavailable'
    asked[0]?.resolve(true)
    await turn()
    expect(endOf(paused)).toBe('UNAVAILABLE no')
    state.admission = 'running'
    const late = begin()
    clock.at = 1_000
    asked[1]?.resolve(true)
    await turn()
    expect(endOf(late)).toBe('DEADLINE_EXCEEDED no')
    expect(ran).toEqual([])
  })

  it('can read the call from currentCall(), and is not invoked for unknown services and methods', () => {
    const seen: unknown[] = []
    const { begin } = setup((call) => {
      seen.push([call.service, call.method, call.caller.node, call.headers['tenant'], currentCall() === call])
      return true
    })
    begin({ headers: { tenant: 't' } })
    expect(endOf(begin({ service: 'nobody' }))).toBe('NOT_PROVIDED no')
    expect(endOf(begin({ method: 'missing' }))).toBe('NO_METHOD no')
    expect(seen).toEqual([['users', 'get', 'web', 't', true]])
  })

  it('also applies to local calls, which fail at their deadline as not executed if the hook hangs', async () => {
    const { callLocally, close } = serving(
      { get: () => 1 },
      { authorize: () => new Promise(() => {}), clock: fakedClock },
    )
    const error = await rpcErrorOf(callLocally({ deadlineAt: performance.now() + 20 }))
    expect([error.code, error.executed]).toEqual(['DEADLINE_EXCEEDED', 'no'])
    close()
  })
})
