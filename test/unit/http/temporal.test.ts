/** Temporal values in the requests, the responses and the OpenAPI document of the gateway. Virtual time. */
import { type } from 'arktype'
import { Temporal } from 'temporal-polyfill'
import { Temporal as Polyfill } from 'temporal-polyfill/implementation'
import * as v from 'valibot'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../src/http/index.ts'
import { checkParsedJson } from '../../../src/http/input/json-body.ts'
import { jsonSchemaOf } from '../../../src/http/json-schema.ts'
import { defineService, method, type ShoalNode, type StandardSchemaV1, stream } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import {
  describeTemporal,
  TEMPORAL_KINDS,
  TEMPORAL_TEXTS,
  type TemporalKind,
} from '../../support/rpc/temporal-values.ts'

const { Instant: INSTANT, PlainDate: DAY } = TEMPORAL_TEXTS
const day = Temporal.PlainDate.from(DAY)
const zodOf = (kind: TemporalKind) => z.instanceof(Temporal[kind])
const json = (body: string): RequestInit => ({ method: 'POST', body, headers: { 'content-type': 'application/json' } })

let net: TestNetwork
let node: ShoalNode
beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  node = await net.node()
})
afterEach(() => net.close())

/** Serves one route, and returns a function that makes a request. */
async function serve(options: object, run: (input: never) => unknown, define: typeof method | typeof stream = method) {
  const Calendar = defineService('calendar', { version: '1.0.0' }, { run: (define as typeof method)(options as never) })
  await net.run(node.provide(Calendar, { run } as never))
  const gateway = createGateway(node, [Calendar], { forms: true })
  const request = (path: string, init?: RequestInit) =>
    net.run(gateway.fetch(new Request(`http://a.test${path}`, init)))
  return Object.assign(request, { gateway })
}

/** Returns a function that sends the field `at` in a query and in JSON, and gives what the handler saw or the status. */
async function serveField(input: StandardSchemaV1) {
  const request = await serve({ http: 'POST /', input }, ({ at }: { at: unknown }) => describeTemporal(at))
  return async (at: string): Promise<unknown> => {
    const inQuery = await request(`/?${new URLSearchParams({ at })}`, { method: 'POST' })
    const inBody = await request('/', json(JSON.stringify({ at })))
    const seen = await Promise.all(
      [inQuery, inBody].map((response) => (response.ok ? response.json() : response.status)),
    )
    expect(seen[1]).toBe(seen[0])
    return seen[0]
  }
}

describe('the input', () => {
  it.each(TEMPORAL_KINDS)('becomes a %s for a schema of arktype', async (kind) => {
    const send = await serveField(type({ at: type.instanceOf<object>(Temporal[kind]) }))
    expect(await send(TEMPORAL_TEXTS[kind])).toBe(describeTemporal(Temporal[kind].from(TEMPORAL_TEXTS[kind])))
  })

  it('becomes the class of a union whose form its text has', async () => {
    const send = await serveField(z.object({ at: z.union(TEMPORAL_KINDS.map(zodOf)) }))
    for (const kind of TEMPORAL_KINDS)
      expect(await send(TEMPORAL_TEXTS[kind])).toBe(describeTemporal(Temporal[kind].from(TEMPORAL_TEXTS[kind])))
  })

  it('is converted in a path, a form and a comma-separated list, and a blank field is left out', async () => {
    const Day = zodOf('PlainDate')
    const input = z.object({ path: Day, form: Day, list: z.array(Day), blank: Day.optional() })
    const request = await serve({ http: 'POST /:path', input }, (given) =>
      Object.values(given).flat().map(describeTemporal),
    )
    const body = new URLSearchParams({ form: DAY, blank: '' })
    const response = await request(`/${DAY}?list=${DAY},${DAY}`, { method: 'POST', body })
    expect(await response.json()).toEqual(Array(4).fill(`PlainDate ${DAY}`))
  })

  it('is converted if it is the only path parameter', async () => {
    const request = await serve({ http: 'GET /:at', input: zodOf('Instant') }, describeTemporal)
    expect(await (await request(`/${INSTANT}`)).json()).toBe(`Instant ${INSTANT}`)
  })

  it.each<[TemporalKind, string]>([
    ['PlainDate', '2030-02-31'],
    ['PlainDate', '2030-01-31T23:00'],
    ['PlainDateTime', '2030-01-31T23:00+05:00'],
    ['PlainTime', '2030-01-31T23:00'],
    ['PlainYearMonth', '2030-01-31'],
    ['Instant', '2030-01-31T23:00'],
    ['Instant', '2030-01-31T23:00:60Z'],
    ['ZonedDateTime', '2030-07-01T12:00+01:00[Europe/Berlin]'],
  ])('gets status 400 if it is invalid, or has more than a %s can hold: %s', async (kind, text) => {
    const send = await serveField(z.object({ at: zodOf(kind) }))
    expect([await send(text), await send(TEMPORAL_TEXTS[kind])]).toEqual([400, expect.stringMatching(`^${kind} `)])
  })

  it.each<[string, z.ZodType]>([
    ['a union with a string', z.union([zodOf('PlainDate'), z.string().transform((text) => text.length)])],
    ['a preprocess function', z.preprocess((text: string) => text.length, z.union([zodOf('PlainDate'), z.number()]))],
  ])('stays text for %s', async (_what, at) => {
    const send = await serveField(z.object({ at }))
    expect(await send(DAY)).toBe(describeTemporal(DAY.length))
  })

  it('keeps its class beside an inexact number that the schema drops', async () => {
    const request = await serve({ http: 'POST /', input: z.object({ at: zodOf('PlainDate') }) }, (given) => given)
    const response = await request('/', json(`{"at":"${DAY}","id":9007199254740993}`))
    expect(await response.json()).toEqual({ at: DAY })
    expect(Object(checkParsedJson({ at: day, id: 2 ** 60 }).body).at).toBe(day)
  })

  it('selects a shared feed by its value', async () => {
    const options = { http: { route: 'GET /:at', shared: true }, input: zodOf('PlainDate'), timeout: Infinity }
    let calls = 0
    async function* watch(at: unknown) {
      yield { at, call: ++calls }
      await new Promise(() => {})
    }
    const request = await serve(options, watch, stream)
    const lines = []
    for (const at of [DAY, '2030-02-01', DAY]) {
      const { body } = await request(`/${at}`)
      const { value } = await net.run((body as ReadableStream<Uint8Array>).getReader().read())
      lines.push(JSON.parse(new TextDecoder().decode(value)))
    }
    expect(lines).toEqual([
      { at: DAY, call: 1 },
      { at: '2030-02-01', call: 2 },
      { at: DAY, call: 1 },
    ])
  })
})

describe('a response', () => {
  it.each<[string, StandardSchemaV1]>([
    ['zod', z.object({ at: zodOf('PlainDate'), byDay: z.map(zodOf('PlainDate'), z.number()) })],
    ['arktype', type({ at: type.instanceOf(Temporal.PlainDate), byDay: 'Map' })],
  ])('has the text of each value that an output schema of %s lists', async (_library, output) => {
    const request = await serve({ http: 'GET /', output }, () => ({ at: day, byDay: new Map([[day, 1]]), secret: day }))
    expect(await (await request('/')).json()).toEqual({ at: DAY, byDay: { [DAY]: 1 } })
  })

  it.each([
    [undefined, `"${DAY}"`],
    ['application/json', `"${DAY}"`],
    ['text/plain', DAY],
  ])('of the media type %s is %s', async (type, body) => {
    const request = await serve({ http: { route: 'GET /', type } }, () => day)
    expect(await (await request('/')).text()).toBe(body)
  })
})

describe('the JSON Schema', () => {
  it('of the OpenAPI document has a format or a pattern, and no marker', async () => {
    const input = z.object({ at: zodOf('Instant'), day: zodOf('PlainDate'), time: zodOf('PlainTime') })
    const { gateway } = await serve({ http: 'POST /', input, output: input }, () => {})
    const { requestBody, responses } = Object(gateway.openapi({ title: 'a', version: '1' })).paths['/'].post
    for (const { content } of [requestBody, responses[200]])
      expect(content['application/json'].schema.properties).toEqual({
        at: { type: 'string', format: 'date-time' },
        day: { type: 'string', format: 'date' },
        time: { type: 'string', pattern: expect.toSatisfy((text) => new RegExp(text, 'u').test('10:30')) },
      })
  })

  it('of valibot describes the class as that of zod does', () => {
    // Stands in for `@valibot/to-json-schema`, which passes each schema to this function.
    type Options = { libraryOptions: { overrideSchema(context: object): unknown } }
    const input = ({ libraryOptions }: Options) =>
      libraryOptions.overrideSchema({ valibotSchema: v.instance(Temporal.Instant), jsonSchema: {} })
    const schema = { '~standard': { vendor: 'valibot', jsonSchema: { input } } }
    const { $schema, ...ofZod } = jsonSchemaOf(zodOf('Instant'), 'input') ?? {}
    expect(jsonSchemaOf(schema as never, 'input')).toEqual({ ...ofZod, format: 'date-time' })
  })

  it.each<[string, new (...args: never[]) => object]>([
    ['a polyfill', Polyfill.Instant],
    ['a subclass', class extends Temporal.Instant {}],
    ['another class of the same name', class Instant {}],
  ])('does not promise a conversion for %s', (_what, given) => {
    expect(jsonSchemaOf(z.instanceof(given), 'input')).not.toHaveProperty('type')
  })
})
