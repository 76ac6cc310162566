/**
 * Generates input schemas and values, sends each value through an openapi-fetch client that knows only the OpenAPI
 * document, and compares it with what the handler receives.
 *
 * The values that a URL cannot express are generated only for bodies. The last test shows what happens to them in a URL.
 */
import * as fc from 'fast-check'
import createClient, { createQuerySerializer } from 'openapi-fetch'
import qs from 'qs'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { z } from 'zod'
import { createTestNetwork, type TestNetwork } from '../../src/testing/index.ts'
import { type Echo, type Parameter, startEcho } from '../support/http/http-echo.ts'
import { seeds } from '../support/suite-size.ts'

type Fields = Record<string, unknown>

/** A schema, and a generator of its values. */
interface Type {
  readonly schema: z.ZodType
  readonly values: fc.Arbitrary<unknown>
}

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork()
})
afterEach(() => net.close())

const type = (schema: z.ZodType, values: fc.Arbitrary<unknown>): Type => ({ schema, values })
const texts = fc.oneof(
  fc.string({ unit: 'binary', maxLength: 5 }),
  fc.constantFrom('', '12', 'true', 'null', 'a,b', 'a b+c', '%2C', '[0]', 'a&b=c#d', '2030-01-01', '/?'),
)
const integers = fc.maxSafeInteger()
const bytes = fc.uint8Array({ minLength: 1, maxLength: 5 }).map((array) => Buffer.from(array))
const dates = fc.date({ min: new Date('0000-01-01'), max: new Date('9999-12-31'), noInvalidDate: true })
/** JavaScript prints -0 as 0, so adding 0 removes it. */
const doubles = fc.double({ noNaN: true, noDefaultInfinity: true }).map((value) => value + 0)

function scalars(strings: fc.Arbitrary<string>): fc.Arbitrary<Type> {
  const bases = fc.constantFrom(
    type(z.string(), strings),
    type(z.int(), integers),
    type(z.number(), doubles),
    type(z.boolean(), fc.boolean()),
    type(z.bigint(), fc.bigInt()),
    type(z.date(), dates),
    type(z.instanceof(Uint8Array), bytes),
    type(z.enum(['1', 'a,b', 'true']), fc.constantFrom('1', 'a,b', 'true')),
    type(z.union([z.uuid(), z.int()]), fc.oneof(fc.uuid({ version: 4 }), integers)),
    type(z.union([z.literal('all'), z.boolean(), z.bigint()]), fc.constantFrom<unknown>('all', true, false, 0n, 1n)),
  )
  const decorations = fc.constantFrom<(schema: z.ZodType) => z.ZodType>(
    (schema) => schema,
    (schema) => schema.describe('A value.'),
    (schema) => schema.refine(() => true),
  )
  return fc.tuple(bases, decorations).map(([{ schema, values }, decorate]) => type(decorate(schema), values))
}

function listOf({ schema, values }: Type, minLength: number): Type {
  return type(z.array(schema), fc.array(values, { minLength, maxLength: 3 }))
}

/** The first field is required, so that no value is an empty object. */
function objectOf(fields: Readonly<Record<string, Type>>, required: readonly string[] = []): Type {
  const entries = Object.entries(fields)
  const requiredKeys = [...new Set([...required, ...Object.keys(fields).slice(0, 1)])]
  const shape = entries.map(([key, { schema }]) => [key, requiredKeys.includes(key) ? schema : schema.optional()])
  const model = Object.fromEntries(entries.map(([key, { values }]) => [key, values]))
  return type(z.object(Object.fromEntries(shape)), fc.record(model, { requiredKeys, noNullPrototype: true }))
}

/** A union whose branches give the field `value` different types. */
function unionOf(types: readonly Type[], shared: Readonly<Record<string, Type>> = {}): Type {
  const branches = types.map((value, at) => {
    const kind = type(z.literal(`kind${at}`), fc.constant(`kind${at}`))
    return objectOf({ kind, value, ...shared }, ['value', ...Object.keys(shared)])
  })
  return type(z.union(branches.map(({ schema }) => schema)), fc.oneof(...branches.map(({ values }) => values)))
}

function fieldsOf(types: fc.Arbitrary<Type>): fc.Arbitrary<Record<string, Type>> {
  return fc.dictionary(fc.constantFrom('a', 'b', '0', 'page[size]', 'c.d'), types, { minKeys: 1, maxKeys: 3 })
}

function typesOf(depth: number, isBody: boolean): fc.Arbitrary<Type> {
  if (depth === 0) return scalars(texts)
  const inner = typesOf(depth - 1, isBody)
  const minSize = isBody ? 0 : 1
  const recordOf = ({ schema, values }: Type): Type => {
    const keys = fc.constantFrom('0', '1', '500', 'key', 'toString')
    return type(z.record(z.string(), schema), fc.dictionary(keys, values, { minKeys: minSize, noNullPrototype: true }))
  }
  const setOf = ({ schema, values }: Type): Type =>
    type(
      z.set(schema),
      fc.array(values, { minLength: minSize, maxLength: 3 }).map((items) => new Set(items)),
    )
  return fc.oneof(
    scalars(texts),
    inner.map((item) => listOf(item, minSize)),
    fieldsOf(inner).map((fields) => objectOf(fields)),
    inner.map(recordOf),
    scalars(texts).map(setOf),
    fc.tuple(inner, inner).map(([a, b]) => type(z.tuple([a.schema, b.schema]), fc.tuple(a.values, b.values))),
    fc.tuple(inner, inner).map((types) => unionOf(types)),
    inner.map(({ schema, values }) => (isBody ? type(schema.nullable(), fc.option(values)) : type(schema, values))),
  )
}

/** `URL` removes the path segments `.` and `..`, and an empty segment matches no route. */
const pathScalars = scalars(texts.filter((text) => !/^\.{0,2}$/.test(text)))
const pathTypes = fc.oneof(
  pathScalars,
  pathScalars.map((item) => listOf(item, 1)),
  fc.tuple(pathScalars, pathScalars).map(([x, y]) => objectOf({ x, y })),
)
const routes = fc.constantFrom('GET', 'DELETE', 'POST').chain((verb) => {
  const types = typesOf(3, verb === 'POST')
  const inputs = fc.oneof(
    fc.tuple(pathTypes, fieldsOf(types)).map(([id, fields]) => objectOf({ id, ...fields }, ['id'])),
    fc.tuple(pathTypes, types, types).map(([id, ...values]) => unionOf(values, { id })),
  )
  return inputs.map((input) => ({ verb, input }))
})

/** Returns a value in the types that the document declares, such as a string for a date. */
function documented(value: unknown): unknown {
  if (value instanceof Date) return value.toISOString()
  if (Buffer.isBuffer(value)) return value.toString('base64')
  if (Array.isArray(value) || value instanceof Set) return [...value].map(documented)
  if (typeof value !== 'object' || value === null) return typeof value === 'bigint' ? String(value) : value
  return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, documented(inner)]))
}

/** openapi-fetch writes only one level of `deepObject` itself. It leaves deeper values to a library such as qs. */
function serialize({ name, style = 'form', explode = true }: Parameter, value: unknown): string {
  const isFlat = !Array.isArray(value) && Object.values(value ?? {}).every((inner) => typeof inner !== 'object')
  if (style === 'deepObject' && !isFlat) return qs.stringify({ [name]: value })
  const options = { style, explode } as never
  return createQuerySerializer({ array: options, object: options })({ [name]: value })
}

/** Sends each field where the document says, and in the style that it declares. Resolves with the status. */
async function send(echo: Echo, verb: string, path: string, value: unknown): Promise<number> {
  const { parameters, requestBody } = echo.paths[path]![verb.toLowerCase()]!
  const entries = Object.entries(documented(value) as Fields)
  const parameterOf = (name: string) => parameters.find((parameter) => parameter.name === name)
  const fieldsIn = (location: string | undefined) =>
    Object.fromEntries(entries.filter(([name]) => parameterOf(name)?.in === location))
  const querySerializer = (query: Fields): string =>
    Object.entries(query)
      .map(([name, one]) => serialize(parameterOf(name)!, one))
      .join('&')
  const client = createClient({ baseUrl: 'http://shop.test', fetch: echo.fetch, querySerializer })
  const request = client.request as (verb: string, path: string, init: object) => Promise<{ response: Response }>
  const params = { path: fieldsIn('path'), query: fieldsIn('query') }
  return (await request(verb, path, { params, body: requestBody && fieldsIn(undefined) })).response.status
}

it.each(seeds(4))('the handler receives exactly the value that a generated client sent (seed %i)', async (seed) => {
  const samples = await fc.sample(routes, { seed, numRuns: 40 })
  const inputs = samples.map(({ verb, input }, at) => [`${verb} /route${at}/:id`, input.schema])
  const echo = await startEcho(net, Object.fromEntries(inputs))
  for (const [at, { verb, input }] of samples.entries())
    for (const value of await fc.sample(input.values, { seed, numRuns: 4 })) {
      const status = await send(echo, verb, `/route${at}/{id}`, value)
      expect([status, echo.received.pop()], `${verb} /route${at} with seed ${seed}`).toEqual([204, value])
    }
  const parameters = Object.values(echo.paths).flatMap((path) => Object.values(path).flatMap((one) => one.parameters))
  expect(new Set(parameters.map(({ style }) => style))).toEqual(new Set([undefined, 'simple', 'form', 'deepObject']))
})

it.each<[string, z.ZodType, unknown, Fields | undefined]>([
  ['a required empty list is refused', z.array(z.int()), [], undefined],
  ['a required empty object is refused', z.record(z.string(), z.int()), {}, undefined],
  ['a required null is refused', z.int().nullable(), null, undefined],
  ['an optional empty list is omitted', z.array(z.int()).optional(), [], {}],
  ['an optional null is omitted', z.int().nullish(), null, {}],
  ['a number that is also a valid string is a string', z.union([z.int(), z.string()]), 12, { a: '12' }],
])('values that a query string cannot express: %s', async (_name, a, value, expected) => {
  const echo = await startEcho(net, { 'GET /a': z.object({ a }) })
  expect([await send(echo, 'GET', '/a', { a: value }), echo.received.pop()]).toEqual([expected ? 204 : 400, expected])
})
