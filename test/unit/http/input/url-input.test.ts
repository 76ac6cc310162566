/** How the gateway reads query strings and paths: exactly, or not at all and with a 400 that names the cause. */

import { type } from 'arktype'
import axios from 'axios'
import { ObjectId } from 'bson'
import qs from 'qs'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import type { StandardSchemaV1 } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { startEcho } from '../../../support/http/http-echo.ts'
import { json } from '../../../support/http/http-shop.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork()
})
afterEach(() => net.close())

/** Returns a function that resolves with the handler's input, or with the status and the body of a refusal. */
async function routeWith(route: string, input: StandardSchemaV1 | undefined) {
  const echo = await startEcho(net, { [route]: input })
  return async (url: string, init: RequestInit = { method: route.split(' ')[0]! }): Promise<unknown> => {
    const response = await echo.fetch(new Request(`http://shop.test${url}`, init))
    return response.ok ? echo.received.pop() : `${response.status} ${await response.text()}`
  }
}

const refusal = (cause: string): unknown =>
  expect.stringMatching(new RegExp(`^400 .*${cause.replace(/[[\]]/g, '\\$&')}`))
const UUID = '3f0b7c1e-8f5a-4c57-9a53-0d6f5b1e2a44'
const Search = z
  .object({
    filter: z.object({ tags: z.array(z.string()), total: z.object({ gte: z.number() }).partial() }).partial(),
    sort: z.array(z.object({ field: z.string(), down: z.boolean().optional() })),
    ids: z.array(z.int()),
    words: z.array(z.string()),
    since: z.date(),
    limit: z.coerce.number(),
    'page[size]': z.int(),
    'colors[]': z.array(z.string()),
  })
  .partial()

describe('query strings', () => {
  const flat = { ids: [1, 2], words: ['a,b', 'c d+e'], since: new Date(0), 'page[size]': 5 }
  const nested = { ...flat, filter: { tags: ['gift'], total: { gte: 100 } } }
  const full = { ...nested, sort: [{ field: 'total', down: true }, { field: 'id' }] }
  const long = { ids: Array.from({ length: 300 }, (_, index) => index) }
  const urlOf = (params: object, indexes?: boolean | null): string =>
    axios.getUri({ url: '', params, ...(indexes !== undefined && { paramsSerializer: { indexes } }) }).slice(1)

  it.each<[string, object, string]>([
    ['qs', full, qs.stringify(full)],
    ['qs with a long list', long, qs.stringify(long)],
    ['qs with brackets', nested, qs.stringify(nested, { arrayFormat: 'brackets' })],
    ['qs with repeated names', nested, qs.stringify(nested, { arrayFormat: 'repeat' })],
    ['qs with commas', long, qs.stringify(long, { arrayFormat: 'comma' })],
    ['qs with empty lists', { words: [] }, qs.stringify({ words: [] }, { allowEmptyArrays: true })],
    ['axios', full, urlOf(full)],
    ['axios with indexes', full, urlOf(full, true)],
    ['axios with repeated names', full, urlOf(full, null)],
    ['axios with a name that ends in brackets', { 'colors[]': ['red'] }, urlOf({ 'colors[]': ['red'] })],
    ['URLSearchParams', { ids: [1, 2] }, String(new URLSearchParams({ ids: String([1, 2]) }))],
    ['a client that sends indexes out of order', { ids: [1, 2] }, 'ids[1]=2&ids[0]=1'],
  ])('a query from %s arrives unchanged', async (_client, value, query) => {
    expect(await (await routeWith('DELETE /', Search))(`/?${query}`)).toEqual(value)
  })

  it('commas separate only items that cannot contain a comma', async () => {
    const lists = { words: z.string(), uuids: z.uuid(), sizes: z.enum(['s', 'm']), odd: z.enum(['a', 'b', 'a,b']) }
    const shape = Object.fromEntries(Object.entries(lists).map(([name, item]) => [name, z.array(item)]))
    const ask = await routeWith('GET /', z.object({ ...shape, point: z.tuple([z.number(), z.number()]) }))
    expect(await ask(`/?words=a,b&uuids=${UUID},${UUID}&sizes=s,m&sizes=s&odd=a,b&point=1.5,2`)).toEqual({
      words: ['a,b'],
      uuids: [UUID, UUID],
      sizes: ['s', 'm', 's'],
      odd: ['a,b'],
      point: [1.5, 2],
    })
  })

  it('unknown top-level parameters are left to the schema', async () => {
    const query = '/?ids=1&_=1700000000&utm.source=mail&x[][y]=1&z[=1&y[7]=1&=1&constructor=1'
    expect(await (await routeWith('GET /', Search))(query)).toEqual({ ids: [1] })
    expect(await (await routeWith('GET /', Search.strict()))('/?_=1')).toEqual(refusal('Unrecognized key'))
  })

  it('a query that would be misread is refused with its cause', async () => {
    const ask = await routeWith('POST /', Search)
    for (const [query, cause] of [
      ['filter[totl][gte]=1', "'filter[totl]' is unknown; the known keys are: tags, total"],
      ['filter.total.gte=1', "'filter.total.gte' is not understood"],
      ['filter[total][gte=1', "'filter[total][gte' is not understood"],
      ['filter[total]x[gte]=1', 'is not understood'],
      ['page[sise]=1', "'page' is not understood"],
      ['sort[][field]=a&sort[][field]=b', 'lists of objects as a[0][b]'],
      ['sort[field]=a', 'expected array, received object'],
      ['filter[]=a', 'expected object, received array'],
      ['filter[0]=a', "'filter[0]' is unknown"],
      ['since=2030-01-01&since=2030-01-02', 'expected date, received array'],
      ['ids[0]=1&ids[2]=2', "indexes of the query parameter 'ids' must count from 0"],
      ['ids[4294967294]=1', 'must count from 0'],
      ['ids[0]=1&ids[00]=2', 'must count from 0'],
      ['ids[0]=1&ids[0]=2', 'expected number, received array'],
      ['ids[0]=1&ids[]=2', "'ids' is given both as a value and with keys or indexes"],
      ['ids=1,,2', 'expected number'],
      ['since=', 'expected date'],
      ['filter[total][__proto__][a]=1', '__proto__'],
      ['a[b][constructor][prototype]=1', 'constructor.prototype'],
      [`a${'[a]'.repeat(2_000)}=1`, 'nested deeper than 64 levels'],
      ['words=%ff', 'not valid UTF-8'],
    ] as const)
      expect(await ask(`/?${query}`), query).toEqual(refusal(cause))
  })

  it('an unknown nested key reaches the handler if the schema keeps it', async () => {
    const loose = z.object({ filter: z.looseObject({ max: z.int() }) })
    expect(await (await routeWith('GET /', loose))('/?filter[max]=1&filter[x]=1')).toEqual({
      filter: { max: 1, x: '1' },
    })
  })

  it('without a schema, nested keys and lists arrive as strings', async () => {
    const ask = await routeWith('GET /', undefined)
    expect(await ask('/?a[b][c]=1&d[]=1&e[0]=1,2&f[1]=1')).toEqual({
      a: { b: { c: '1' } },
      d: ['1'],
      e: ['1,2'],
      f: { 1: '1' },
    })
  })

  it('an empty value is a string, null, an empty list or omitted, whichever the schema allows', async () => {
    const range = z.object({ min: z.int(), max: z.int() })
    const shape = { q: z.string(), parent: z.int().nullable(), ids: z.array(z.int()), max: z.int(), range }
    const ask = await routeWith('GET /', z.object({ ...shape, mail: z.email(), new: z.boolean() }).partial())
    const query = '/?q=&parent=&ids=&max=&range[min]=&range[max]=&mail=&new=on'
    expect(await ask(query)).toStrictEqual({ q: '', parent: null, ids: [], new: true })
  })

  it('a number that would be rounded is refused, even if the schema coerces', async () => {
    const shape = { a: z.coerce.number().nullable(), b: z.int(), c: z.union([z.number(), z.bigint()]) }
    const ask = await routeWith('GET /', z.object(shape).partial())
    for (const text of ['9007199254740993', '-9007199254740993.0', '1e999'])
      expect(await ask(`/?a=${text}`)).toEqual(refusal(`'a' is '${text}', which a JavaScript number cannot hold`))
    expect(await ask('/?b=9007199254740990.5')).toEqual(refusal('"b"'))
    expect(await ask(`/?a=${2 ** 60}&c=9007199254740993`)).toEqual({ a: 2 ** 60, c: 9007199254740993n })
  })
})

describe('paths', () => {
  it('a comma separates the items of a list, and an encoded comma belongs to its item', async () => {
    const ask = await routeWith('GET /:tags/:name', z.object({ tags: z.array(z.string()), name: z.string() }))
    expect(await ask('/a,b%2Cc/d,e')).toEqual({ tags: ['a', 'b,c'], name: 'd,e' })
  })

  it('a list can be the whole input, and its integers are not rounded', async () => {
    const ask = await routeWith('GET /:ids', z.array(z.number()))
    expect(await ask('/1,2%2C3')).toEqual([1, 2, 3])
    expect(await ask('/1,9007199254740993')).toEqual(refusal("the path parameter 'ids' is"))
  })

  it('an object with a repeated key or a prototype key is refused', async () => {
    const ask = await routeWith('GET /:at', z.object({ at: z.record(z.string(), z.int()) }))
    expect(await ask('/x,1,y,2')).toEqual({ at: { x: 1, y: 2 } })
    for (const path of ['/x,1,x,2', '/__proto__,1', '/x,1,y']) expect(await ask(path)).toEqual(refusal('"at"'))
  })
})

describe('unions', () => {
  const branch = (kind: string, value: z.ZodType) =>
    z.object({ kind: z.literal(kind), value, note: z.int().optional() })
  const Value = z.union([branch('text', z.string()), branch('big', z.bigint()), branch('number', z.number())])

  it('a field in the path selects the branch for the query and the body', async () => {
    const ask = await routeWith('POST /:kind', Value)
    expect(await ask('/number?value=12')).toEqual({ kind: 'number', value: 12 })
    expect(await ask('/big?note=1', json({ value: '12' }))).toEqual({ kind: 'big', value: 12n, note: 1 })
    expect(await ask('/text', json({ value: '12' }))).toEqual({ kind: 'text', value: '12' })
  })

  it('required fields and limits select the branch if there is no discriminator', async () => {
    const ByName = z.object({ value: z.string(), language: z.string() })
    const ask = await routeWith('GET /', z.union([ByName, z.object({ value: z.string().min(5).or(z.int()) })]))
    expect(await ask('/?value=12&language=en')).toEqual({ value: '12', language: 'en' })
    expect([await ask('/?value=12'), await ask('/?value=12345')]).toEqual([{ value: 12 }, { value: '12345' }])
  })

  it('a union inside an intersection is converted together with the other side', async () => {
    const ask = await routeWith('GET /', z.object({ page: z.int() }).and(Value))
    expect(await ask('/?page=1&kind=big&value=2')).toEqual({ page: 1, kind: 'big', value: 2n })
  })

  it('a deep value for a recursive union is converted without trying every combination of branches', async () => {
    const node = (op: string) => z.object({ of: z.lazy(() => Tree).optional(), op: z.literal(op), at: z.int() })
    const Tree: z.ZodType = z.discriminatedUnion('op', [node('a'), node('b'), node('c')])
    const tree = Array.from({ length: 25 }).reduce((of) => ({ of, op: 'c', at: 1 }), { op: 'a', at: 0 })
    expect(await (await routeWith('GET /', Tree))(`/?${qs.stringify(tree, { encode: false })}`)).toEqual(tree)
  })
})

describe('routes with no input or an optional input', () => {
  it('z.void() accepts a request with a cache buster or an empty object, and refuses a body with fields', async () => {
    const ask = await routeWith('POST /', z.void())
    expect([await ask('/'), await ask('/?_=1'), await ask('/', json({}))]).toEqual([undefined, undefined, undefined])
    expect(await ask('/', json({ a: 1 }))).toEqual(refusal('expected void'))
  })

  it('an optional input is undefined only if the request has none of its fields', async () => {
    const ask = await routeWith('GET /', z.object({ range: z.object({ max: z.int() }) }).optional())
    expect([await ask('/?_=1'), await ask('/?range[max]=1')]).toEqual([undefined, { range: { max: 1 } }])
    expect(await ask('/?range.max=1')).toEqual(refusal('is not understood'))
  })

  it('an optional input without required fields is an empty object', async () => {
    expect(await (await routeWith('GET /', Search.optional()))('/')).toEqual({})
  })
})

describe('the OpenAPI document', () => {
  it('declares a style for each list and object', async () => {
    const input = Search.pick({ filter: true, sort: true, ids: true, words: true, since: true })
    const { paths } = await startEcho(net, { 'GET /:ids': input })
    const styles = paths['/{ids}']!['get']!.parameters.map(({ name, style, explode }) => [name, style, explode])
    expect(styles.sort()).toEqual([
      ['filter', 'deepObject', true],
      ['ids', 'simple', false],
      ['since', undefined, undefined],
      ['sort', 'deepObject', true],
      ['words', 'form', true],
    ])
  })

  it('requires nothing for an optional input, and has no body for z.void()', async () => {
    const optional = z.object({ a: z.int() }).optional()
    const { paths } = await startEcho(net, { 'GET /a': optional, 'POST /a': optional, 'PUT /a': z.void() })
    expect(paths['/a']).toMatchObject({
      get: { parameters: [{ required: false }] },
      post: { requestBody: { required: false } },
    })
    expect(paths['/a']!['put']).not.toHaveProperty('requestBody')
  })
})

describe('the only path parameter', () => {
  const Id = z.union([z.instanceof(ObjectId), z.uuid()])

  it.each<[string, StandardSchemaV1, unknown]>([
    ['a class or text in zod', Id, UUID],
    ['a class or text in ArkType', type.instanceOf(ObjectId).or('string'), UUID],
    ['a preprocessed object', z.preprocess((input) => Object(input).id, Id), UUID],
    [
      'text or a refined instance of Object',
      z.union([z.string(), z.instanceof(Object).refine((input) => 'id' in input)]),
      { id: UUID, expand: 'items' },
    ],
    [
      'text or a class that accepts plain objects',
      z.union([
        z.string(),
        z.instanceof(
          Object.defineProperty(class {}, Symbol.hasInstance, { value: (input: unknown) => 'id' in Object(input) }),
        ),
      ]),
      { id: UUID, expand: 'items' },
    ],
    [
      'text or a custom object',
      z.union([z.string(), z.custom((input) => Object(input).id === UUID)]),
      { id: UUID, expand: 'items' },
    ],
  ])('reaches a handler whose input is %s', async (_name, input, expected) => {
    const get = await routeWith('GET /orders/:id', input)
    expect(await get(`/orders/${UUID}?expand=items`)).toEqual(expected)
  })

  it('leaves an optional body in OpenAPI if the input has a catchall', async () => {
    const input = z.object({ id: z.string() })
    const { paths } = await startEcho(net, { 'PUT /a/:id': input.catchall(z.int()), 'PUT /b/:id': input })
    expect(paths['/a/{id}']?.['put']?.requestBody).toMatchObject({ required: false })
    expect(paths['/b/{id}']?.['put']).not.toHaveProperty('requestBody')
  })
})
