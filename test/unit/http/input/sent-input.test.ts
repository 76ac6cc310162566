/** What the gateway sends to the provider for preprocessed fields, and for the query of a DELETE route. */
import { type } from 'arktype'
import { afterEach, beforeEach, describe, expect, it, type MockInstance, vi } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../../src/http/index.ts'
import { defineService, method, type StandardSchemaV1 } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

type Input = StandardSchemaV1

let net: TestNetwork
let warn: MockInstance
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
  warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
})
afterEach(async () => {
  warn.mockRestore()
  await net.close()
})

const contractOf = (http: string, input: Input) =>
  defineService('shop', { version: '1.0.0' }, { run: method({ http, input }) })

/** Returns the response, and the input of each call as the gateway has sent it, before the schema runs. */
async function send(route: string, input: Input, path: string, init: RequestInit = {}) {
  const node = await net.node()
  const Shop = contractOf(route, input)
  await net.run(node.provide(Shop, { run: (given?: unknown) => given as never }))
  const call = vi.spyOn(node, 'callCb')
  const request = new Request(`http://shop.test${path}`, { method: route.split(' ')[0] as string, ...init })
  const response = await net.run(createGateway(node, [Shop], { forms: true }).fetch(request))
  await net.run(node.shutdown())
  return { response, sent: call.mock.calls.map(([, , args]) => (args as unknown[])[0]) }
}

describe('z.preprocess', () => {
  const pre = (schema: z.ZodType) => z.preprocess((value) => value, schema)
  const flag = z.preprocess((value) => value === 'true', z.boolean())

  it('a function that compares text returns its own result', async () => {
    const { response } = await send('GET /', z.object({ inStock: flag, page: z.int() }), '/?inStock=true&page=2')
    expect(await response.json()).toEqual({ inStock: true, page: 2 })
  })

  it.each<[string, z.ZodType, string, unknown]>([
    ['a number', pre(z.number()), 'a=0', '0'],
    ['a number that JavaScript cannot hold', pre(z.number()), 'a=9007199254740993', '9007199254740993'],
    ['a date', pre(z.date()), 'a=2026-01-02T03:04:05Z', '2026-01-02T03:04:05Z'],
    ['an empty value', pre(z.number().nullable()), 'a=', ''],
    ['a wrapped schema', flag.optional().describe('a flag').transform(String), 'a=1', '1'],
    ['a nullable schema', flag.nullable(), 'a=1', '1'],
    ['a schema with an ID', pre(z.int()).meta({ id: 'Count' }), 'a=1', '1'],
    ['a list', pre(z.array(z.int())), 'a=1,2', '1,2'],
    ['a repeated parameter', pre(z.set(z.int())), 'a=1&a=2', ['1', '2']],
    ['the items of a list', z.array(pre(z.int())), 'a=1', ['1']],
    ['an object', pre(z.object({ b: z.int() })), 'a[b]=1', { b: '1' }],
    ['one field of an object', z.object({ b: pre(z.int()), c: z.int() }), 'a[b]=1&a[c]=2', { b: '1', c: 2 }],
  ])('the function of %s receives the text', async (_name, a, query, expected) => {
    expect((await send('GET /', z.object({ a }), `/?${query}`)).sent).toEqual([{ a: expected }])
  })

  it('an input that is one path parameter stays text', async () => {
    expect((await send('GET /:id', pre(z.int()), '/7')).sent).toEqual(['7'])
  })

  it('a preprocessed field still selects the branch of a union', async () => {
    const input = z.union([
      z.object({ kind: pre(z.literal(1)), a: z.string() }),
      z.object({ kind: pre(z.literal(2)), a: z.int() }),
    ])
    expect((await send('GET /', input, '/?kind=2&a=5')).sent).toEqual([{ kind: '2', a: 5 }])
  })

  it('the fields of a JSON body are converted, even if a function wraps the whole input', async () => {
    const init = { body: JSON.stringify({ at: new Date(0) }), headers: { 'content-type': 'application/json' } }
    const { sent } = await send('PUT /:id', pre(z.object({ id: z.int(), at: z.date() })), '/7', init)
    expect(sent).toEqual([{ id: '7', at: new Date(0) }])
  })

  it('in a form, an unchecked checkbox is undefined, and a file is converted', async () => {
    const isSent = z.preprocess((value) => value !== undefined, z.boolean())
    const input = z.object({ on: isSent, off: isSent, plain: z.boolean(), file: pre(z.instanceof(Uint8Array)) })
    const body = new FormData()
    body.append('on', 'on')
    body.append('file', new Blob(['a']), 'a.txt')
    const { response } = await send('POST /', input, '/', { body })
    expect(await response.json()).toEqual({ on: true, off: false, plain: false, file: 'YQ==' })
  })

  it('createGateway passes no text or number to a function', async () => {
    const preprocess = vi.fn((value: unknown) => value)
    const input = z.object({ count: z.preprocess(preprocess, z.int()), name: z.preprocess(preprocess, z.string()) })
    createGateway(await net.node(), [contractOf('GET /', input)])
    expect(preprocess.mock.calls.filter(([value]) => ['string', 'number'].includes(typeof value))).toEqual([])
  })

  it('createGateway writes the same document without a usable node, and does not warn', async () => {
    const unusable = new Proxy({}, { get: () => expect.unreachable() })
    const Shop = contractOf('GET /', z.object({ inStock: flag }))
    const documents = [await net.node(), undefined, {}, unusable].map((node) =>
      JSON.stringify(createGateway(node as never, [Shop]).openapi({ title: 'Shop', version: '1.0.0' })),
    )
    expect(warn).not.toHaveBeenCalled()
    expect(new Set(documents).size).toBe(1)
    expect(documents[0]).not.toContain('preprocess')
  })
})

describe('the query of a DELETE request', () => {
  const Filter = z.object({ status: z.string().optional() })

  it.each<[string, string, Input, string]>([
    ['an object', 'DELETE /', Filter, '/'],
    ['an optional object', 'DELETE /', z.object({ status: z.string() }).optional(), '/'],
    ['a union', 'DELETE /', z.union([z.object({ id: z.int() }), Filter]), '/'],
    ['one path parameter', 'DELETE /:id', z.int(), '/7'],
    ['void', 'DELETE /', z.void(), '/'],
    ['an object of arktype, which keeps other keys', 'DELETE /', type({ 'status?': 'string' }), '/'],
    ['a nullable object of arktype', 'DELETE /', type({ 'status?': 'string' }).or('null'), '/'],
  ])('a route whose input is %s refuses an unknown parameter', async (_name, route, input, path) => {
    const { response, sent } = await send(route, input, `${path}?staus=old`)
    const detail = expect.stringMatching(/'staus' is unknown.*input schema/)
    expect([response.status, await response.json(), sent]).toMatchObject([400, { detail }, []])
  })

  it('a route refuses an unknown key inside a field of arktype, which other HTTP methods pass on', async () => {
    const input = type({ filter: { 'status?': 'string' } })
    const { response, sent } = await send('DELETE /', input, '/?filter[staus]=old')
    expect([response.status, sent]).toEqual([400, []])
    expect((await send('GET /', input, '/?filter[staus]=old')).response.ok).toBe(true)
  })

  it.each<[string, string, Input, string]>([
    [
      'listed parameters',
      'DELETE /',
      z.object({ ids: z.array(z.int()), 'page[size]': z.int() }),
      '?ids[]=1&page[size]=2',
    ],
    ['an empty query', 'DELETE /', Filter, '?'],
    ['any parameter of z.unknown()', 'DELETE /', z.unknown(), '?other=1'],
    ['any parameter of a loose object', 'DELETE /', Filter.loose(), '?other=1'],
    ['any parameter of a record', 'DELETE /', z.record(z.string(), z.string()), '?other=1'],
    ['any parameter of a preprocessed input', 'DELETE /', z.preprocess((value) => value, Filter), '?other=1'],
    ['any parameter of an index signature of arktype', 'DELETE /', type({ '[string]': 'string' }), '?other=1'],
    ['any parameter of any object of arktype', 'DELETE /', type('object'), '?other=1'],
    ['any parameter of unknown of arktype', 'DELETE /', type('unknown'), '?other=1'],
    ['a parameter that arktype lists', 'DELETE /', type({ 'status?': 'string.trim' }), '?status=old'],
    ['an unknown parameter of another HTTP method', 'POST /', Filter, '?other=1'],
  ])('a route accepts %s', async (_name, route, input, query) => {
    expect((await send(route, input, `/${query}`)).response.ok).toBe(true)
  })
})
