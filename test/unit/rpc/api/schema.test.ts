import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { contractSchemas, defineService, type Method, method } from '../../../../src/rpc/api/contract.ts'
import type { SchemaIssue, SchemaResult, StandardSchemaV1 } from '../../../../src/rpc/api/schemas.ts'
import { rpcErrorOf } from '../../../support/rpc/rpc-fakes.ts'
import { type ServingOptions, serving } from '../../../support/rpc/serving.ts'

/** Creates a Standard Schema without a validation library. */
function schema<In, Out = In>(
  validate: (value: unknown) => SchemaResult<Out> | Promise<SchemaResult<Out>>,
): StandardSchemaV1<In, Out> {
  return { '~standard': { version: 1, vendor: 'hand', validate } }
}
const issues = (...list: readonly SchemaIssue[]) => schema<unknown>(() => ({ issues: list }))
const numeral = schema<string, number>((value) =>
  typeof value === 'string' && value !== '' ? { value: Number(value) } : { issues: [{ message: 'not a numeral' }] },
)

/** Serves the method `get` with a contract. */
function setup(get: Method, impl: (...args: never[]) => unknown, options: ServingOptions = {}) {
  const schemas = contractSchemas(defineService('users', { version: '1' }, { get }))
  const served = serving({ get: impl }, { schemas, ...options })
  const call = (args: readonly unknown[]): Promise<unknown> => served.call({ args })
  return { ...served, call }
}

describe('arguments with a schema', () => {
  it('are rejected if there are more than input describes, and an optional argument may be omitted', async () => {
    const { call } = setup(method({ input: z.string().optional() }) as Method, (...args: unknown[]) => args)
    expect(await rpcErrorOf(call(['a', 'b']))).toMatchObject({ code: 'INVALID_ARGUMENT', executed: 'no' })
    expect(await call(['a'])).toEqual(['a'])
    expect(await call([])).toEqual([undefined])
  })

  it('are validated and transformed together if the schema describes the argument list', async () => {
    const get = method({ args: z.tuple([z.string(), z.coerce.number<string>()]) })
    const { call } = setup(get as Method, (...args: unknown[]) => args)
    expect(await call(['a', '2'])).toEqual(['a', 2])
    expect((await rpcErrorOf(call(['a', 'x']))).message).toMatch(/args\[1\]: /)
    for (const args of [[], ['a'], ['a', '2', 3]]) {
      expect(await rpcErrorOf(call(args))).toMatchObject({ code: 'INVALID_ARGUMENT', executed: 'no' })
    }
  })

  it('may be checked asynchronously', async () => {
    const later = schema<string>(async (value) =>
      value === 'ok' ? { value: 'checked' } : { issues: [{ message: 'no' }] },
    )
    const { call, services } = setup(method({ input: later }) as Method, (value: string) => value)
    expect(await call(['ok'])).toEqual('checked')
    expect(await rpcErrorOf(call(['x']))).toMatchObject({ code: 'INVALID_ARGUMENT', executed: 'no' })
    expect(services.stats().inFlight).toBe(0)
  })

  it('do not reach the handler if the caller cancels during validation', async () => {
    let ran = 0
    let release = (_result: SchemaResult<unknown>): void => {}
    const slow = schema(() => new Promise<SchemaResult<unknown>>((resolve) => (release = resolve)))
    const call = setup(method({ input: slow }) as Method, () => ++ran).begin()
    call.end('cancelled')
    release({ value: 'x' })
    await rpcErrorOf(call.answer)
    expect(ran).toBe(0)
  })

  it('produce an error message of bounded length, however long the issues are', async () => {
    const many = Array.from({ length: 50 }, () => ({
      message: 'm'.repeat(10_000),
      path: Array(100).fill('k'.repeat(999)),
    }))
    const error = await rpcErrorOf(setup(method({ input: issues(...many) }) as Method, () => 1).call([1]))
    expect(error.message.length).toBeLessThan(6_000)
    expect(error.message).toContain('and 45 more')
  })

  it('are named in the error for every kind of path segment', async () => {
    const odd = issues({ message: 'bad', path: [{ key: 'a' }, 0, Symbol('s'), 'b c'] }, { message: 'whole' })
    const error = await rpcErrorOf(setup(method({ input: odd }) as Method, () => 1).call([1]))
    expect(error.message).toContain('input.a[0]["Symbol(s)"]["b c"]: bad; input: whole')
  })

  it('fail the call as REMOTE if the schema throws', async () => {
    const broken = schema(() => {
      throw new RangeError('bug')
    })
    const { call } = setup(method({ input: broken }) as Method, () => 1)
    expect(await rpcErrorOf(call([1]))).toMatchObject({
      code: 'REMOTE',
      executed: 'yes',
      remote: { name: 'RangeError' },
    })
    const noList = schema<unknown[], unknown[]>(() => ({ value: 'x' as never }))
    const listless = setup(method({ args: noList }) as Method, () => 1)
    expect(await rpcErrorOf(listless.call([1]))).toMatchObject({ code: 'REMOTE', remote: { name: 'TypeError' } })
  })
})

describe('a result with a schema', () => {
  const output = z.object({ id: z.string(), at: z.number().default(7) })

  it('is reported as one fault if it is invalid and the call is one-way', async () => {
    const { begin, faults } = setup(method({ output }) as Method, () => 5)
    begin({ cast: true })
    expect(faults.length).toBe(1)
  })
})

describe('schemas and middleware', () => {
  it('node middleware runs first, then service middleware, then schema validation', async () => {
    const seen: string[] = []
    const layer = (name: string) => async (context: { args: readonly unknown[] }, next: () => Promise<unknown>) => {
      seen.push(`${name} ${JSON.stringify(context.args)}`)
      const value = await next()
      seen.push(`${name} got ${value}`)
      return value
    }
    const get = method({ input: numeral, output: z.number() }) as Method
    const { call, services } = serving(
      { get: (value: number) => value * 2 },
      {
        schemas: contractSchemas(defineService('users', { version: '1' }, { get })),
        use: [layer('service')],
        nodeUse: [layer('node')],
      },
    )
    services.expose('math', { one: () => 1 })
    expect(await call({ args: ['21'] })).toBe(42)
    expect(seen).toEqual(['node ["21"]', 'service ["21"]', 'service got 42', 'node got 42'])
    expect(await rpcErrorOf(call({ args: [5] }))).toMatchObject({ code: 'INVALID_ARGUMENT', executed: 'no' })
    seen.length = 0
    expect(await call({ service: 'math', method: 'one', args: [] })).toEqual(1)
    expect(seen).toEqual(['node []', 'node got 1'])
  })

  it('the refusal of a nested call reaches the caller as REMOTE', async () => {
    const inner = setup(method({ input: numeral }) as Method, () => 1)
    const outer = setup(method({ output: z.number() }) as Method, async () => {
      throw await rpcErrorOf(inner.call([5]))
    })
    expect(await rpcErrorOf(outer.call([]))).toMatchObject({ code: 'REMOTE', executed: 'yes' })
  })
})

describe('a method', () => {
  it.each([
    ['a value that is not a schema', { input: {} }, /input must be a schema .* got an object/],
    ['another version of the specification', { output: { '~standard': { version: 2, validate() {} } } }, /output must/],
    ['input and args', { input: numeral, args: z.tuple([]) }, /not both/],
  ])('cannot be defined with %s', (_what, options, message) => {
    const make = (): unknown => method(options as never)
    expect(make).toThrow(expect.objectContaining({ code: 'INVALID_ARGUMENT' }))
    expect(make).toThrow(message)
  })
})

it.each([null, false, 0, ''])('a schema result with issues of %j counts as valid', async (none) => {
  const output = schema<unknown>((value) => ({ value, issues: none }) as never)
  expect(await setup(method({ output }) as Method, () => 7).call([])).toEqual(7)
})

it('a schema failure without issues is reported with its own message', async () => {
  const input = schema<unknown>(() => ({ issues: [], message: 'must be a city' }) as never)
  const error = await rpcErrorOf(setup(method({ input }) as Method, () => 7).call([1]))
  expect(error.message).toContain('must be a city')
})
