/** Which failures cause a failover: in sequence, in parallel with an unresponsive instance, or as a hedge. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { getEventListeners } from 'node:events'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { type CallErrorCode, type Executed, RpcError } from '../../../../src/base/errors.ts'
import type { CallRequest } from '../../../../src/rpc/api/call-request.ts'
import { runInCall } from '../../../../src/rpc/serving/current-call.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'
import {
  callingUsers,
  candidate,
  directoryOf,
  failure,
  rpcErrorOf,
  servedCall,
  serving,
  turns,
  unresponsive,
} from '../../../support/rpc/rpc-fakes.ts'

const CODES: readonly CallErrorCode[] = [
  'NO_INSTANCES',
  'NOT_PROVIDED',
  'NO_METHOD',
  'UNAVAILABLE',
  'DRAINING',
  'OVERLOADED',
  'UNREACHABLE',
  'CONNECTION_LOST',
  'DEADLINE_EXCEEDED',
  'CANCELLED',
  'REMOTE',
  'INVALID_ARGUMENT',
  'UNAUTHORIZED',
  'TOO_LARGE',
  'CLOSED',
]
const NO_FAILOVER: readonly CallErrorCode[] = ['INVALID_ARGUMENT', 'TOO_LARGE', 'CANCELLED', 'CLOSED']
const never = (): Promise<never> => new Promise(() => {})

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
})
afterEach(() => {
  vi.useRealTimers()
})

const table = CODES.flatMap((code) =>
  (['no', 'maybe', 'yes'] as const).flatMap((executed) =>
    [false, true].map((idempotent) => {
      const byRule = executed === 'no' || (executed === 'maybe' && idempotent)
      return { code, executed, idempotent, next: byRule && !NO_FAILOVER.includes(code) }
    }),
  ),
)

describe('a call that failed on one instance', () => {
  it.each(table)('with $code, executed $executed and idempotent $idempotent fails over: $next', async (row) => {
    const { call, scripted } = callingUsers({ a: failure(row.code, row.executed, 'a'), b: 'from b' })
    const result = call({ idempotent: row.idempotent })
    if (row.next) {
      expect(await result).toBe('from b')
      expect(scripted.tried).toEqual(['a', 'b'])
      return
    }
    const { code, executed } = row
    const message = expect.stringContaining(`${code} by a`) as string
    const error = await rpcErrorOf(result)
    expect(error).toMatchObject({ code, executed, node: 'a', attempts: [{ node: 'a', code, executed, message }] })
    expect(scripted.tried).toEqual(['a'])
  })

  it('does not run again on the local instance if the remote handler threw, even if it is idempotent', async () => {
    const instances = [candidate('a'), candidate('local', true)]
    const { call, scripted } = callingUsers({ a: failure('REMOTE', 'yes', 'a'), local: 'from local' }, { instances })
    expect(await rpcErrorOf(call({ idempotent: true }))).toMatchObject({ code: 'REMOTE', node: 'a' })
    expect(scripted.tried).toEqual(['a'])
  })

  it.each(['DEADLINE_EXCEEDED', 'UNREACHABLE'] as const)(
    'includes the earlier refusals in its message if the last attempt ended in %s',
    async (code) => {
      const refused = new RpcError('UNAUTHORIZED', "node 'a' does not allow it: expired", { executed: 'no', node: 'a' })
      const { call } = callingUsers({ a: refused, b: failure(code, 'no', 'b') })
      const error = await rpcErrorOf(call())
      expect(error).toMatchObject({ code, node: 'b', executed: 'no', attempts: [{ node: 'a' }, { node: 'b' }] })
      expect(error.message.match(/does not allow it: expired/g)).toHaveLength(1)
    },
  )

  it('fails over only to instances of other versions if its arguments were rejected', async () => {
    const refusal = failure('INVALID_ARGUMENT', 'no', 'a')
    const instances = [candidate('a', false, '2'), candidate('b', false, '2'), candidate('c', false, '1')]
    const taken = callingUsers({ a: refusal, b: 'from b', c: 'from c' }, { instances })
    expect(await taken.call()).toBe('from c')
    const refused = callingUsers({ a: refusal, b: 'from b', c: failure('INVALID_ARGUMENT', 'no', 'c') }, { instances })
    const error = await rpcErrorOf(refused.call())
    expect(error).toMatchObject({ code: 'INVALID_ARGUMENT', attempts: [{ node: 'a' }, { node: 'c' }] })
  })

  it('does not fail over to another version if its arguments cannot be serialized', async () => {
    const unsendable = new RpcError('INVALID_ARGUMENT', 'a function', { executed: 'no', node: 'a', cause: new Error() })
    const instances = [candidate('a', false, '2'), candidate('b', false, '1')]
    const { call, scripted } = callingUsers({ a: unsendable, b: 'from b' }, { instances })
    expect(await rpcErrorOf(call())).toMatchObject({ code: 'INVALID_ARGUMENT' })
    expect(scripted.tried).toEqual(['a'])
  })

  it('tries newly discovered instances after all known instances have refused', async () => {
    const refusing = { a: failure('UNAVAILABLE', 'no', 'a'), b: failure('DRAINING', 'no', 'b') }
    const known = [['a'], ['a', 'b'], ['a', 'c']].map((nodes) => nodes.map((node) => candidate(node)))
    const directory = { ...directoryOf({}), candidates: () => known.shift() ?? [] }
    const { call, scripted } = callingUsers({ ...refusing, c: 'from c' }, { directory })
    expect(await call()).toBe('from c')
    expect(scripted.tried).toEqual(['a', 'b', 'c'])
  })

  it('requests the full list of instances only after the first choice of the directory has failed', async () => {
    const [a, b, c] = [candidate('a'), candidate('b'), candidate('c')]
    const chosen = [c, a]
    const { candidates } = directoryOf({ users: [a, b] })
    const directory = { candidates: vi.fn(candidates), first: () => chosen.shift() }
    const { call, scripted } = callingUsers(
      { a: failure('DRAINING', 'no', 'a'), b: 'from b', c: 'from c' },
      { directory },
    )
    expect(await call()).toBe('from c')
    expect(directory.candidates).not.toHaveBeenCalled()
    expect(await call()).toBe('from b')
    expect(scripted.tried).toEqual(['c', 'a', 'b'])
  })

  it.each<[Executed[], Executed]>([
    [['maybe', 'no', 'no'], 'maybe'],
    [['no', 'maybe', 'no'], 'maybe'],
    [['no', 'no', 'no'], 'no'],
    [['maybe', 'no', 'yes'], 'yes'],
  ])(
    'combines attempts with executed %j into an error with executed %s that lists them in order',
    async (each, whole) => {
      const codes = { no: 'UNREACHABLE', maybe: 'CONNECTION_LOST', yes: 'REMOTE' } as const
      const [a, b, c] = each.map((executed, i) => failure(codes[executed], executed, 'abc'[i]))
      const error = await rpcErrorOf(callingUsers({ a, b, c }).call({ idempotent: true }))
      expect(error).toMatchObject({ executed: whole, node: 'c', message: `users.get: ${c?.message}` })
      expect(error.attempts.map(({ node, executed }) => [node, executed])).toEqual(
        each.map((one, i) => ['abc'[i], one]),
      )
    },
  )

  it.each<[CallErrorCode, Executed]>([
    ['UNREACHABLE', 'no'],
    ['DEADLINE_EXCEEDED', 'maybe'],
  ])('fails with DEADLINE_EXCEEDED if an attempt ends with %s at the deadline', async (code, executed) => {
    const late = async (): Promise<RpcError> => {
      await vi.advanceTimersByTimeAsync(1_000)
      return failure(code, executed, 'a')
    }
    const { call, scripted } = callingUsers({ a: late, b: 'too late' })
    const error = await rpcErrorOf(call({ idempotent: true, timeout: 1_000 }))
    expect(error).toMatchObject({ code: 'DEADLINE_EXCEEDED', executed, node: 'a', attempts: [{ code }] })
    expect(scripted.tried).toEqual(['a'])
  })

  it.each(['its caller', 'the handler that makes it'])('is not retried if %s was cancelled', async (who) => {
    const controller = new AbortController()
    const refuse = (): Error => {
      if (who === 'its caller') controller.abort()
      else served.cancel()
      return failure('DRAINING', 'no', 'a')
    }
    const { call, scripted } = callingUsers({ a: () => turns().then(refuse), b: 'never' })
    const served = serving(() => call({ signal: controller.signal }))
    expect(await rpcErrorOf(served.result)).toMatchObject({ code: 'CANCELLED', executed: 'no' })
    expect(scripted.tried).toEqual(['a'])
  })
})

describe('an idempotent call whose callee is unresponsive', () => {
  it('tries a second instance, takes its answer and cancels the first attempt', async () => {
    const first = unresponsive('a')
    const { call, scripted } = callingUsers({ a: first.error, b: 'from b' })
    expect(await call({ idempotent: true })).toBe('from b')
    expect([scripted.tried, first.isCancelled()]).toEqual([['a', 'b'], true])
  })

  it('uses the answer of the first instance if it arrives sooner, and cancels the second attempt', async () => {
    const first = unresponsive('a')
    const { call, scripted } = callingUsers({ a: first.error, b: never })
    const result = call({ idempotent: true })
    await turns()
    first.answer('from a')
    expect(await result).toBe('from a')
    expect([scripted.tried, scripted.requests[1]?.signal?.aborted]).toEqual([['a', 'b'], true])
  })

  it('keeps the stream of the second instance open until the reader cancels it, even if the first answers late', async () => {
    const { signal, abort } = new Abortable()
    const first = unresponsive('a')
    const items = async function* (): AsyncGenerator<number> {
      yield* [1, 2, 3]
    }
    const { caller, scripted } = callingUsers({ a: first.error, b: items() })
    const options = { idempotent: true, signal }
    const reader = caller.streamCb('users', 'get', [], options)
    expect(await reader.next()).toMatchObject({ value: 1 })
    expect([scripted.tried, first.isCancelled()]).toEqual([['a', 'b'], true])
    first.answer(items())
    await turns()
    expect(scripted.requests[1]?.signal?.aborted).toBe(false)
    abort('enough')
    expect(scripted.requests[1]?.signal?.aborted).toBe(true)
  })

  it('never starts on a third instance after two were unresponsive', async () => {
    const [first, second] = [unresponsive('a'), unresponsive('b')]
    const { call, scripted } = callingUsers({ a: first.error, b: second.error, c: 'from c' })
    const result = rpcErrorOf(call({ idempotent: true }))
    await turns()
    first.fail(failure('CONNECTION_LOST', 'maybe', 'a'))
    await turns()
    second.fail(failure('DEADLINE_EXCEEDED', 'maybe', 'b'))
    expect(await result).toMatchObject({ code: 'DEADLINE_EXCEEDED', attempts: [{ node: 'a' }, { node: 'b' }] })
    expect(scripted.tried).toEqual(['a', 'b'])
  })

  it.each(['before', 'after'])(
    'tries no third instance if another connection was lost %s the unresponsive attempt',
    async (when) => {
      const stalled = unresponsive('stalled')
      const lost = failure('CONNECTION_LOST', 'maybe', 'lost')
      const script = when === 'before' ? { lost, stalled: stalled.error } : { stalled: stalled.error, lost }
      const { call, scripted } = callingUsers({ ...script, third: 'never' })
      const result = call({ idempotent: true })
      await turns()
      stalled.answer('late')
      expect(await result).toBe('late')
      expect(scripted.tried).toEqual(Object.keys(script))
    },
  )

  it('fails as soon as the handler fails on either instance', async () => {
    const first = unresponsive('a')
    const late = rpcErrorOf(callingUsers({ a: first.error, b: never }).call({ idempotent: true }))
    await turns()
    first.fail(failure('REMOTE', 'yes', 'a'))
    expect(await late).toMatchObject({ code: 'REMOTE', executed: 'yes', node: 'a' })
    const other = unresponsive('a')
    const { call } = callingUsers({ a: other.error, b: failure('REMOTE', 'yes', 'b') })
    expect(await rpcErrorOf(call({ idempotent: true }))).toMatchObject({ code: 'REMOTE', executed: 'yes', node: 'b' })
    expect(other.isCancelled()).toBe(true)
  })

  it('waits for the unresponsive callee if there is no other instance', async () => {
    const only = unresponsive('a')
    const result = callingUsers({ a: only.error }).call({ idempotent: true })
    await turns()
    only.answer('late')
    expect(await result).toBe('late')
  })

  it('accepts the late answer even if no time is left to try another instance', async () => {
    const first = unresponsive('a')
    const late = async (): Promise<RpcError> => {
      await vi.advanceTimersByTimeAsync(1_000)
      return failure('DRAINING', 'no', 'b')
    }
    const { call, scripted } = callingUsers({ a: first.error, b: late, c: 'too late' })
    const result = call({ idempotent: true, timeout: 1_000 })
    await turns(2)
    expect([scripted.tried, first.isCancelled()]).toEqual([['a', 'b'], false])
    first.answer('just in time')
    expect(await result).toBe('just in time')
  })

  it.each([
    { idempotent: true, fault: 'blocks each callee', begun: ['a', 'b'] },
    { idempotent: true, fault: 'finds each host lost', begun: ['a', 'b', 'c'] },
    { idempotent: false, fault: 'finds each host lost', begun: ['a'] },
  ])('with idempotent: $idempotent starts on $begun if it $fault', async ({ idempotent, fault, begun }) => {
    vi.useRealTimers()
    await using net = createTestNetwork()
    const began: string[] = []
    const caller = await net.node({ name: 'caller' })
    await net.node({ name: 'helper' })
    for (const name of ['a', 'b', 'c']) {
      const provider = await net.node({ name })
      const make = async (blocks?: boolean): Promise<void> => {
        began.push(name)
        if (!blocks) return
        net.freeze(name)
        await net.sleep(1)
      }
      await provider.provide('reports', { make })
    }
    await net.settled()
    const nodes = ['a', 'b', 'c']
    for (const node of nodes) await caller.callCb('reports', 'make', [], { nodes: [node] })
    began.length = 0
    const blocks = fault === 'blocks each callee'
    if (!blocks) net.cut(nodes, 'caller')
    const failed = rpcErrorOf(caller.callCb('reports', 'make', [blocks], { nodes, idempotent, timeout: 60_000 }))
    await net.advance(61_000)
    expect(await failed).toMatchObject({ executed: 'maybe', attempts: begun.map((node) => ({ node })) })
    expect(began).toEqual(begun)
  })
})

/** An AbortController whose `signal` and `abort` can be destructured. */
class Abortable {
  readonly #controller = new AbortController()
  readonly signal = this.#controller.signal
  readonly abort = (reason?: unknown): void => this.#controller.abort(reason)
}

interface Try {
  readonly signal: AbortSignal | undefined
  readonly answer: (value: unknown) => void
}

/** Makes a call with `hedge: 50` whose attempts the test answers. Answering with an error fails the attempt. */
function hedged(options: { readonly signal?: AbortSignal } = {}) {
  const tries: Try[] = []
  const held = ({ signal }: CallRequest): Promise<unknown> =>
    new Promise((answer) => void tries.push({ signal, answer }))
  const { call, scripted } = callingUsers({ a: held, b: held, c: held })
  const result = call({ hedge: 50, idempotent: true, ...options })
  result.catch(() => {})
  const elapse = (): Promise<unknown> => vi.advanceTimersByTimeAsync(50)
  const answer = async (index: number, value: unknown): Promise<void> => {
    tries[index]?.answer(value)
    await turns()
  }
  return { result, elapse, answer, tries, tried: scripted.tried }
}

describe('a hedged call', () => {
  it('starts a second attempt if the first is slow, uses the first answer and cancels the other attempt', async () => {
    const { result, elapse, answer, tries, tried } = hedged()
    await elapse()
    await answer(1, 'from b')
    expect(await result).toBe('from b')
    expect([tried, tries[0]?.signal?.aborted]).toEqual([['a', 'b'], true])
  })

  it.each([
    [false, ['a', 'b']],
    [true, ['a']],
  ])('of a handler hedges only if its method is not shedding calls (shedding: %s)', async (isMethodShedding, nodes) => {
    const parent = servedCall({ deadlineAt: 1e9 })
    parent.ticket.isMethodShedding = isMethodShedding
    const { elapse, tried } = runInCall(parent, () => hedged())
    await elapse()
    expect(tried).toEqual(nodes)
  })

  it('starts no further attempt if the losing instance fails after the answer', async () => {
    const tooLarge = () => new Promise((resolve) => setTimeout(resolve, 100, failure('TOO_LARGE', 'no', 'a')))
    const instances = [candidate('a'), candidate('b'), candidate('local', true)]
    const { call, scripted } = callingUsers({ a: tooLarge, b: 'from b', local: 'from local' }, { instances })
    const result = call({ hedge: 50, idempotent: true })
    await vi.advanceTimersByTimeAsync(100)
    expect([await result, scripted.tried]).toEqual(['from b', ['a', 'b']])
  })

  it('ejects an instance that lost five races, but not the instance that was tried second', async () => {
    const slow = { a: never, b: 'from b', c: 'from c' }
    const { call, scripted } = callingUsers(slow)
    for (let i = 0; i < 6; i++) {
      const result = call({ hedge: 50, idempotent: true })
      await vi.advanceTimersByTimeAsync(50)
      await result
    }
    expect(scripted.tried.join('')).toBe('ababababab' + 'b')
  })

  it('replaces a refused second attempt while the local instance is still running', async () => {
    const instances = [candidate('local', true), candidate('a'), candidate('b')]
    const script = { local: never, a: failure('DRAINING', 'no', 'a'), b: 'from b' }
    const { call, scripted } = callingUsers(script, { instances })
    const result = call({ idempotent: true, hedge: 50 })
    await vi.advanceTimersByTimeAsync(50)
    expect(scripted.tried).toEqual(['local', 'a', 'b'])
    expect(await result).toBe('from b')
  })

  it('starts its second attempt in the async context of the caller, because the next instance may be local', async () => {
    const request = new AsyncLocalStorage<string>()
    const seen: (string | undefined)[] = []
    const note = (): Promise<never> => {
      seen.push(request.getStore())
      return never()
    }
    const { call } = callingUsers({ a: note, b: note })
    void request.run('of the caller', () => call({ hedge: 50, idempotent: true }))
    await vi.advanceTimersByTimeAsync(50)
    expect(seen).toEqual(['of the caller', 'of the caller'])
  })

  it('waits for the first attempt if the second fails, and tries a third instance when both have failed', async () => {
    const { result, elapse, answer, tried } = hedged()
    await elapse()
    await answer(1, failure('CONNECTION_LOST', 'maybe', 'b'))
    expect(tried).toEqual(['a', 'b'])
    await answer(0, failure('UNAVAILABLE', 'no', 'a'))
    expect(tried).toEqual(['a', 'b', 'c'])
    await answer(2, failure('UNREACHABLE', 'no', 'c'))
    const attempts = [{ node: 'b' }, { node: 'a' }, { node: 'c' }]
    expect(await rpcErrorOf(result)).toMatchObject({ code: 'UNREACHABLE', executed: 'maybe', attempts })
  })

  it('tries a third instance immediately if the second attempt is refused, because the first may hang', async () => {
    const { result, elapse, answer, tried } = hedged()
    await elapse()
    await answer(1, failure('UNAVAILABLE', 'no', 'b'))
    expect(tried).toEqual(['a', 'b', 'c'])
    await answer(2, 'from c')
    expect(await result).toBe('from c')
  })

  it.each<CallErrorCode>(['INVALID_ARGUMENT', 'CLOSED', 'CANCELLED'])(
    'that ends with %s on one instance reports whether the other may have executed it',
    async (code) => {
      const { result, elapse, answer, tries } = hedged()
      await elapse()
      await answer(1, failure(code, 'no', 'b'))
      expect(tries[0]?.signal?.aborted).toBe(true)
      await answer(0, failure('CANCELLED', 'maybe', 'a'))
      const attempts = [{ node: 'b' }, { node: 'a' }]
      expect(await rpcErrorOf(result)).toMatchObject({ code, executed: 'maybe', attempts })
    },
  )

  it('starts second attempts only within the retry budget: a burst of 100, then ten per second', async () => {
    const { caller, call, scripted } = callingUsers({ a: never, b: never })
    const secondTries = async (calls: number): Promise<number> => {
      scripted.tried.length = 0
      for (let i = 0; i < calls; i++) call({ hedge: 50, idempotent: true }).catch(() => {})
      await vi.advanceTimersByTimeAsync(50)
      return scripted.tried.filter((node) => node === 'b').length
    }
    expect([await secondTries(200), caller.stats().retriesDenied]).toEqual([100, 100])
    await vi.advanceTimersByTimeAsync(950)
    expect(await secondTries(55)).toBe(15) // The 55 calls have added five tokens to the budget.
  })

  it('is cancelled on both instances by its caller, whose signal keeps no listener', async () => {
    const { signal, abort } = new Abortable()
    const { result, elapse, answer, tries } = hedged({ signal })
    await elapse()
    abort('enough')
    expect(tries.map((each) => each.signal?.reason)).toEqual(['enough', 'enough'])
    for (const index of [0, 1]) await answer(index, failure('CANCELLED', 'maybe'))
    expect(await rpcErrorOf(result)).toMatchObject({ code: 'CANCELLED', executed: 'maybe' })
    expect(getEventListeners(signal, 'abort')).toEqual([])
  })
})
