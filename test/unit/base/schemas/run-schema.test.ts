/** Schemas of real libraries whose checks throw or reject. Vitest fails the run on any unhandled rejection. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { type } from 'arktype'
import * as v from 'valibot'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { z as z4 } from 'zod'
import * as mini from 'zod/mini'
import { z as z3 } from 'zod/v3'
import { z as oldest3 } from 'zod-3-oldest'
import { z as oldest4 } from 'zod-4-oldest'
import { runSchema, runSchemaSync } from '../../../../src/base/schemas/run-schema.ts'
import type { StandardSchemaV1 } from '../../../../src/index.ts'

const lookUp = async (): Promise<boolean> => {
  throw new Error('the database is down')
}
const throwing = (): boolean => {
  throw new Error('the database is down')
}
const run = async (schema: unknown, value: unknown): Promise<unknown> => runSchema(schema as StandardSchemaV1, value)

afterEach(() => nextTurn())

// `runSchema` relies on private fields of zod. Version 3.24.0 is the first that implements Standard Schema.
describe.each([
  ['zod 4', z4],
  ['zod 3', z3 as unknown as typeof z4],
  ['zod 4.0.0', oldest4 as unknown as typeof z4],
  ['zod 3.24.0', oldest3 as unknown as typeof z4],
])('%s', (_name, z) => {
  const id = (): z4.ZodString => z.string().refine(lookUp)
  const lazy = (inner: z4.ZodType): z4.ZodType => z.lazy(() => inner)

  it.each<[string, () => unknown, unknown]>([
    ['refine', id, 'a'],
    ['a plain function that returns a promise', () => z.string().refine(() => lookUp()), 'a'],
    ['superRefine', () => z.string().superRefine(async () => void (await lookUp())), 'a'],
    ['transform', () => z.string().transform(lookUp), 'a'],
    ['a transform that is not declared async', () => z.string().transform(() => lookUp()), 'a'],
    ['a preprocess that is not declared async', () => z.preprocess(() => lookUp(), z.boolean()), 'a'],
    ['preprocess', () => z.preprocess(lookUp, z.boolean()), 'a'],
    ['a synchronous check', () => z.string().refine(throwing), 'a'],
    ['two checks of one value', () => id().refine(lookUp), 'a'],
    ['two fields', () => z.object({ a: id(), b: z.object({ c: id() }) }), { a: 'a', b: { c: 'c' } }],
    ['a record', () => z.record(z.string(), id()), { a: 'a', b: 'b' }],
    ['an array in a union', () => z.union([z.number(), z.array(id())]), ['a', 'b']],
    ['a lazy schema', () => lazy(id()), 'a'],
    ['two lazy fields', () => z.object({ a: z.lazy(id), b: z.lazy(id) }), { a: 'a', b: 'b' }],
  ])('an error in %s rejects only the validation', async (_kind, make, value) => {
    const schema = make()
    for (let i = 0; i < 2; i++) await expect(run(schema, value)).rejects.toThrow('the database is down')
  })

  it('runs an async function once, from the first value on', async () => {
    let runs = 0
    const schema = z.object({ id: z.string().transform(async () => ++runs) })
    expect(await run(schema, { id: 'a' })).toEqual({ value: { id: 1 } })
  })

  it('runs a function once after it has returned a promise', async () => {
    const check = vi.fn((text: string) => Promise.resolve(text === 'a'))
    const schema = z.string().refine(check, 'unknown')
    await run(schema, 'a')
    check.mockClear()
    expect(await run(schema, 'b')).toMatchObject({ issues: [{ message: 'unknown' }] })
    expect(check).toHaveBeenCalledOnce()
  })

  it('accepts every value when an asynchronous preprocess follows an asynchronous check', async () => {
    const check = vi.fn(async () => true)
    const schema = z.object({ id: z.string().refine(check), name: z.preprocess(async () => 'Ada', z.string()) })
    for (let i = 0; i < 3; i++) {
      check.mockClear()
      expect(await run(schema, { id: 'a', name: 1 })).toEqual({ value: { id: 'a', name: 'Ada' } })
    }
    expect(check).toHaveBeenCalledOnce()
  })

  it('accepts a value when an asynchronous preprocess follows a check that a lazy schema creates', async () => {
    const id = z.lazy(() => z.string().refine(async () => true))
    const schema = z.object({ id, name: z.preprocess(async () => 'Ada', z.string()) })
    expect(await run(schema, { id: 'a', name: 1 })).toEqual({ value: { id: 'a', name: 'Ada' } })
  })

  it('covers every value of a recursive schema that shares its check', async () => {
    const shared = id()
    const tree: z4.ZodType = z.lazy(() => z.object({ id: shared, children: z.array(tree) }))
    const value = { id: 'a', children: [{ id: 'b', children: [] }] }
    for (let i = 0; i < 3; i++) await expect(run(tree, value)).rejects.toThrow('the database is down')
  })

  it('builds no lazy part that the value does not reach', () => {
    const build = vi.fn(id)
    runSchemaSync(z.object({ ids: z.array(z.lazy(build)) }), { ids: [] })
    expect(build).not.toHaveBeenCalled()
  })

  it.each<[string, (next: () => z4.ZodType) => z4.ZodRawShape]>([
    ['lazy schemas', (next) => ({ left: z.lazy(next).optional(), right: z.lazy(next).optional() })],
    [
      'getters',
      (next) => ({
        get left() {
          return next().optional()
        },
        get right() {
          return next().optional()
        },
      }),
    ],
  ])('covers deep values of a tree that a function builds with %s, and builds few levels', async (_kind, branches) => {
    const tree = vi.fn((): z4.ZodType => z.object(Object.assign(branches(tree), { id: id().optional() })))
    const schema = tree()
    runSchemaSync(schema, { left: {} })
    expect(tree.mock.calls.length).toBeLessThan(100)
    const deep = Array.from({ length: 50 }).reduce((left) => ({ left, right: { id: 'b' } }), { id: 'a' })
    await expect(run(schema, deep)).rejects.toThrow('the database is down')
  })

  it('covers a large schema that the application has already used', async () => {
    const field = (): z4.ZodType => z.object({ ids: z.array(lazy(id().optional())) }).strict()
    const names = Array.from({ length: 100 }, (_, i) => `field${i}`)
    const schema = z.object(Object.fromEntries(names.map((name) => [name, field()])))
    const valueWith = (id?: string): unknown => Object.fromEntries(names.map((name) => [name, { ids: [id] }]))
    schema.parse(valueWith())
    await expect(run(schema, valueWith('a'))).rejects.toThrow('the database is down')
  })

  it('neither calls nor replaces the functions in the params of a check', () => {
    const [shape, transform] = [vi.fn(), vi.fn()]
    const params = { shape, transform }
    runSchemaSync(z.string().refine(Boolean, { params }), 'a')
    expect(shape).not.toHaveBeenCalled()
    expect(params.transform).toBe(transform)
  })

  it('stays synchronous for a value that reaches no asynchronous check', () => {
    const schema = z.object({ id: id().optional(), count: z.number().refine((count) => count > 0) })
    expect(runSchema(schema, { count: 1 })).toEqual({ value: { count: 1 } })
    expect(runSchemaSync(schema, { id: 'a', count: 1 })).toBeUndefined()
  })

  it('leaves the schema usable by the application, also from inside a check', async () => {
    const inner = z.string().transform(async (text) => `${text}!`)
    await run(inner, 'a')
    expect(await inner.parseAsync('a')).toBe('a!')
    const outer = z.string().transform((text) => inner.parseAsync(text))
    expect(await run(outer, 'a')).toEqual({ value: 'a!' })
  })

  it('calls no function of a default value that is not needed', () => {
    const makeId = vi.fn(() => 'a')
    const schema = z.string().default(makeId)
    makeId.mockClear()
    runSchemaSync(schema, 'b')
    expect(makeId).not.toHaveBeenCalled()
  })

  it('accepts a lazy part that is defined only after the first validation', async () => {
    const schema = z.lazy(() => later).optional()
    runSchemaSync(z.tuple([z.number(), schema]), 'no tuple')
    const later = id()
    await expect(run(schema, 'a')).rejects.toThrow('the database is down')
  })
})

it.each<[string, unknown]>([
  ['zod/mini', mini.string().check(mini.refine(lookUp))],
  ['valibot, asynchronous', v.pipeAsync(v.string(), v.checkAsync(lookUp))],
  ['valibot, synchronous', v.pipe(v.string(), v.check(throwing))],
  ['arktype, synchronous', type('string').narrow(throwing)],
])('an error in a check of %s rejects only the validation', async (_name, schema) => {
  await expect(run(schema, 'a')).rejects.toThrow('the database is down')
})
