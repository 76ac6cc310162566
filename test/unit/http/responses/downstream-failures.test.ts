/** The response of the gateway when a handler fails because one of its own calls has failed. */

import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../../src/http/index.ts'
import { type Contract, defineService, isShoalError, method, RpcError, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

type Definition = Contract['methods'][string]
type Failure = 'absent' | 'overloaded' | 'slow' | 'crashed' | 'throwing' | 'denied'

interface Layout {
  /** Whether the route's handler runs on the gateway's node. */
  readonly isLocal?: boolean
  /** Whether the route's handler reaches the failing service through a third service. */
  readonly isChain?: boolean
}

const VERSION = { version: '1.0.0' }
const EVENT_SOURCE = { accept: 'text/event-stream', 'cache-control': 'no-cache', pragma: 'no-cache' }
const GET = method({ http: 'GET /' })
const POST = method({ http: 'POST /', input: z.void() })

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

const never = (): Promise<never> => new Promise(() => {})

/** Starts the service `stock`, so that the next call to it fails in the given way. */
async function startStock(failure: Exclude<Failure, 'absent'>): Promise<void> {
  const node = await net.node({
    name: 'secret-stock',
    ...(failure === 'denied' && { authorize: () => 'a secret rule' }),
  })
  const reserve = (): Promise<never> => {
    if (failure === 'crashed') net.crash(node)
    return failure === 'throwing' ? Promise.reject(new Error('a bug')) : never()
  }
  const Stock = defineService('stock', VERSION, { reserve: method() })
  await net.run(node.provide(Stock, { reserve }, { maxInFlight: 1 }))
  if (failure === 'overloaded') node.callCb('stock', 'reserve', []).catch(() => {})
}

/** Serves one route. Its handler makes a call that fails in the given way, or throws the given error. */
async function serve(definition: Definition, failure: Failure | Error, { isLocal, isChain }: Layout = {}) {
  const node = await net.node({ name: 'secret-gateway' })
  const provider = isLocal ? node : await net.node({ name: 'secret-shop' })
  const caller = isChain ? await net.node({ name: 'secret-orders' }) : provider
  const reserve = (): Promise<unknown> =>
    failure instanceof Error
      ? Promise.reject(failure)
      : caller.callCb('stock', 'reserve', [], { timeout: failure === 'crashed' ? 20_000 : 200 })
  if (typeof failure === 'string' && failure !== 'absent') {
    await startStock(failure)
    await net.run(caller.waitForServices(['stock']))
  }
  if (isChain) {
    await net.run(caller.provide(defineService('orders', VERSION, { reserve: method<[], unknown>() }), { reserve }))
    await net.run(provider.waitForServices(['orders']))
  }
  const handler = isChain ? () => provider.callCb('orders', 'reserve', []) : reserve
  async function* items(): AsyncGenerator<unknown> {
    yield await handler()
  }
  const Shop = defineService('shop', VERSION, { it: definition })
  await net.run(provider.provide(Shop, { it: definition.kind === 'stream' ? items : handler } as never))
  await net.run(node.waitForServices(['shop']))

  const faults: Error[] = []
  node.on('fault', (fault) => isShoalError(fault, 'REQUEST_FAILED') && faults.push(fault))
  const gateway = createGateway(node, [Shop])
  const route = typeof definition.http === 'string' ? definition.http : definition.http?.route
  const request = async (headers: Record<string, string> = {}) => {
    const init = { method: route?.split(' ')[0] ?? '', headers }
    const response = await net.run(gateway.fetch(new Request('http://shop.test/', init)))
    const text = await net.run(response.text())
    expect(text).not.toContain('secret')
    return { status: response.status, retryAfter: response.headers.get('retry-after'), text }
  }
  return { request, faults, gateway }
}

describe.each<[string, Layout]>([
  ['a local handler', { isLocal: true }],
  ['a remote handler', {}],
  ['a chain of three services', { isChain: true }],
])('%s', (_name, layout) => {
  it.each<[Failure, string, number, string | undefined, Definition]>([
    ['absent', 'POST', 502, 'NO_INSTANCES', POST],
    ['absent', 'GET', 503, 'NO_INSTANCES', GET],
    ['overloaded', 'POST', 502, 'OVERLOADED', POST],
    ['overloaded', 'GET', 503, 'OVERLOADED', GET],
    ['crashed', 'POST', 502, 'CONNECTION_LOST', POST],
    ['slow', 'POST', 504, 'DEADLINE_EXCEEDED', POST],
    ['slow', 'GET', 504, 'DEADLINE_EXCEEDED', GET],
    ['throwing', 'GET', 500, undefined, GET],
  ])('whose dependency is %s answers %s with %i', async (failure, verb, status, code, definition) => {
    const { request, faults } = await serve(definition, failure, layout)
    const response = await request()
    expect(JSON.parse(response.text)).toEqual({ title: expect.any(String), status, code: 'REMOTE', executed: 'yes' })
    expect(response).toMatchObject({ status, retryAfter: status === 503 ? '1' : null })
    const message = expect.stringMatching(`^'${verb} /' was answered with ${status}: shop.it on 'secret-.*stock`)
    expect(faults).toMatchObject([{ message, reason: 'shop.it' }])
    expect((faults[0]?.cause as RpcError | undefined)?.remote?.code).toBe(code)
  })
})

it.each<[string, boolean | undefined, number]>([
  ['POST /', true, 503],
  ['GET /', false, 502],
  ['PUT /', undefined, 502],
])('answers %s with the option idempotent %s with %i', async (http, idempotent, status) => {
  const { request } = await serve(method({ http, input: z.void(), idempotent }), 'absent')
  expect(await request()).toMatchObject({ status, retryAfter: status === 503 ? '1' : null })
})

it.each<[string, Error]>([
  ['an application error with the code OVERLOADED', Object.assign(new Error('busy'), { code: 'OVERLOADED' })],
  ['an application error with the code DEADLINE_EXCEEDED', Object.assign(new Error(), { code: 'DEADLINE_EXCEEDED' })],
  ['a call with invalid arguments', new RpcError('INVALID_ARGUMENT', 'no', { executed: 'no', service: 'stock' })],
  ['a call that was not authorized', new RpcError('UNAUTHORIZED', '401', { executed: 'no', service: 'stock' })],
])('answers %s with 500', async (_what, error) => {
  const { request } = await serve(GET, error)
  expect(await request()).toMatchObject({ status: 500, retryAfter: null })
})

it.each<[string, number, boolean]>([
  ['absent', 502, false],
  ['too slow', 504, true],
])('answers a stub that inherits the deadline, and whose service is %s, with %i', async (_what, status, isProvided) => {
  const node = await net.node({ name: 'gateway' })
  const Stock = defineService('stock', VERSION, { reserve: method() })
  const Shop = defineService('shop', VERSION, { it: method({ http: 'POST /', input: z.void(), timeout: 500 }) })
  if (isProvided) await net.run(node.provide(Stock, { reserve: never }))
  await net.run(node.provide(Shop, { it: () => node.stub(Stock).reserve() }))
  node.on('fault', () => {})
  const response = await net.run(
    createGateway(node, [Shop]).fetch(new Request('http://shop.test/', { method: 'POST' })),
  )
  expect(await response.json()).toMatchObject({ status, executed: expect.stringMatching(/maybe|yes/) })
})

describe("a route's own mapping", () => {
  const Mapped = method({
    http: { route: 'POST /', errors: { OVERLOADED: 429, DEADLINE_EXCEEDED: 500 } },
    input: z.void(),
  })

  it.each<[Failure | Error, number, string, string]>([
    ['overloaded', 429, 'OVERLOADED', 'Overloaded'],
    ['slow', 500, 'DEADLINE_EXCEEDED', 'Deadline exceeded'],
    [Object.assign(new Error('Too many orders'), { code: 'OVERLOADED' }), 429, 'OVERLOADED', 'Too many orders'],
  ])('decides the status, and sends no node names (%s)', async (failure, status, code, detail) => {
    const { request } = await serve(Mapped, failure)
    expect(JSON.parse((await request()).text)).toMatchObject({ status, code, detail, executed: 'yes' })
  })

  describe.each<Layout>([{ isLocal: true }, {}, { isChain: true }])('of UNAUTHORIZED with the layout %o', (layout) => {
    const Guarded = method({ http: { route: 'POST /', errors: { UNAUTHORIZED: 401 } }, input: z.void() })

    it.each<[Failure | Error, string]>([
      ['denied', 'Unauthorized'],
      [Object.assign(new Error('Sign in again'), { code: 'UNAUTHORIZED' }), 'Sign in again'],
      [new RpcError('UNAUTHORIZED', 'The session expired', { executed: 'no' }), 'The session expired'],
      [new RpcError('UNAUTHORIZED', 'Upgrade', { executed: 'no', service: 'stock', method: 'reserve' }), 'Upgrade'],
    ])("sends only the application's messages (%s)", async (failure, detail) => {
      const { request } = await serve(Guarded, failure, layout)
      expect(JSON.parse((await request()).text)).toMatchObject({ status: 401, code: 'UNAUTHORIZED', detail })
    })
  })
})

describe('a stream that fails before its first item', () => {
  it.each<[string, Failure, number, boolean]>([
    ['GET /', 'overloaded', 503, true],
    ['POST /', 'absent', 502, false],
    ['GET /', 'slow', 504, false],
  ])('answers %s with a dependency that is %s with %i', async (http, failure, status, isLocal) => {
    const { request } = await serve(stream({ http, input: z.void() }), failure, { isLocal })
    const retryAfter = status === 503 ? '1' : null
    expect(await request()).toMatchObject({ status, retryAfter, text: expect.stringContaining('"executed":"yes"') })
  })

  it('lets an EventSource reconnect', async () => {
    const { request } = await serve(stream({ http: 'GET /' }), 'absent')
    const text = expect.stringMatching(/^event: error\ndata: .*"status":503/)
    expect(await request(EVENT_SOURCE)).toMatchObject({ status: 200, text })
  })

  it('closes an EventSource if the stream must not run twice', async () => {
    const { request } = await serve(stream({ http: 'GET /', idempotent: false }), 'absent')
    expect(await request(EVENT_SOURCE)).toMatchObject({ status: 502 })
  })
})

it.each<[string, string, Definition]>([
  ['get', '503', GET],
  ['post', '502', POST],
])('documents the failure of a dependency of %s under %s and 504', async (verb, status, definition) => {
  const { gateway } = await serve(definition, 'absent')
  type Paths = Record<string, Record<string, { responses: Record<string, { description: string }> }>>
  const paths = gateway.openapi({ title: 'Shop', version: '1.0.0' })['paths'] as Paths
  const responses = Object.entries(paths['/']?.[verb]?.responses ?? {})
  const documented = responses.filter(([, { description }]) => description.includes('that the handler called'))
  expect(documented.map(([key]) => key)).toEqual([status, '504'])
})
