/** What the server and the client each learn of a failed request, and how a long `tracestate` is truncated. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway, type GatewayOptions, setResponse } from '../../../src/http/index.ts'
import { type Contract, currentCall, defineService, isShoalError, method, stream } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

async function serve(
  contract: Contract,
  handlers: object | undefined,
  options: GatewayOptions = {},
  local: 'clone' | 'reference' = 'clone',
) {
  const faults: Error[] = []
  const logged: string[] = []
  const ignore = (): void => {}
  const error = (...record: unknown[]): void => void logged.push(JSON.stringify(record))
  const node = await net.node({ name: 'inner', local, logger: { debug: ignore, info: ignore, warn: ignore, error } })
  node.on('fault', (fault) => isShoalError(fault, 'REQUEST_FAILED') && faults.push(fault))
  if (handlers !== undefined) await node.provide(contract, handlers as never)
  const gateway = createGateway(node, [contract], options)
  const ask = (path = '/', init?: RequestInit) => net.run(gateway.fetch(new Request(`http://shop.test${path}`, init)))
  return { ask, faults, logged }
}

const service = (methods: Contract['methods']): Contract => defineService('shop', { version: '1.0.0' }, methods)
const throwing = (thrown: unknown) => (): Promise<never> => Promise.reject(thrown)
const never = (): Promise<never> => new Promise(() => {})

describe('the fault REQUEST_FAILED', () => {
  const Shop = service({ it: method({ http: { route: 'GET /', errors: { DOWN: 503, GONE: 410 } }, timeout: 50 }) })

  it.each<[string, number, string, (() => unknown) | undefined, GatewayOptions?]>([
    ['the handler throws', 500, 'hunter2', throwing(new Error('the password is hunter2'))],
    ['no instance runs', 503, 'shop', undefined],
    ['the deadline passes', 504, 'deadline', never],
    ['the result has no JSON form', 500, 'hunter2', () => ({ toJSON: () => expect.unreachable('hunter2') })],
    ['the option headers throws', 500, 'hunter2', never, { headers: throwing(new Error('hunter2')) }],
  ])('has the cause that the client does not see if %s', async (_what, status, cause, handler, options) => {
    const { ask, faults, logged } = await serve(Shop, handler && { it: handler }, options)
    const response = await ask()
    expect([response.status, Object.keys((await response.json()) as object)]).toEqual([
      status,
      ['title', 'status', 'code', 'executed'],
    ])
    const message = expect.stringMatching(`^'GET /' was answered with ${status}: .*${cause}`)
    expect(faults).toMatchObject([{ message, reason: 'shop.it', cause: { message: expect.stringContaining(cause) } }])
    expect(logged).toEqual([expect.stringMatching(`(?=.*REQUEST_FAILED).*${cause}`)])
  })

  it.each<[string, number, () => unknown, GatewayOptions?]>([
    ['a listed error with 503', 1, throwing({ code: 'DOWN' })],
    ['a listed error with 410', 0, throwing({ code: 'GONE' })],
    ['a Response with 502 from headers', 1, never, { headers: () => new Response(null, { status: 502 }) }],
    ['a Response with 401 from headers', 0, never, { headers: () => new Response(null, { status: 401 }) }],
  ])('is emitted for %s %i times', async (_what, count, handler, options) => {
    const { ask, faults } = await serve(Shop, { it: handler }, options)
    await ask()
    expect(faults).toHaveLength(count)
  })

  it('is emitted for a 5xx status that the handler sets', async () => {
    const contract = service({ it: method({ http: { route: 'GET /', statuses: [507] } }) })
    const { ask, faults } = await serve(contract, { it: () => setResponse({ status: 507 }) })
    expect([(await ask()).status, faults.length]).toEqual([507, 1])
  })

  it('is emitted for a stream that fails after its response has started', async () => {
    const { ask, faults } = await serve(service({ it: stream({ http: 'GET /' }) }), {
      async *it() {
        yield 1
        throw new Error('hunter2')
      },
    })
    const response = await ask('/', { headers: { accept: 'text/event-stream' } })
    expect(await net.run(response.text())).not.toContain('hunter2')
    expect(faults).toMatchObject([{ message: expect.stringContaining('hunter2') }])
  })

  it('is not emitted for a call that is cancelled because the client has disconnected', async () => {
    const client = new AbortController()
    const { ask, faults } = await serve(Shop, { it: () => client.abort() ?? never() })
    await ask('/', { signal: client.signal })
    expect(faults).toEqual([])
  })

  it('is not emitted for a stream that the client stops reading', async () => {
    const { ask, faults } = await serve(service({ it: stream({ http: 'GET /' }) }), {
      async *it() {
        yield 1
        await never()
      },
    })
    const reader = (await ask()).body!.getReader()
    await net.run(reader.read())
    const pending = reader.read()
    await net.advance(10)
    await net.run(Promise.all([reader.cancel(), pending]))
    await net.advance(100)
    expect(faults).toEqual([])
  })

  it('is emitted once in 10 s for each route and error, and then counts the failures in between', async () => {
    const contract = service({ a: method({ http: 'GET /a', timeout: 50 }), b: method({ http: 'GET /b' }) })
    const fail = throwing(new Error('no'))
    const { ask, faults } = await serve(contract, { a: ({ slow }: never) => (slow ? never() : fail()), b: fail })
    for (const path of ['/a', '/a', '/a', '/b', '/a?slow=1']) await ask(path)
    await net.advance(10_000)
    await ask('/a')
    expect(faults.map(({ message }) => message.replace(/: .*?(?=\(and|$)/, ' '))).toEqual([
      "'GET /a' was answered with 500 ",
      "'GET /b' was answered with 500 ",
      "'GET /a' was answered with 504 ",
      "'GET /a' was answered with 500 (and 2 more since the last report)",
    ])
  })

  it('is logged for every route if many routes fail at once', async () => {
    const names = Array.from({ length: 30 }, (_, index) => `m${index}`)
    const contract = service(Object.fromEntries(names.map((name) => [name, method({ http: `GET /${name}` })])))
    const { ask, logged } = await serve(contract, undefined)
    for (const name of names) await ask(`/${name}`)
    expect(logged).toHaveLength(30)
  })
})

describe('the detail of a listed error', () => {
  const errors = { NO_ORDER: 404, outOfStock: 409, 4711: 402 }
  const info = { version: '1.0.0', errors: { NO_ORDER: z.unknown() } }
  const Shop = defineService('shop', info, { it: method({ http: { route: 'GET /', errors } }) })

  it.each<[string, unknown]>([
    ['order 7 does not exist', Shop.errors.NO_ORDER(7, 'order 7 does not exist')],
    ['No order', Shop.errors.NO_ORDER(7)],
    ['Out of stock', { code: 'outOfStock' }],
    ['Payment Required', Object.assign(new Error(), { code: 4711 })],
  ])('is readable with and without a message: %s', async (detail, thrown) => {
    const { ask } = await serve(Shop, { it: throwing(thrown) })
    expect(await (await ask()).json()).toMatchObject({ detail })
  })

  it('is replaced by a 500 if the data of the error has no JSON form', async () => {
    const data = { toJSON: () => expect.unreachable('no JSON') }
    const { ask, faults } = await serve(Shop, { it: throwing(Shop.errors.NO_ORDER(data)) }, {}, 'reference')
    expect((await ask()).status).toBe(500)
    expect(faults).toMatchObject([{ message: expect.stringContaining('no JSON') }])
  })
})

describe('tracestate', () => {
  const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`
  /** Returns entries with these lengths. */
  const entries = (...lengths: number[]): string[] => lengths.map((length, at) => `k${at}=`.padEnd(length, 'v'))

  it.each<[string, string[], number[]]>([
    ['of 512 characters is unchanged', entries(255, 256), [0, 1]],
    ['loses entries from its end', entries(128, 128, 128, 128, 10), [0, 1, 2]],
    ['loses an entry of more than 128 characters first', entries(129, 128, 128, 128, 10), [1, 2, 3, 4]],
    ['loses only as many long entries as necessary', entries(200, 200, 200, 10), [0, 1, 3]],
    ['is limited to 32 entries', entries(...Array(40).fill(6)), [...Array(32).keys()]],
    ['loses white space, empty entries and entries that are not ASCII', ['a=1', '', 'b=é', '\tc=3'], [0, 3]],
    ['is omitted if no entry fits', entries(600), []],
  ])('%s', async (_what, given, kept) => {
    const { ask } = await serve(service({ it: method({ http: 'GET /' }) }), {
      it: () => ({ ...currentCall()?.headers }),
    })
    const response = await ask('/', { headers: { traceparent, tracestate: given.join(',') } })
    const tracestate = kept.map((at) => given[at]?.trim()).join(',') || undefined
    expect(await response.json()).toEqual({ traceparent, tracestate })
  })
})
