/** Tests the values and habits that applications bring from web frameworks and from Node.js. */
import fastify from 'fastify'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createGateway } from '../../../src/http/index.ts'
import { currentCall, defineService, method, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const Shop = defineService(
  'shop',
  { version: '1.0.0' },
  { echo: method<[value?: unknown], unknown>(), tenant: method<[], unknown>({ http: 'GET /tenant' }) },
)
const handlers = { echo: (value?: unknown): unknown => value, tenant: (): unknown => currentCall()?.headers['tenant'] }

let net: TestNetwork
let web: ShoalNode
let shop: ShoalNode
let faults: string[]
beforeEach(() => {
  net = createTestNetwork()
  faults = []
})
afterEach(() => net.close())

async function start(options: Parameters<TestNetwork['node']>[0] = {}): Promise<void> {
  web = await net.node({ ...options, name: 'web' })
  shop = await net.node({ ...options, name: 'shop' })
  for (const node of [web, shop]) node.on('fault', ({ message }) => faults.push(message))
  await net.run(shop.provide(Shop, handlers))
  await net.settled()
}

it("sends Fastify's query and params as plain objects, but refuses an object with inherited data", async () => {
  let given: unknown
  const app = fastify().get('/:id', async ({ query, params }) => (given = { query, params }))
  await app.inject('/7?tag=a&tag=b')
  await app.close()
  await start()
  const { echo } = web.stub(Shop)
  expect(await net.run(echo(given))).toStrictEqual({ query: { tag: ['a', 'b'] }, params: { id: '7' } })
  await expect(net.run(echo(Object.create({ __proto__: null, limit: 5 })))).rejects.toThrow('cannot be sent')
})

describe.each([
  ['Headers', new Headers({ Tenant: 'acme' })],
  ['Map', new Map([['tenant', 'acme']])],
])('headers in a %s object', (_name, headers) => {
  beforeEach(() => start())

  it('reach local and remote handlers', async () => {
    for (const node of [web, shop]) {
      expect(await net.run(node.stub(Shop, { headers }).tenant())).toBe('acme')
      expect(await net.run(node.stub(Shop).$with({ headers }).tenant())).toBe('acme')
      expect(await net.run(node.callCbAll(Shop, 'tenant', [], { headers }))).toMatchObject([{ value: 'acme' }])
    }
  })

  it('reach subscribers with and without retries', async () => {
    const seen: unknown[] = []
    for (const options of [{}, { group: 'mail', retries: 1 }])
      await net.run(shop.subscribe('sold', () => void seen.push(handlers.tenant()), options))
    await net.settled()
    await net.run(web.publish('sold', 1, { headers }))
    await net.advance(1_000)
    expect(seen).toEqual(['acme', 'acme'])
  })

  it('can be returned to the HTTP gateway', async () => {
    const gateway = createGateway(web, [Shop], { headers: () => headers })
    const response = await net.run(gateway.fetch(new Request('http://localhost/tenant')))
    expect(await response.json()).toBe('acme')
  })
})

describe.each(['use', 'useOutgoing'])('middleware in %s', (option) => {
  const pass = (_call: unknown, next: () => Promise<unknown>): unknown => next()
  const timing = async (_call: unknown, next: () => Promise<unknown>): Promise<void> => {
    await next()
  }

  it('fails the calls whose result it drops, and is named in one fault', async () => {
    await start({ [option]: [pass, timing, pass] })
    await net.run(web.stub(Shop).echo())
    await net.run(web.stub(Shop, { oneWay: true }).echo(1))
    await net.advance(100)
    expect(faults).toEqual([])
    for (const value of [false, 1])
      await expect(net.run(web.stub(Shop).echo(value))).rejects.toThrow('dropped the result')
    await net.advance(100)
    expect(faults).toEqual([
      expect.stringContaining(`'timing' (number 2 in '${option}') dropped the result of shop.echo`),
    ])
  })
})

it.each([
  ['refused ::1; refused 127.0.0.1', new AggregateError([new Error('refused ::1'), new Error('refused 127.0.0.1')])],
  ['ETIMEDOUT', Object.assign(new Error(), { code: 'ETIMEDOUT' })],
  ['RangeError', new RangeError()],
])("gives the reason '%s' when a handler or hook throws an error without a message", async (reason, error) => {
  await start()
  const fail = (): Promise<never> => Promise.reject(error)
  await net.run(shop.provide('db', { fail }))
  await net.settled()
  await expect(net.run(web.remote('db', 'fail', []))).rejects.toThrow(`failed: ${reason}`)
  await expect(net.run(shop.provide('cache', { fail }, { start: fail }))).rejects.toThrow(reason)
})
