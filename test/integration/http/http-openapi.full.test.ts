/**
 * Checks the OpenAPI document with third-party tools, and runs one suite through a generated client, `fetch` and a
 * stub.
 */
import { symlink, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { Validator } from '@seriousme/openapi-schema-validator'
import openapiTS, { astToString } from 'openapi-typescript'
import ts from 'typescript'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../src/http/index.ts'
import { defineService, isRpcError, method, type RpcError, type ShoalNode } from '../../../src/index.ts'
import { json, Shop, shop, WebServers } from '../../support/http/http-shop.ts'
import { checkShop } from '../../support/http/http-suite.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'

const INFO = { title: 'Shop', version: '1.2.0' }
const nodes = new TestNodes()
const servers = new WebServers()
let gateway: ShoalNode
let url = ''

beforeAll(async () => {
  const [provider, caller] = await nodes.startAll('provider', 'gateway')
  await provider.provide(Shop, shop().handlers)
  await caller.waitForServices([Shop])
  gateway = caller
  url = await servers.listen(createGateway(gateway, [Shop], { openapi: INFO }).listener)
})
afterAll(async () => {
  await servers.close()
  await nodes.close()
})

const served = async () => (await (await fetch(`${url}/openapi.json`)).json()) as Record<string, unknown>

it('a third-party validator accepts the document, which omits methods without http', async () => {
  const document = await served()
  expect(await new Validator().validate(document)).toEqual({ valid: true })
  expect(await new Validator().validate({ ...document, paths: { '/a': { get: { parameters: [{}] } } } })).toMatchObject(
    { valid: false },
  )
  expect(JSON.stringify(document)).not.toContain('purge')
})

it('recursive schemas, unions and different schemas with the same name are described correctly', async () => {
  const Tree: z.ZodType = z.object({ at: z.date(), below: z.array(z.lazy(() => Tree)) })
  const named = (field: string) => z.object({ one: z.object({ [field]: z.string() }).meta({ id: 'Same' }) })
  const Payment = z.discriminatedUnion('by', [
    z.object({ id: z.int(), by: z.literal('card'), number: z.string() }),
    z.object({ id: z.int(), by: z.literal('cash') }),
  ])
  const methods = {
    tree: method({ http: 'POST /tree', input: Tree, output: z.object({ tree: Tree }) }),
    a: method({ http: 'GET /a', output: named('a') }),
    b: method({ http: 'GET /b', output: named('b') }),
    pay: method({ http: 'POST /pay/:id', input: Payment }),
  }
  const document = createGateway(gateway, [defineService('own', { version: '1.0.0' }, methods)]).openapi(INFO)
  const validator = new Validator()
  expect(await validator.validate(document)).toEqual({ valid: true })
  const { paths } = validator.resolveRefs() as { paths: Record<string, unknown> }
  const holding = (schema: object) => ({ content: { 'application/json': { schema } } })
  const answering = (field: string) => ({
    get: { responses: { 200: holding({ properties: { one: { required: [field] } } }) } },
  })
  const at = { type: 'string', format: 'date-time' }
  expect(paths).toMatchObject({
    '/tree': { post: { requestBody: holding({ properties: { at, below: { items: { properties: { at } } } } }) } },
    '/a': answering('a'),
    '/b': answering('b'),
    '/pay/{id}': { post: { requestBody: holding({ oneOf: [{ required: ['by', 'number'] }, { required: ['by'] }] }) } },
  })
})

const CLIENT = `
import createClient from 'openapi-fetch'
import type { paths } from './shop.js'

async function result<Data>(asked: Promise<{ data?: Data; error?: { code: string } }>): Promise<Data> {
  const { data, error } = await asked
  if (error !== undefined) throw error
  return data as Data
}

type Order = { id: number; item: string; count: number }

export function clientOf(baseUrl: string) {
  const api = createClient<paths>({ baseUrl })
  // @ts-expect-error the id is a number
  void (() => api.GET('/orders/{id}', { params: { path: { id: '7' } } }))
  // @ts-expect-error count is missing
  void (() => api.POST('/orders', { body: { item: 'tea' } }))
  return {
    get: (id: number): Promise<Order> => result(api.GET('/orders/{id}', { params: { path: { id } } })),
    place: (body: Omit<Order, 'id'>): Promise<Order> => result(api.POST('/orders', { body })),
    change: ({ id, ...body }: Order): Promise<Order> => result(api.PUT('/orders/{id}', { params: { path: { id } }, body })),
    remove: (id: number) => result(api.DELETE('/orders/{id}', { params: { path: { id } } })),
    search: (query: { ids: number[]; paid?: boolean }) => result(api.GET('/orders/search', { params: { query } })),
    ticks: async (count: number) =>
      (await result(api.GET('/ticks', { params: { query: { count } }, parseAs: 'text' }))).trim().split('\\n').map(Number),
    upload: (name: string, bytes: Uint8Array) =>
      result(api.PUT('/files/{name}', { params: { path: { name } }, body: '', bodySerializer: () => bytes })),
  }
}
`

it('a client that is generated from the document compiles, and passes the suite', async () => {
  const folder = temporaryFolder()
  await symlink(resolve(import.meta.dirname, '../../../node_modules'), join(folder, 'node_modules'))
  await writeFile(join(folder, 'shop.d.ts'), astToString(await openapiTS(JSON.stringify(await served()))))
  await writeFile(join(folder, 'client.mts'), CLIENT)
  const options = {
    strict: true,
    skipLibCheck: true,
    types: [],
    module: ts.ModuleKind.NodeNext,
    target: ts.ScriptTarget.ES2022,
  }
  const program = ts.createProgram([join(folder, 'client.mts')], options)
  expect(
    ts.getPreEmitDiagnostics(program).map(({ messageText }) => ts.flattenDiagnosticMessageText(messageText, '\n')),
  ).toEqual([])
  program.emit()
  await checkShop((await import(join(folder, 'client.mjs'))).clientOf(url))
})

it('the suite passes through fetch', async () => {
  const ask = async (path: string, init?: RequestInit): Promise<never> => {
    const response = await fetch(url + path, init)
    const body = response.status === 204 ? undefined : await response.json()
    return response.ok ? (body as never) : Promise.reject(body)
  }
  await checkShop({
    get: (id) => ask(`/orders/${id}`),
    place: (order) => ask('/orders', json(order)),
    change: ({ id, ...order }) => ask(`/orders/${id}`, json(order, 'PUT')),
    remove: (id) => ask(`/orders/${id}`, { method: 'DELETE' }),
    search: ({ ids, paid, price }) =>
      ask(`/orders/search?ids=${ids.join('&ids=')}${price ? `&paid=${paid}&price[max]=${price.max}` : ''}`),
    ticks: async (count) => (await (await fetch(`${url}/ticks?count=${count}`)).text()).trim().split('\n').map(Number),
    upload: (name, body) => ask(`/files/${encodeURIComponent(name)}`, { method: 'PUT', body }),
  })
})

it('the suite passes through a stub', async () => {
  const stub = gateway.stub(Shop)
  const problem = (error: RpcError): Promise<never> => {
    const { code, executed, data, remote } = error
    const own = isRpcError(error, Shop.errors['NO_ORDER']!) && { code: remote?.code, data: remote?.data }
    return Promise.reject({ code, executed, issues: data?.issues, ...own })
  }
  await checkShop({
    get: (id) => stub.get({ id }).catch(problem),
    place: (order) => stub.place(order).catch(problem),
    change: stub.change,
    remove: (id) => stub.remove({ id }),
    search: stub.search,
    async ticks(count) {
      const ticks: number[] = []
      for await (const tick of stub.ticks({ count })) ticks.push(tick)
      return ticks
    },
    upload: (name, bytes) => stub.upload({ name }, new Response(bytes).body!),
  })
})
