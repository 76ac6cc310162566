/** When the gateway applies the schemas of a route itself, and what it leaves to a provider with the contract. */
import { type } from 'arktype'
import * as v from 'valibot'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { z as z3 } from 'zod/v3'
import { createGateway, type GatewayOptions } from '../../../src/http/index.ts'
import {
  type Contract,
  currentCall,
  defineService,
  method,
  type ProvideOptions,
  type ShoalNode,
  type StandardSchemaV1,
  stream,
} from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { json } from '../../support/http/http-shop.ts'

declare const Temporal: { Instant: new (nanoseconds: bigint) => object }

const Id = z.object({ id: z.int() })
const Linked = Id.transform((row) => ({ ...row, url: `/${row.id}` }))
const Renamed = Id.transform(({ id }) => ({ key: id }))
const ROW = { id: 1, secret: 'hash' }

let net: TestNetwork
let web: ShoalNode
let provider: ShoalNode
beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  web = (await net.node()).on('fault', () => {})
  provider = await net.node()
})
afterEach(() => net.close())

/** With `versions: 'any'`, the contract also reaches a provider that has no version. */
const contractOf = (run: Contract['methods'][string]): Contract =>
  defineService('shop', { version: '1.0.0', versions: 'any' }, { run })

async function provide(service: Contract | string, run: (input: never) => unknown, options?: ProvideOptions) {
  const registration = await net.run(provider.provide(service as string, { run }, options))
  await net.settled()
  return registration
}

function clientOf(contract: Contract, options?: GatewayOptions) {
  const gateway = createGateway(web, [contract], options)
  return async (init?: RequestInit): Promise<[status: number, body: string]> => {
    const response = await net.run(gateway.fetch(new Request('http://shop.test/', init)))
    return [response.status, await net.run(response.text())]
  }
}

describe('for a provider without the contract, the gateway', () => {
  it('runs no transform and adds no default, so that the handler can run the schemas', async () => {
    const cents = z.object({ id: z.int().transform((euros) => euros * 100), note: z.string().default('') })
    const received: unknown[] = []
    await provide('shop', (input) => received.push(input) && ROW)
    const send = clientOf(contractOf(method({ http: 'POST /', input: cents, output: cents })))
    expect([await send(json(ROW)), received]).toEqual([[200, '{"id":1}'], [{ id: 1 }]])
  })

  it('needs few runs of a transform to remove many unknown fields', async () => {
    let runs = 0
    const input = Id.transform(({ id }) => ++runs && { key: id })
    await provide('shop', (given) => given)
    const unknown = Object.fromEntries(Array.from({ length: 300 }, (_, at) => [`extra${at}`, at]))
    const send = clientOf(contractOf(method({ http: 'POST /', input })))
    expect(await send(json({ ...unknown, id: 1 }))).toEqual([200, '{"id":1}'])
    expect(runs).toBeLessThan(30)
  })

  it('responds with 500 if a check throws, and makes no call', async () => {
    await provide('shop', () => 'called')
    const input = Id.refine(() => Promise.reject(new Error('the database is down')))
    const [status, body] = await clientOf(contractOf(method({ http: 'POST /', input })))(json(ROW))
    expect([status, JSON.parse(body).executed]).toEqual([500, 'no'])
  })

  it.each([
    ['lines', false, 'application/x-ndjson'],
    ['events', false, 'text/event-stream'],
    ['shared lines', true, 'application/x-ndjson'],
    ['shared events', true, 'text/event-stream'],
  ])('removes unlisted fields from %s', async (_name, shared, accept) => {
    await provide('shop', async function* () {
      yield ROW
    })
    const send = clientOf(contractOf(stream({ http: { route: 'GET /', shared }, output: Id, timeout: Infinity })))
    expect(await send({ headers: { accept } })).toEqual([200, expect.stringContaining('{"id":1}\n')])
  })

  it('applies the schemas to a request that waits for the first instance', async () => {
    const send = clientOf(contractOf(method({ http: 'POST /', input: Id, output: Id })), { retry: true })
    const received: unknown[] = []
    void web.clock
      .sleep(100)
      .then(() => provider.provide('shop', { run: (input: unknown) => received.push(input) && ROW }))
    expect([await send(json(ROW)), received]).toEqual([[200, '{"id":1}'], [{ id: 1 }]])
  })

  it('begins to apply the schemas when that provider replaces one with the contract', async () => {
    const Shop = contractOf(method({ http: 'GET /', output: Id }))
    const [send, first] = [clientOf(Shop), await provide(Shop, () => ROW)]
    expect(await send()).toEqual([200, '{"id":1}'])
    await net.run(first.stop())
    await provide('shop', () => ROW)
    expect(await send()).toEqual([200, '{"id":1}'])
  })

  it.each(['another', 'its own'])('applies the schemas to a provider with a version on %s node', async (where) => {
    if (where === 'its own') provider = web
    const received: unknown[] = []
    await provide('shop', (input) => received.push(input) && ROW, { version: '1.0.0' })
    const send = clientOf(contractOf(method({ http: 'POST /', input: Id, output: Id })))
    expect((await send(json({ id: 'one' })))[0]).toBe(400)
    expect([await send(json(ROW)), received]).toEqual([[200, '{"id":1}'], [{ id: 1 }]])
  })

  it('removes unlisted fields, and converts no value, if the output has no JSON Schema', async () => {
    await provide('shop', () => [ROW])
    const cents = v.pipe(
      v.number(),
      v.transform((euros) => euros * 100),
    )
    const output = v.array(v.object({ id: cents }))
    expect(await clientOf(contractOf(method({ http: 'GET /', output })))()).toEqual([200, '[{"id":1}]'])
  })

  const Stamped = { id: v.number(), at: v.string(), note: v.optional(v.string()) }
  it.each<[string, StandardSchemaV1]>([
    ['valibot', v.array(v.object({ ...Stamped, end: v.nullable(v.date()) }))],
    ['a union', v.array(v.union([v.object({ ...Stamped, end: v.nullable(v.string()) }), v.object({ no: v.null() })]))],
    ['zod 3', z3.array(z3.object({ id: z3.number(), at: z3.string(), note: z3.string().optional(), end: z3.null() }))],
  ])('sends the JSON form of dates and null where %s without a JSON Schema expects text', async (name, output) => {
    const note = name === 'a union' ? 'a' : null
    const rows = [new Date(0), new Temporal.Instant(0n)].map((at) => ({ id: 1, at, note, end: null }))
    await provide('shop', () => rows.map((row) => ({ ...ROW, ...row })))
    expect(await clientOf(contractOf(method({ http: 'GET /', output })))()).toEqual([200, JSON.stringify(rows)])
  })

  it.each<[string, StandardSchemaV1, unknown, unknown]>([
    ['a transform', Linked, ROW, { id: 1 }],
    ['a transform of a field', z.object({ all: z.array(Renamed) }), { all: [ROW] }, { all: [{ id: 1 }] }],
    ['a pipe', type({ id: 'number' }).pipe((row) => ({ ...row })), ROW, { id: 1 }],
    ['a pattern for keys', type({ id: 'number', '[/^x-/]': 'number' }), { ...ROW, 'x-a': 2 }, { id: 1, 'x-a': 2 }],
    ['no JSON Schema, if nothing was found', v.object({ id: v.number() }), null, null],
    ['a transform that has converted a field', Linked, { id: '1', url: '/1' }, { id: '1', url: '/1' }],
    ['a transform that the handler has run', Linked, { ...ROW, url: '/1' }, { id: 1, url: '/1' }],
    ['a renaming transform that the handler has run', Renamed, { key: 1 }, { key: 1 }],
    ['an asynchronous check, and no transform', Id.refine(async () => true), ROW, { id: 1 }],
  ])('sends only the listed fields of an output with %s', async (_name, output, result, sent) => {
    await provide('shop', () => result)
    expect(await clientOf(contractOf(method({ http: 'GET /', output })))()).toEqual([200, JSON.stringify(sent)])
  })

  it.each<[string, StandardSchemaV1, string]>([
    ['adds', Linked, '{"id":1,"url":"/1"}'],
    ['renames', Renamed, '{"key":1}'],
    ['converts and adds', Id.transform(({ id }) => ({ id: String(id), url: '/' })), '{"id":"1","url":"/"}'],
  ])('keeps the fields that a transform %s in another provider with the contract', async (_name, output, sent) => {
    const Shop = contractOf(method({ http: 'GET /', output }))
    await provide('shop', () => ROW, { version: '1.0.0' })
    provider = await net.node()
    await provide(Shop, () => ROW)
    const [send, bodies] = [clientOf(Shop), new Set<string>()]
    for (let count = 0; count < 20; count++) bodies.add((await send())[1])
    expect(bodies).toEqual(new Set(['{"id":1}', sent]))
  })

  it.each([
    ['is asynchronous', v.objectAsync({ id: v.number() }), /is asynchronous; move/],
    ['refuses the result', v.object({ id: v.string() }), /refuses result\.id .*; make the schema accept/],
    [
      'renames a field',
      v.pipe(
        v.object({ id: v.optional(v.number()) }),
        v.transform(({ id }) => ({ key: id })),
      ),
      /renames fields or generates values; do that in the handler/,
    ],
  ])('responds with 500 and names the remedy if an output without a JSON Schema %s', async (_name, output, fault) => {
    const faults: string[] = []
    web.on('fault', ({ message }) => faults.push(message))
    await provide('shop', () => ROW)
    const [status, body] = await clientOf(contractOf(method({ http: 'GET /', output })))()
    expect([status, body]).toEqual([500, expect.not.stringContaining('hash')])
    expect(faults).toEqual([expect.stringMatching(fault)])
  })

  it.each<[string, StandardSchemaV1]>([
    ['transform', Id.transform(async (row) => ({ ...row, url: '/' }))],
    ['check before a transform', Id.refine(async () => true).transform((row) => row)],
  ])('responds with 500 if an asynchronous %s hides which fields are listed', async (_name, output) => {
    const faults: string[] = []
    web.on('fault', ({ message }) => faults.push(message))
    const results = [{ id: 1 }, ROW]
    await provide('shop', () => results.shift())
    const send = clientOf(contractOf(method({ http: 'GET /', output })))
    expect(await send()).toEqual([200, '{"id":1}'])
    expect(await send()).toEqual([500, expect.not.stringContaining('hash')])
    expect(faults).toEqual([expect.stringMatching(/is asynchronous and has a transform; do that work in the handler/)])
  })
})

describe('for a provider with the contract, the gateway', () => {
  it('removes the undeclared fields of an arktype output, which an earlier release sends', async () => {
    await provide(contractOf(method()), () => ROW)
    const output = type({ id: 'number' })
    expect(await clientOf(contractOf(method({ http: 'GET /', output })))()).toEqual([200, '{"id":1}'])
  })

  it('passes on a field that only a newer contract lists', async () => {
    await provide(contractOf(method({ output: Id.extend({ added: z.int() }) })), () => ({ ...ROW, added: 2 }))
    expect(await clientOf(contractOf(method({ http: 'GET /', output: Id })))()).toEqual([200, '{"id":1,"added":2}'])
  })

  it('passes on the whole input of a request that waits for the first instance', async () => {
    const send = clientOf(contractOf(method({ http: 'POST /', input: Id })), { retry: true })
    const newer = contractOf(method({ input: Id.extend({ discount: z.int() }) }))
    const unanswered = await send(json({ id: 1 }))
    void web.clock.sleep(500).then(() => provider.provide(newer, { run: (input: unknown) => input } as never))
    expect([unanswered[0], await send(json({ id: 1, discount: 5 }))]).toEqual([503, [200, '{"id":1,"discount":5}']])
  })

  it('blames no client for a check that reads the call, before the first instance or during a restart', async () => {
    const input = Id.refine(() => currentCall() !== undefined)
    const Shop = contractOf(method({ http: 'POST /', input }))
    const send = clientOf(Shop)
    const status = async (): Promise<number> => {
      await net.advance(2_000)
      return (await send(json(ROW)))[0]
    }
    const before = await status()
    const registration = await provide(Shop, () => {})
    const running = await status()
    await net.run(registration.stop())
    expect([before, running, await status()]).toEqual([503, 204, 503])
  })
})
