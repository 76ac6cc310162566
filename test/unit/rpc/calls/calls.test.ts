import { Readable } from 'node:stream'
import { describe, expect, it } from 'vitest'
import { defineService, method } from '../../../../src/rpc/api/contract.ts'
import { UnreachableNodes } from '../../../../src/rpc/channel/caller/unreachable-nodes.ts'
import {
  candidate,
  directoryOf,
  failure,
  HandClock,
  newCaller,
  rpcErrorOf,
  ScriptedAttempt,
} from '../../../support/rpc/rpc-fakes.ts'

const [a, b, c] = [candidate('a', true), candidate('b'), candidate('c')]

function setup(script: Record<string, unknown> = {}) {
  const clock = new HandClock()
  const scripted = new ScriptedAttempt(script)
  const directory = directoryOf({ users: [a, b, c], math: [b], none: [] })
  const caller = newCaller({ directory, attempt: scripted.attempt, now: clock.now })
  const { callCb, callCbAll, call } = caller
  return { clock, caller, scripted, callCb, callCbAll, call }
}

describe('callCb', () => {
  it('uses the first choice of the directory, unless that instance is known to be failing', async () => {
    const scripted = new ScriptedAttempt({ a: 'from a', b: 'from b', c: 'from c' })
    const unreachable = new UnreachableNodes(() => {})
    const directory = { ...directoryOf({ users: [a, b, c] }), first: () => c }
    const caller = newCaller({ directory, attempt: scripted.attempt, now: () => 0, unreachable })
    const call = () => caller.callCb('users', 'get', [])
    expect(await call()).toBe('from c')
    unreachable.add(a, 0)
    expect(await call()).toBe('from c')
    unreachable.add(c, 0)
    expect(await call()).toBe('from b')
    expect(scripted.tried).toEqual(['c', 'c', 'b'])
  })

  it('tries exactly the given nodes, in their order', async () => {
    const { callCb, scripted } = setup({ c: failure('NOT_PROVIDED', 'no', 'c'), a: 1 })
    expect(await callCb('users', 'get', [], { nodes: ['c', 'a'] })).toBe(1)
    expect(scripted.tried).toEqual(['c', 'a'])
  })

  it('rejects with NO_INSTANCES if there is no instance, or if the node list is empty or unknown', async () => {
    const { callCb } = setup()
    for (const rejected of [
      callCb('none', 'get', []),
      callCb('unheard', 'get', []),
      callCb('users', 'get', [], { nodes: [] }),
      callCb('users', 'get', [], { nodes: ['x'] }),
    ])
      expect(await rpcErrorOf(rejected)).toMatchObject({ code: 'NO_INSTANCES', executed: 'no' })
  })

  it('takes timeout and idempotent from the contract, unless the call options override them', async () => {
    const Users = defineService('users', { version: '1' }, { get: method({ idempotent: true, timeout: 2_000 }) })
    const script = { a: failure('CONNECTION_LOST', 'maybe', 'a'), b: 'again' }
    const plain = setup(script)
    expect(await plain.callCb(Users, 'get', [])).toBe('again')
    expect(plain.scripted.requests[0]?.deadlineAt).toBe(2_000)
    const over = setup(script)
    await rpcErrorOf(over.callCb(Users, 'get', [], { idempotent: false, timeout: 50 }))
    expect(over.scripted.requests.map((request) => request.deadlineAt)).toEqual([50])
  })

  it('treats timeout 0 as a one-way call with the default deadline, which resolves when an instance accepts it', async () => {
    const { callCb, scripted } = setup({ a: failure('UNREACHABLE', 'no', 'a') })
    expect(await callCb('users', 'get', [], { timeout: 0 })).toBeUndefined()
    expect(scripted.tried).toEqual(['a', 'b'])
    expect(scripted.requests[0]).toMatchObject({ cast: true, deadlineAt: 30_000 })
  })

  it('fails over from an instance at its concurrency limit, and tries that instance last for 100 ms', async () => {
    const { callCb, clock, scripted } = setup({ a: failure('OVERLOADED', 'no', 'a'), b: 'from b', c: 'from c' })
    const calls = Array.from({ length: 1_000 }, () => callCb('users', 'get', []))
    expect(new Set(await Promise.all(calls))).toEqual(new Set(['from b']))
    scripted.tried.length = 0
    await callCb('users', 'get', [])
    clock.at += 100
    await callCb('users', 'get', [])
    expect(scripted.tried).toEqual(['b', 'a', 'b'])
  })

  it('queues behind earlier calls without an attempt while all instances are at their concurrency limit', async () => {
    const overloaded = (node: string) => failure('OVERLOADED', 'no', node)
    const { callCb, caller, scripted } = setup({ a: overloaded('a'), b: overloaded('b'), c: overloaded('c') })
    const first = rpcErrorOf(callCb('users', 'get', []))
    await new Promise(setImmediate)
    const calls = [first, ...Array.from({ length: 999 }, () => rpcErrorOf(callCb('users', 'get', [])))]
    expect(caller.stats().waitingForPlace).toBe(1_000)
    expect(scripted.tried).toEqual(['a', 'b', 'c'])
    caller.close()
    for (const error of await Promise.all(calls)) expect(error).toMatchObject({ code: 'CLOSED', executed: 'no' })
  })

  it('repeats a call that may have run once for free, and further times only as the retry budget allows', async () => {
    const lost = (node: string) => failure('CONNECTION_LOST', 'maybe', node)
    const { callCb, scripted } = setup({ a: lost('a'), b: lost('b'), c: lost('c') })
    for (let i = 0; i < 1_000; i++) await rpcErrorOf(callCb('users', 'get', [], { idempotent: true }))
    expect(scripted.tried.length).toBeGreaterThanOrEqual(2_100)
    expect(scripted.tried.length).toBeLessThan(2_250)
  })
})

const bad: readonly [string, unknown[], RegExp][] = [
  ['no service', [undefined, 'get', []], /name of the service must be a string, got undefined/],
  ['an empty service', ['', 'get', []], /name of the service must not be empty/],
  ['a long service', ['x'.repeat(256), 'get', []], /at most 255 bytes of UTF-8, got 256/],
  ['an object that is not a contract', [{ name: 'users' }, 'get', []], /name of the service must be a string/],
  ['no method', ['users', undefined, []], /method of 'users' must be a string/],
  ['a symbol as method', ['users', Symbol('m'), []], /got Symbol\(m\)/],
  ['no args', ['users', 'get'], /args must be an array, got undefined; pass \[\]/],
  ['args that are not an array', ['users', 'get', 'x'], /args must be an array, got 'x'/],
  ['256 arguments', ['users', 'get', new Array(256).fill(1)], /at most 255 arguments, got 256; pass a list as one/],
  ['options that are not an object', ['users', 'get', [], 500], /options of .* must be an object, got 500/],
  ['null as options', ['users', 'get', [], null], /options of .* must be an object, got null/],
  ['a negative timeout', ['users', 'get', [], { timeout: -1 }], /timeout must be .* from 0 to 2147483647, got -1/],
  ['a timeout of NaN', ['users', 'get', [], { timeout: Number.NaN }], /got NaN/],
  ['an infinite timeout', ['users', 'get', [], { timeout: Number.POSITIVE_INFINITY }], /got Infinity; omit it/],
  ['a timeout as text', ['users', 'get', [], { timeout: '5s' }], /got '5s'/],
  ['a timeout above the timer limit', ['users', 'get', [], { timeout: 2 ** 31 }], /got 2147483648/],
  ['nodes as text', ['users', 'get', [], { nodes: 'a' }], /nodes must be an array of node names, got 'a'; wrap/],
  ['a node that is not a name', ['users', 'get', [], { nodes: ['a', 5] }], /a node in 'nodes' must be a string, got 5/],
  [
    'a signal that is not an AbortSignal',
    ['users', 'get', [], { signal: {} }],
    /must be an AbortSignal, got an object/,
  ],
  ['null as signal', ['users', 'get', [], { signal: null }], /must be an AbortSignal, got null/],
  ['headers that are not an object', ['users', 'get', [], { headers: 'x' }], /headers must be an object of strings/],
  ['a header that is not a string', ['users', 'get', [], { headers: { n: 1 } }], /header 'n' must be a string, got 1/],
]

describe('a bad argument', () => {
  it.each(bad)(
    '%s rejects with INVALID_ARGUMENT and executed no, and does not throw synchronously',
    async (_what, args, message) => {
      const { callCb, callCbAll, call, scripted } = setup()
      for (const calling of [callCb, callCbAll, call]) {
        const error = await rpcErrorOf(calling(...(args as [never, never, never])))
        expect(error).toMatchObject({ code: 'INVALID_ARGUMENT', executed: 'no' })
        expect(error.message).toMatch(message)
      }
      expect(scripted.tried).toEqual([])
    },
  )

  it('a method that is not in the contract is rejected with a list of the available methods', async () => {
    const Users = defineService('users', { version: '1' }, { get: method(), save: method() })
    const error = await rpcErrorOf(setup().callCb(Users, 'nope', []))
    expect(error).toMatchObject({ code: 'INVALID_ARGUMENT', executed: 'no' })
    expect(error.message).toContain('get, save')
  })
})

describe('callCbAll', () => {
  it('calls all instances in parallel', async () => {
    let running = 0
    let most = 0
    const work = async (): Promise<void> => {
      most = Math.max(most, ++running)
      await new Promise(setImmediate)
      running--
    }
    await setup({ a: work, b: work, c: work }).callCbAll('users', 'stats', [])
    expect(most).toBe(3)
  })

  it('calls each named node once, however often it was named', async () => {
    const { callCbAll, scripted } = setup()
    await callCbAll('users', 'stats', [], { nodes: ['b', 'a', 'b'] })
    expect(scripted.tried).toEqual(['b', 'a'])
  })

  it('returns a result for each named node, even for an unknown node', async () => {
    const { callCbAll } = setup({ b: 1 })
    const [gone, there] = await callCbAll('users', 'stats', [], { nodes: ['x', 'b'] })
    expect(there).toEqual({ node: 'b', ok: true, value: 1 })
    expect(gone).toMatchObject({ node: 'x', ok: false, error: { code: 'NO_INSTANCES', executed: 'no' } })
  })

  it('sends a one-way call to all instances with timeout 0', async () => {
    const { callCbAll, scripted } = setup()
    const results = await callCbAll('users', 'stats', [], { timeout: 0 })
    expect(results.map((result) => result.ok)).toEqual([true, true, true])
    expect(scripted.requests.every((request) => request.cast)).toBe(true)
  })
})

describe('call', () => {
  it('goes to the named nodes', async () => {
    const { call, scripted } = setup({ c: 3 })
    expect(await call('math', 'add', [1, 2], { nodes: ['c'], service: 'users' })).toBe(3)
    expect(scripted.tried).toEqual(['c'])
    expect(scripted.requests[0]).toMatchObject({ service: 'math', method: 'add', args: [1, 2] })
  })

  it('without nodes goes to the nodes of the named service', async () => {
    const { call, scripted } = setup({ a: failure('NOT_PROVIDED', 'no', 'a'), b: 3 })
    expect(await call('geometry', 'area', [], { service: 'users' })).toBe(3)
    expect(scripted.tried).toEqual(['a', 'b'])
    const error = await rpcErrorOf(call('geometry', 'area', [], { service: 'none' }))
    expect(error.message).toContain(`geometry.area: no running instance of 'none' is known`)
  })

  it('without nodes or service rejects with SERVICE_ID_MISSING and suggests a fix', async () => {
    const error = await rpcErrorOf(setup().call('math', 'add', []))
    expect(error).toMatchObject({ code: 'SERVICE_ID_MISSING', executed: 'no' })
    expect(error.message).toContain('pass the option nodes or service')
    expect(error.message).toContain("use stub('math').add(...) or callCb('math', 'add', args)")
  })
})

describe('streamCb', () => {
  it('destroys an unread stream argument when the result stream ends, and not earlier', async () => {
    const given = new Readable({ read() {} })
    const answer = async function* (): AsyncGenerator<number> {
      yield 1
    }
    const { attempt } = new ScriptedAttempt({ a: answer })
    const caller = newCaller({ directory: directoryOf({ users: [a] }), attempt, now: () => 0 })
    const items = caller.streamCb('users', 'import', [given])
    expect([await items.next(), given.destroyed]).toEqual([{ done: false, value: 1 }, false])
    expect([await items.next(), given.destroyed]).toEqual([{ done: true, value: undefined }, true])
  })
})

it('only the latest 4,096 unreachable nodes are remembered', () => {
  const unreachable = new UnreachableNodes(() => {})
  for (let n = 0; n <= 4_096; n++) unreachable.add({ node: `n${n}`, bootId: 'boot' }, 0)
  expect([unreachable.count(0), unreachable.list(0)[0]?.node]).toEqual([4_096, 'n1'])
})
