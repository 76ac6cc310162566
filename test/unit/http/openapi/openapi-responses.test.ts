/** Compares the responses in the OpenAPI document with real responses, and checks the names of its components. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway, setResponse } from '../../../../src/http/index.ts'
import { type Contract, defineService, method, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

interface Document {
  readonly paths: Record<string, Record<string, { responses: Record<string, { content?: object }> }>>
  readonly components: { readonly schemas: Record<string, unknown> }
}

const INFO = { title: 'Shop', version: '1' }
const service = (methods: Contract['methods']): Contract => defineService('shop', { version: '1.0.0' }, methods)

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

it('every real response has a status and a media type that the document lists, and so has every listed result', async () => {
  const input = z.object({ give: z.string().optional(), status: z.int().optional() })
  const bytes = z.instanceof(Uint8Array)
  const Shop = service({
    required: method({ http: { route: 'GET /required', errors: { NO: 404 } }, input, output: z.string(), timeout: 9 }),
    optional: method({ http: 'POST /optional', input, output: z.string().optional() }),
    union: method({ http: 'POST /union', input, output: z.union([z.string(), bytes, z.void()]) }),
    untyped: method({ http: 'POST /untyped', input }),
    none: method({ http: 'DELETE /none', input, output: z.void() }),
    accepted: method({ http: { route: 'POST /accepted', status: 202 }, input, output: z.void() }),
    csv: method({ http: { route: 'POST /csv', type: 'text/csv' }, input, output: z.string() }),
    moved: method({ http: { route: 'POST /moved', statuses: [201, 303, 404] }, input, output: z.string() }),
    items: stream({ http: 'POST /items', input, output: z.string() }),
    file: stream({ http: 'POST /file', input, output: bytes }),
  })
  function give({ give, status }: z.infer<typeof input>): unknown {
    setResponse({ status, headers: { etag: '"1"' } })
    if (give === 'error' || give === 'NO') throw { code: give }
    if (give === 'late') return new Promise(() => {})
    return give === 'bytes' ? Buffer.from('a') : give
  }
  async function* giveItem(given: z.infer<typeof input>): AsyncGenerator<unknown> {
    yield await give(given)
  }
  const node = await net.node({ authorize: ({ headers }) => headers['deny'] ?? true })
  node.on('fault', () => {})
  const gateway = createGateway(node, [Shop], {
    maxBodyBytes: 100,
    headers: ({ headers }) => ({ deny: headers.get('deny') }),
  })
  const { paths } = gateway.openapi(INFO) as unknown as Document
  const operations = Object.entries(paths).flatMap(([path, verbs]) =>
    Object.entries(verbs).map(([verb, { responses }]) => ({ path, verb, responses })),
  )
  const listed = operations.flatMap(({ path, responses }) =>
    Object.entries(responses).flatMap(([status, { content = { empty: {} } }]) =>
      Object.keys(content).map((type) => `${path} ${status} ${type}`),
    ),
  )
  const real = new Set<string>()
  async function askAll(query: string, init: RequestInit = {}, only?: string): Promise<void> {
    for (const { path, verb } of operations) {
      if ((only ?? path) !== path || (verb === 'get' && init.body !== undefined)) continue
      const request = new Request(`http://shop.test${path}?${query}`, { method: verb.toUpperCase(), ...init })
      const response = await net.run(gateway.fetch(request))
      const isEmpty = (await net.run(response.text())) === ''
      real.add(`${path} ${response.status} ${isEmpty ? 'empty' : response.headers.get('content-type')?.split(';')[0]}`)
    }
  }

  await askAll('')
  const handlers = Object.entries(Shop.methods).map(([name, { kind }]) => [name, kind === 'stream' ? giveItem : give])
  await node.provide(Shop, Object.fromEntries(handlers))
  for (const query of ['', 'give=text', 'give=bytes', 'give=error', 'give=NO', 'status=x', `give=${'a'.repeat(9_000)}`])
    await askAll(query)
  for (const accept of ['text/event-stream', 'application/jsonl', 'application/x-ndjson']) {
    await askAll('give=text', { headers: { accept } }, '/items')
    await askAll('give=bytes', { headers: { accept } }, '/file')
  }
  for (const deny of ['401', '403', 'a'.repeat(20_000)]) await askAll('', { headers: { deny } })
  for (const body of ['text', 'a'.repeat(101)]) await askAll('', { body })
  for (const status of [201, 303, 404]) await askAll(`give=text&status=${status}`, {}, '/moved')
  await askAll('give=text', { headers: { 'if-none-match': '"1"' } }, '/required')
  await askAll('give=late', {}, '/required')

  expect([...real].filter((response) => !listed.includes(response))).toEqual([])
  expect(listed.filter((response) => !response.endsWith('problem+json') && !real.has(response))).toEqual([])
  const statuses = new Set([...real].map((response) => response.split(' ')[1]))
  expect([...statuses].sort().join(' ')).toBe('200 201 202 204 303 304 400 401 403 404 413 414 415 431 500 503 504')
})

it('schemas with different names have different components, even if OpenAPI would spell the names alike', async () => {
  const names = ['Заказ', 'Товар', 'a b', 'a_b', 'a/b', 'constructor', 'OrderInput']
  const fields = Object.fromEntries(names.map((id, at) => [`f${at}`, z.literal(id).meta({ id })]))
  const twins = { x: z.string().meta({ id: 'x y' }), y: z.string().meta({ id: 'x:y' }) }
  const Shop = service({
    a: method({ http: 'POST /a', input: z.object({ order: z.literal('Order').meta({ id: 'Order' }) }) }),
    b: method({ http: 'POST /b', input: z.void(), output: z.object(fields) }),
    c: method({ http: 'POST /c', input: z.void(), output: z.object(fields) }),
    d: method({ http: 'POST /d', input: z.void(), output: z.object(twins) }),
    e: method({ http: 'POST /e', input: z.void(), output: z.string().meta({ id: 'Problem' }) }),
  })
  const { paths, components } = createGateway(await net.node(), [Shop]).openapi(INFO) as unknown as Document
  const referencesOf = (path: string): string[] =>
    Array.from(JSON.stringify(paths[path]?.['post']?.responses[200]).matchAll(/schemas\/(.*?)"/g), ([, name]) => name!)
  expect(referencesOf('/b').map((name) => components.schemas[name])).toMatchObject(names.map((id) => ({ const: id })))
  expect(referencesOf('/c')).toEqual(referencesOf('/b'))
  expect(referencesOf('/d')).toEqual(['x_y', 'x_y_2'])
  expect(referencesOf('/e')).toEqual(['shop.e.Problem'])
  expect(components.schemas).toMatchObject({ OrderInput: { const: 'Order' }, Problem: { type: 'object' } })
  expect(Object.keys(components.schemas).filter((name) => !/^[\w.-]+$/.test(name))).toEqual([])
})
