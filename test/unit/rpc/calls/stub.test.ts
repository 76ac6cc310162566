/** Stubs, and the contracts that describe their services. */
import { mock } from 'node:test'
import { inspect } from 'node:util'
import { describe, expect, it, vi } from 'vitest'
import {
  type AnyApi,
  type ApiStub,
  defineService,
  isContract,
  method,
  type StubOptions,
} from '../../../../src/rpc/index.ts'
import {
  candidate,
  directoryOf,
  failure,
  newCaller,
  rpcErrorOf,
  ScriptedAttempt,
} from '../../../support/rpc/rpc-fakes.ts'

const Users = defineService(
  'users',
  { version: '1.2.0' },
  {
    get: method<[id: string], { id: string } | null>({ idempotent: true, timeout: 2_000 }),
    save: method<[user: { id: string }], { id: string }>(),
  },
)

type AnyStub = ApiStub<AnyApi> & Record<string | symbol, (...args: unknown[]) => Promise<unknown>>

/** Stubs of a service on the nodes a and b, by name and by contract. */
function setup(script: Readonly<Record<string, unknown>> = { a: 'from a', b: 'from b' }) {
  const scripted = new ScriptedAttempt(script)
  const directory = directoryOf({ users: [candidate('a'), candidate('b')] })
  const caller = newCaller({ directory, attempt: scripted.attempt, now: () => 0 })
  return {
    scripted,
    byName: (options?: StubOptions) => caller.stub('users', options) as AnyStub,
    byContract: (options?: StubOptions) => caller.stub(Users, options) as AnyStub,
  }
}

it('a call through a stub reads the clock as often as callCb does', async () => {
  const now = vi.fn(() => 0)
  const directory = directoryOf({ users: [candidate('a'), candidate('b')] })
  const caller = newCaller({ directory, attempt: new ScriptedAttempt({ a: 1, b: 1 }).attempt, now })
  const countReads = async (call: () => unknown): Promise<number> => {
    await call()
    now.mockClear()
    await call()
    return now.mock.calls.length
  }
  const expected = await countReads(() => caller.callCb('users', 'get', []))
  expect(await countReads(() => (caller.stub('users', undefined) as AnyStub)['get']?.())).toBe(expected)
})

describe.each(['byName', 'byContract'] as const)('a stub %s', (kind) => {
  it('passes exactly the given arguments, and caches the stub and its methods', async () => {
    const { scripted, [kind]: make } = setup()
    const stub = make()
    expect(await stub['get']?.('42', undefined)).toBe('from a')
    expect(scripted.requests[0]).toMatchObject({ service: 'users', method: 'get', args: ['42', undefined] })
    expect(stub['get']).toBe(stub['get'])
    expect(make()).toBe(stub)
  })

  it('can be awaited, inspected, printed and serialized to JSON without making a call', async () => {
    const { scripted, [kind]: make } = setup()
    const stub = make()
    expect(await stub).toBe(stub)
    expect([inspect(stub), `${stub}`, JSON.stringify({ stub })]).toEqual([
      '[stub users]',
      '[stub users]',
      '{"stub":{}}',
    ])
    expect(inspect({ stub }, { showProxy: true })).toContain('users')
    expect(scripted.tried).toEqual([])
  })

  it('lets tests mock a method and restore it', async () => {
    const { scripted, [kind]: make } = setup()
    const stub = make()
    const original = stub['get']
    const spy = vi.spyOn(stub, 'get').mockResolvedValue('of vitest')
    expect(await make()['get']?.('1')).toBe('of vitest')
    spy.mockRestore()
    const mocked = mock.method(stub, 'get', async () => 'of node:test')
    expect(await stub['get']?.('1')).toBe('of node:test')
    mocked.mock.restore()
    expect(stub['get']).toBe(original)
    Object.assign(stub, { get: async () => 'by hand' })
    expect(['get' in stub, await stub['get']?.('1'), scripted.tried]).toEqual([true, 'by hand', []])
    Object.assign(stub, { get: original })
    expect(await stub['get']?.('1')).toBe('from a')
  })

  it('applies its options, and $with returns a stub that overrides them', async () => {
    const { scripted, [kind]: make } = setup()
    const stub = make({ timeout: 5, idempotent: true })
    const other = stub.$with({ timeout: 9 }).$with({ nodes: ['b'] }) as AnyStub
    expect([await stub['save']?.(1), await other['save']?.(1)]).toEqual(['from a', 'from b'])
    expect(scripted.requests).toMatchObject([
      { deadlineAt: 5, idempotent: true },
      { deadlineAt: 9, idempotent: true },
    ])
  })
})

describe.each(['byName', 'byContract'] as const)('a copy from $with of a stub %s', (kind) => {
  const attributes = (stub: object) =>
    Reflect.ownKeys(stub).map((key) => [key, { ...Object.getOwnPropertyDescriptor(stub, key), value: undefined }])
  const mocked = async () => 'mocked'

  it.each<[string, (stub: AnyStub) => unknown]>([
    ['inspect', (stub) => inspect({ stub })],
    ['conversion to text', (stub) => `${stub}`],
    ['a spread', (stub) => Object.keys({ ...stub })],
    ['the in operator', (stub) => ['get' in stub, 'other' in stub, 'then' in stub]],
    ['Object.hasOwn', (stub) => Object.hasOwn(stub, 'save')],
    ['reading what is not a method', (stub) => [stub['then'], stub['hasOwnProperty'], stub[Symbol.iterator]]],
    ['Object.getPrototypeOf', (stub) => Object.getPrototypeOf(stub)],
    ['Object.setPrototypeOf', (stub) => [Reflect.setPrototypeOf(stub, {}), Object.getPrototypeOf(stub)]],
    ['Object.isExtensible', (stub) => Object.isExtensible(stub)],
    ['Object.preventExtensions', (stub) => Reflect.preventExtensions(stub)],
    ['assigning a method', (stub) => [Reflect.set(stub, 'get', mocked), stub['get']]],
    ['assigning $with', (stub) => Reflect.set(stub, '$with', mocked)],
    ['defining a method', (stub) => [Reflect.defineProperty(stub, 'get', { value: mocked }), stub['get']]],
    ['deleting a method', (stub) => [Reflect.deleteProperty(stub, 'get'), Object.hasOwn(stub, 'get')]],
  ])('behaves like the original in %s, before and after a method was read', (_what, use) => {
    for (const readsMethod of [false, true]) {
      const { [kind]: make } = setup()
      const original = make()
      const copy = make({}).$with({ timeout: 9 }) as AnyStub
      Reflect.ownKeys(original) // defines the properties of the original, so that it can serve as the reference
      if (readsMethod) for (const stub of [original, copy]) expect(stub['get']).toBeTypeOf('function')
      expect(use(copy)).toEqual(use(original))
      expect(attributes(copy)).toEqual(attributes(original))
    }
  })

  it('keeps the identity of a method, which works without its stub', async () => {
    const { scripted, [kind]: make } = setup()
    const copy = make().$with({ timeout: 9 }) as AnyStub
    const { get } = copy
    expect([copy['get'] === get, copy['save'] === get, copy['get'] === get]).toEqual([true, false, true])
    await get?.('1')
    expect(scripted.requests).toMatchObject([{ method: 'get', deadlineAt: 9 }])
  })

  it.each([
    ['an object', (): object => ({ id: '1' }), (headers: object) => Object.assign(headers, { id: '2' })],
    [
      'a Map',
      (): object => new Map([['id', '1']]),
      (headers: object) => (headers as Map<string, string>).set('id', '2'),
    ],
  ])('keeps the headers that %s had when $with got it', async (_what, create, change) => {
    const { scripted, [kind]: make } = setup()
    const headers = create()
    const copy = make().$with({ headers: headers as Record<string, string> }) as AnyStub
    change(headers)
    await copy['get']?.('1')
    expect(scripted.requests.map((request) => request.headers?.['id'])).toEqual(['1'])
  })

  it('reads a getter among its headers once for each call, on the original object', async () => {
    const { scripted, [kind]: make } = setup()
    const reads = new Map<object, number>()
    const headers = {
      get id(): string {
        reads.set(this, (reads.get(this) ?? 0) + 1)
        return String(reads.get(headers))
      },
    }
    const copy = make().$with({ headers }) as AnyStub
    await Promise.all([copy['get']?.('1'), copy['get']?.('1')])
    expect(scripted.requests.map((request) => request.headers?.['id'])).toEqual(['1', '2'])
  })
})

describe('the methods of a stub', () => {
  it.each([
    ...['then', 'toJSON', 'inspect', 'asymmetricMatch', 'constructor', '__proto__', 'prototype', 'valueOf'],
    ...['hasOwnProperty', '$other', '$', '', 'x'.repeat(256)],
    ...[Symbol.iterator, Symbol.toPrimitive, Symbol.asyncIterator, Symbol.toStringTag, Symbol('own')],
  ])('by name do not include %s', (key) => {
    expect(setup().byName()[key]).toBeUndefined()
  })

  it.each(['getter', 'setter', 'lift', 'getReader', '@@observable', '__esModule'])(
    'by name include %s, which frameworks probe for, only if the service has that method',
    async (name) => {
      const scripted = new ScriptedAttempt({ a: 'from a' })
      let listed: readonly string[] = []
      const directory = {
        ...directoryOf({ users: [candidate('a')] }),
        hasMethod: (service: string, method: string) => service === 'users' && listed.includes(method),
      }
      const stub = newCaller({ directory, attempt: scripted.attempt, now: () => 0 }).stub('users', undefined) as AnyStub
      expect([stub[name], name in stub, Object.hasOwn(stub, name)]).toEqual([undefined, false, false])
      listed = [name]
      expect(await stub[name]?.()).toBe('from a')
    },
  )

  it('by name never include Nest lifecycle hooks, so that a caller that shuts down cannot stop the remote service', () => {
    const directory = { ...directoryOf({ users: [candidate('a')] }), hasMethod: () => true }
    const { attempt, tried } = new ScriptedAttempt({ a: 'from a' })
    const stub = newCaller({ directory, attempt, now: () => 0 }).stub('users', undefined) as AnyStub
    for (const hook of ['onModuleInit', 'onModuleDestroy', 'onApplicationShutdown']) expect(stub[hook]).toBeUndefined()
    expect(tried).toEqual([])
  })

  it('by name are unlimited, but only a bounded number is cached', async () => {
    const stub = setup().byName()
    for (let i = 0; i < 1_500; i++) expect(typeof stub[`method${i}`]).toBe('function')
    expect(stub['method5']).toBe(stub['method5'])
    expect(stub['method1400']).not.toBe(stub['method1400'])
    expect(await stub['method1400']?.()).toBe('from a')
  })

  it('are limited to the methods of the contract or of the declare option', () => {
    const { byName, byContract } = setup()
    expect([Object.keys(byName()), Object.keys(byContract())]).toEqual([[], ['get', 'save']])
    expect(Object.keys(byName({ declare: ['create'] }))).toEqual(['create'])
    expect([byContract()['remove'], byName({ declare: ['create'] })['get']]).toEqual([undefined, undefined])
  })

  it('do not retry an unavailable service if they are declared, unless retries is set', async () => {
    const { byName, scripted } = setup({ a: failure('DRAINING', 'no', 'a'), b: failure('DRAINING', 'no', 'b') })
    const declare = ['create']
    await rpcErrorOf(byName({ declare })['create']?.(1) as Promise<unknown>)
    expect(scripted.tried).toHaveLength(2)
    const retrying = byName({ declare, retries: { unavailable: 1 }, retryDelay: 1, timeout: 1e6 })
    await rpcErrorOf(retrying['create']?.(1) as Promise<unknown>)
    expect(scripted.tried).toHaveLength(2 + 4)
  })

  it.each<[string, object | number]>([
    ...['then', '$x', '', 'constructor', 5].map((name): [string, object] => [`${name}`, { declare: [name] }]),
    ['a string instead of an array', { declare: 'create' }],
    ['a number instead of options', 5],
    ['a method that the contract lacks', { declare: ['remove'] }],
  ])('cannot be declared as %s', (_what, options) => {
    const refused = expect.objectContaining({ code: 'INVALID_ARGUMENT' })
    expect(() => setup().byContract(options as StubOptions)).toThrow(refused)
  })
})

describe('a contract', () => {
  it('is frozen data with a name, a version and its methods', () => {
    expect({ ...Users.methods }).toEqual({
      get: { kind: 'method', idempotent: true, timeout: 2_000 },
      save: { kind: 'method', idempotent: false, timeout: undefined },
    })
    expect([Users.name, Users.version]).toEqual(['users', '1.2.0'])
    for (const part of [Users, Users.methods, Users.methods.get]) expect(Object.isFrozen(part)).toBe(true)
  })

  it('is distinguished from a look-alike object', () => {
    expect([Users, { ...Users }, 'users', null, undefined, {}].filter(isContract)).toEqual([Users])
  })

  const v1 = { version: '1' }
  it.each<[string, () => unknown, RegExp]>([
    ['an empty name', () => defineService('', v1, {}), /must not be empty/],
    ['no version', () => defineService('x', {} as typeof v1, {}), /needs a version/],
    ['a $ method', () => defineService('x', v1, { $a: method() }), /must not begin with \$/],
    ['then', () => defineService('x', v1, JSON.parse('{"then":1}')), /look up on every object/],
    ['toString', () => defineService('x', v1, { toString: method() as never }), /look up on every object/],
    ['a value not created by method()', () => defineService('x', v1, { a: {} as never }), /created with method\(\)/],
    ['a bad timeout', () => method({ timeout: -5 }), /timeout must be/],
    ['a bad idempotent', () => method({ idempotent: 1 as never }), /idempotent must be true or false/],
  ])('cannot be defined with %s', (_what, make, message) => {
    expect(make).toThrow(expect.objectContaining({ code: 'INVALID_ARGUMENT' }))
    expect(make).toThrow(message)
  })
})
