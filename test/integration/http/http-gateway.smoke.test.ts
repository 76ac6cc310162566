/** How the HTTP gateway (`createGateway`) maps requests to calls, and results and errors to responses. */
import { afterEach, describe, expect, expectTypeOf, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { createGateway, type GatewayOptions } from '../../../src/http/index.ts'
import {
  type Contract,
  defineService,
  method,
  type NodeOptions,
  type StandardSchemaV1,
  stream,
} from '../../../src/index.ts'
import { exchange, json, Shop, shop, WebServers } from '../../support/http/http-shop.ts'
import { onFault, TestNodes } from '../../support/nodes/test-nodes.ts'
import { gate, until } from '../../support/until.ts'

const nodes = new TestNodes()
const servers = new WebServers()
afterEach(async () => {
  vi.useRealTimers().restoreAllMocks()
  await servers.close()
  await nodes.close()
})

const service = (methods: Contract['methods']): Contract => defineService('own', { version: '1.0.0' }, methods)

async function start(options: GatewayOptions = {}, nodeOptions: NodeOptions = {}) {
  const node = await nodes.start('inner-node', nodeOptions)
  const { counts, handlers } = shop()
  await node.provide(Shop, handlers)
  const edge = createGateway(node, [Shop], options)
  return {
    node,
    edge,
    counts,
    ask: (path: string, init?: RequestInit) => edge.fetch(new Request(`http://shop.test${path}`, init)),
  }
}

/** Creates a gateway for a single method, and returns a function that sends requests to it. */
async function gatewayFor(described: Contract['methods'][string], handler: (input: never) => unknown) {
  const node = await nodes.start('inner-node')
  const contract = service({ it: described })
  await node.provide(contract, { it: handler as never })
  const edge = createGateway(node, [contract])
  return (path: string, init?: RequestInit) => edge.fetch(new Request(`http://shop.test${path}`, init))
}

const read = async (response: Promise<Response>): Promise<unknown> => (await response).json()

describe('routes', () => {
  it('only GET routes are idempotent by default, and a method can override that', () => {
    const gets = [method({ http: 'get /a' }), stream({ http: { route: 'GET /a' } })]
    const others = [method({ http: 'GET /a', idempotent: false }), method({ http: 'POST /a' }), method()]
    expect([...gets, ...others].map(({ idempotent }) => idempotent)).toEqual([true, true, false, false, false])
  })

  it('only methods with the http option are reachable, and only under the prefix', async () => {
    const { ask } = await start({ prefix: '/api/' })
    for (const path of [
      '/api/purge',
      '/api/shop/purge',
      '/api/openapi.json',
      '/orders/1',
      '/apiorders/1',
      '/api/%6frders/1',
      '/api',
    ])
      expect([path, await read(ask(path))]).toEqual([
        path,
        { title: 'Not Found', status: 404, code: 'NOT_FOUND', executed: 'no' },
      ])
    expect((await ask('/api/orders/1')).status).toBe(200)
    const wrong = await ask('/api/orders')
    expect([wrong.status, wrong.headers.get('allow')]).toEqual([405, 'OPTIONS, POST'])
  })

  it('the OpenAPI document includes the prefix even if it is not served, and omits methods without http', async () => {
    const Secret = z.object({ pin: z.string() }).meta({ id: 'Secret' })
    const methods = { open: method({ http: 'GET /open' }), purge: method({ input: Secret, output: Secret }) }
    const own = defineService('own', { version: '1.0.0', errors: { INNER: Secret } }, methods)
    const document = createGateway(await nodes.start('a'), [own], { prefix: '/api/' }).openapi({
      title: 'a',
      version: '1',
    })
    expect(document).toMatchObject({ servers: [{ url: '/api' }], paths: { '/open': {} } })
    expect(JSON.stringify(document)).not.toMatch(/purge|Secret|pin|INNER/)
  })

  const ById = z.object({ id: z.string() })
  it.each<[RegExp, Contract['methods']]>([
    [
      /'GET \/a\/:x' of own.a conflicts with 'get \/a\/:y' of own.b/,
      { a: method({ http: 'GET /a/:x', input: z.string() }), b: method({ http: 'get /a/:y', input: z.string() }) },
    ],
    [
      /same names/,
      { a: method({ http: 'GET /a/:x', input: z.string() }), b: method({ http: 'PUT /a/:y', input: z.string() }) },
    ],
    [/own.a: 'GET \/a\/' ends with a slash.*remove the slash/, { a: method({ http: 'GET /a/' }) }],
    [/own.a: .*add the option input/, { a: method({ http: 'GET /a/:id' }) }],
    [/own.b: .*add the option input, such as z.void/, { b: method({ http: 'POST /a' }) }],
    [/own.c: .*add the option input/, { c: stream({ http: 'DELETE /a' }) }],
    [/own.d: .*add the option input/, { d: method({ http: 'PUT /a', upload: true }) }],
    [/conflicts with the option openapi/, { a: method({ http: 'GET /openapi.json' }) }],
    [/own.a: '\/a' must be GET, /, { a: method({ http: '/a' }) }],
    [/a path such as/, { a: method({ http: 'GET /a/{id}' }) }],
    [/no field 'di'; the fields are id/, { a: method({ http: 'GET /a/:di', input: ById }) }],
    [/the same parameter name twice/, { a: method({ http: 'GET /:id/:id' }) }],
    [/input instead of args/, { a: method({ http: 'POST /a', args: z.tuple([ById]) }) }],
    [/GET has no body/, { a: method({ http: 'GET /a', upload: true }) }],
    [/must be an object/, { a: method({ http: 'GET /a', input: z.string() }) }],
    [
      /errors must be an object with a status from 400/,
      { a: method({ http: { route: 'GET /a', errors: { X: 200 } } }) },
    ],
  ])('createGateway rejects invalid routes: %s', async (message, methods) => {
    const node = await nodes.start('a')
    expect(() => createGateway(node, [service(methods)], { openapi: { title: 'a', version: '1' } })).toThrow(message)
  })
})

describe('input and results', () => {
  const Values = z
    .object({
      count: z.number(),
      text: z.string(),
      on: z.boolean(),
      at: z.date(),
      iso: z.iso.datetime(),
      big: z.bigint(),
      days: z.array(z.date()),
      limit: z.union([z.int(), z.literal('all')]),
      level: z.literal([1, 2]),
      parent: z.int().nullable(),
      set: z.set(z.string()),
      map: z.map(z.string(), z.number()),
      bytes: z.instanceof(Uint8Array),
    })
    .partial()
  const iso = '2026-02-01T10:00:00.000Z'

  it('query strings are converted to the types of the schema', async () => {
    const given: unknown[] = []
    const ask = await gatewayFor(method({ http: 'GET /', input: Values }), (input) => given.push(input))
    await ask(
      `/?count=-1.5&text=1+%2B+1&on=False&at=${iso}&iso=${iso}&big=9007199254740993&days[]=2026-02-01&limit=5&level=2&parent=null`,
    )
    expect(given.pop()).toEqual({
      count: -1.5,
      text: '1 + 1',
      on: false,
      at: new Date(iso),
      iso,
      big: 9007199254740993n,
      days: [new Date('2026-02-01')],
      limit: 5,
      level: 2,
      parent: null,
    })
    await ask('/?limit=all')
    expect(given.pop()).toEqual({ limit: 'all' })
    for (const query of ['count=0x10', 'count=1&count=2', 'on=yes', 'at=1', 'at=2026-02-31', 'at=2026-02-01T10:00'])
      expect([query, await read(ask(`/?${query}`))]).toMatchObject([
        query,
        { status: 400, issues: [{ path: [query.split('=')[0]] }] },
      ])
  })

  it('non-JSON types are converted in both directions, but a string in a body is not coerced to a number', async () => {
    const ask = await gatewayFor(method({ http: 'POST /', input: Values, output: Values }), (input: object) => ({
      ...input,
      text: undefined,
    }))
    const values = { at: iso, big: '9007199254740993', days: [iso], set: ['a'], map: { a: 1 }, bytes: 'AQID' }
    expect(await read(ask('/', json(values)))).toEqual(values)
    expect(await read(ask('/', json({ count: '1' })))).toMatchObject({ status: 400 })
  })

  it('a recursive schema is followed at every depth', async () => {
    const Tree: z.ZodType = z.object({ size: z.bigint(), below: z.array(z.lazy(() => Tree)) })
    const ask = await gatewayFor(method({ http: 'POST /', input: Tree }), (input) => input)
    const tree = { size: '1', below: [{ size: '2', below: [{ size: '3', below: [] }] }] }
    expect(await read(ask('/', json(tree)))).toEqual(tree)
  })

  it('a scalar input is taken from the path parameter', async () => {
    const ask = await gatewayFor(method({ http: 'GET /:id', input: z.int() }), (id: number) => id + 1)
    expect(await read(ask('/41?other=1'))).toBe(42)
  })

  it('an array input is taken from the body', async () => {
    const ask = await gatewayFor(method({ http: 'POST /', input: z.array(z.int()) }), (list: number[]) => list.length)
    expect(await read(ask('/?other=1', json([1, 2])))).toBe(2)
  })

  it.each([
    [undefined, Buffer.from('abc'), 'application/octet-stream'],
    ['text/csv', 'abc', 'text/csv; charset=utf-8'],
  ])('bytes, and strings with a content type, are sent as the raw body: %s', async (type, result, sent) => {
    const response = await (await gatewayFor(method({ http: { route: 'GET /', type } }), () => result))('/')
    expect([response.headers.get('content-type'), await response.text()]).toEqual([sent, 'abc'])
  })

  it('a typed stub can upload too', async () => {
    const Files = defineService(
      'files',
      { version: '1.0.0' },
      { put: stream({ upload: true, input: z.string(), output: z.int() }) },
    )
    const node = await nodes.start('a')
    await node.provide(Files, {
      async *put(name, bytes) {
        for await (const chunk of bytes) yield name.length + chunk.length
      },
    })
    const { put } = node.stub(Files)
    expectTypeOf(put).parameters.toEqualTypeOf<[string, AsyncIterable<Uint8Array>]>()
    expect((await put('ab', new Response('abc').body!).next()).value).toBe(5)
    await expect(node.streamCb('files', 'put', ['ab']).next()).rejects.toThrow('its input and a stream of bytes, got 1')
  })
})

describe('streams', () => {
  it.each([
    ['*/*', 'application/x-ndjson', '1\n2\n'],
    ['text/event-stream', 'text/event-stream; charset=utf-8', 'data: 1\n\ndata: 2\n\nevent: end\ndata:\n\n'],
    ['text/event-stream;q=0.5, application/jsonl', 'application/jsonl', '1\n2\n'],
  ])('Accept: %s is answered with %s', async (accept, type, text) => {
    const response = await (await start()).ask('/ticks?count=2', { headers: { accept } })
    expect([response.headers.get('content-type'), await response.text()]).toEqual([type, text])
  })

  it('a stream that fails before its first item gets the status of the error', async () => {
    const { ask } = await start()
    expect([(await ask('/ticks?count=0&after=fail')).status, (await ask('/ticks')).status]).toEqual([500, 400])
  })

  it('a byte stream is sent as a raw body without a schema, and the body is aborted if the stream fails', async () => {
    const ask = await gatewayFor(stream({ http: 'GET /' }), async function* () {
      yield Buffer.from('abc')
      throw new Error('gone')
    })
    const reader = (await ask('/')).body!.getReader()
    expect(String(Buffer.from((await reader.read()).value))).toBe('abc')
    await expect(reader.read()).rejects.toThrow('REMOTE')
  })

  it('an idle event stream sends keep-alive comments', async () => {
    const { ask } = await start()
    const reader = (
      await ask('/ticks?count=1&after=wait', { headers: { accept: 'text/event-stream' } })
    ).body!.getReader()
    await reader.read()
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    const next = reader.read()
    await vi.advanceTimersByTimeAsync(15_000)
    expect(String((await next).value)).toBe(':\n\n')
    await reader.cancel()
  })

  it('an idle event stream does not accumulate memory with each keep-alive comment', async () => {
    const ask = await gatewayFor(stream({ http: 'GET /', timeout: Number.POSITIVE_INFINITY }), async function* () {
      yield 1
      await new Promise(() => {})
    })
    const reader = (await ask('/', { headers: { accept: 'text/event-stream' } })).body!.getReader()
    // Each `then` on a pending promise holds its callbacks.
    const { then } = Promise.prototype
    const counts = new Map<unknown, number>()
    onTestFinished(() => void Reflect.set(Promise.prototype, 'then', then))
    Reflect.set(Promise.prototype, 'then', function (this: unknown, ...callbacks: []) {
      counts.set(this, (counts.get(this) ?? 0) + 1)
      return then.apply(this, callbacks)
    })
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    await reader.read()
    for (let comments = 0; comments < 20; comments++) {
      const next = reader.read()
      await vi.advanceTimersByTimeAsync(15_000)
      expect(String((await next).value)).toBe(':\n\n')
    }
    expect(Math.max(...counts.values())).toBeLessThan(5)
  })
})

describe('failures', () => {
  it("a handler's error is sent without details unless the route lists its code", async () => {
    const { ask } = await start({}, { rpc: { exposeStacks: true } })
    const hidden = await ask('/orders/500')
    expect(hidden.headers.get('content-type')).toBe('application/problem+json')
    expect(await hidden.json()).toEqual({
      title: 'Internal Server Error',
      status: 500,
      code: 'REMOTE',
      executed: 'yes',
    })
    const named = {
      title: 'Not Found',
      status: 404,
      code: 'NO_ORDER',
      executed: 'yes',
      detail: 'no such order',
      data: { id: 404 },
    }
    expect(await read(ask('/orders/404'))).toEqual(named)
  })

  it('responds 503 without an instance, 502 for a lost connection and 504 after the deadline, and names no node', async () => {
    const [gateway, provider] = await nodes.startAll('gateway', 'provider')
    const Slow = service({
      late: method({ http: 'POST /late', input: z.void(), timeout: 30 }),
      lost: method({ http: 'POST /lost', input: z.void() }),
    })
    const ask = (path: string) =>
      createGateway(gateway, [Slow]).fetch(new Request(`http://shop.test${path}`, { method: 'POST' }))
    const none = await ask('/late')
    expect(none.headers.get('retry-after')).toBe('1')
    expect(await none.json()).toEqual({
      title: 'Service Unavailable',
      status: 503,
      code: 'NO_INSTANCES',
      executed: 'no',
    })
    const [running, never] = [gate(), gate()]
    await provider.provide(Slow, { late: () => never.opened, lost: async () => running.open() ?? never.opened })
    await gateway.waitForServices([Slow])
    const late = { title: 'Gateway Timeout', status: 504, code: 'DEADLINE_EXCEEDED', executed: expect.any(String) }
    expect(await read(ask('/late'))).toEqual(late)
    const lost = ask('/lost')
    await running.opened
    await provider.close()
    expect(await read(lost)).toEqual({ title: 'Bad Gateway', status: 502, code: 'CONNECTION_LOST', executed: 'maybe' })
  })

  it('with the retry option a request waits for the first instance, and for one that restarts', async () => {
    const node = await nodes.start('a')
    const gateway = createGateway(node, [Shop], { retry: true })
    const waitForServices = vi.spyOn(node, 'waitForServices')
    const early = gateway.fetch(new Request('http://shop.test/orders/1'))
    await until('the first request waits', () => waitForServices.mock.calls.length > 0)
    const registration = await node.provide(Shop, shop().handlers)
    expect((await early).status).toBe(200)
    await registration.stop()
    const later = gateway.fetch(new Request('http://shop.test/orders/1'))
    await until('the second request waits', () => node.inspect().rpc.retryPauses > 0)
    await node.provide(Shop, shop().handlers)
    expect((await later).status).toBe(200)
  })

  it('a refusal by authorize is a 403, or a 401 if its reason starts with 401', async () => {
    const { ask } = await start(
      {},
      { authorize: ({ method }) => (method === 'seen' ? '401 no token' : 'inner reason') },
    )
    expect(await read(ask('/orders/1'))).toEqual({
      title: 'Forbidden',
      status: 403,
      code: 'UNAUTHORIZED',
      executed: 'no',
    })
    expect((await ask('/seen')).status).toBe(401)
  })

  it.each<[string, () => unknown]>([
    ['throws', () => Promise.reject(new Error('the password is hunter2'))],
    ['returns false', () => false],
    ['returns a Set', () => new Set(['ada'])],
    ['returns a number as a header', () => ({ user: 7 })],
  ])(
    'if the headers hook %s, the client gets a 500 without details and the node emits one fault',
    async (_what, headers) => {
      const { ask, node } = await start({ headers: headers as never })
      const faults: string[] = []
      onFault(node, ({ message }) => faults.push(message))
      await ask('/seen')
      expect(await read(ask('/seen'))).toEqual({
        title: 'Internal Server Error',
        status: 500,
        code: 'INTERNAL',
        executed: 'no',
      })
      expect(faults).toEqual([expect.stringContaining("'GET /seen' was answered with 500")])
    },
  )

  it('the headers hook receives the method, and a Response that it returns is sent to the client', async () => {
    const { ask } = await start({
      headers: (_request, { method }) => (method === 'seen' ? new Response(null, { status: 403 }) : {}),
    })
    expect([(await ask('/seen')).status, (await ask('/orders/1')).status]).toEqual([403, 200])
  })

  it('createGateway warns about schemas without a JSON Schema, and documents them as open objects', async () => {
    const own: StandardSchemaV1 = { '~standard': { version: 1, vendor: 'own', validate: (value) => ({ value }) } }
    const node = await nodes.start('a')
    const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
    const info = { title: 'a', version: '1' }
    const edge = createGateway(node, [service({ it: method({ http: 'POST /', input: own, output: own }) })], {
      openapi: info,
    })
    expect(warn.mock.calls[0]?.[0]).toContain('no JSON Schema for input of own.it, output of own.it')
    const content = { 'application/json': { schema: { type: 'object', additionalProperties: {} } } }
    expect(edge.openapi(info)).toMatchObject({
      paths: { '/': { post: { requestBody: { content }, responses: { 200: { content } } } } },
    })
  })
})

it('a valid trace context is propagated, and no other header is', async () => {
  const { ask } = await start()
  const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`
  const others = { tracestate: 'a=1', baggage: 'user=root', user: 'root' }
  expect(await read(ask('/seen', { headers: { traceparent, ...others } }))).toEqual({ traceparent, tracestate: 'a=1' })
  expect(await read(ask('/seen', { headers: { traceparent: 'junk', ...others } }))).toEqual({})
})

describe('malformed and oversized requests', () => {
  const head = (line: string, ...more: string[]): string =>
    [`${line} HTTP/1.1`, 'host: a', ...more, '', ''].join('\r\n')
  const get = (path: string, ...more: string[]): string => head(`GET ${path}`, 'connection: close', ...more)
  const JSON_TYPE = 'content-type: application/json'
  const post = (body: string | Buffer, ...more: string[]): Buffer => {
    const all = ['connection: close', `content-length: ${body.length}`, ...more, JSON_TYPE]
    return Buffer.concat([Buffer.from(head('POST /orders', ...all)), Buffer.from(body)])
  }
  const order = (more: string): string => `{"item":"tea","count":1,${more}}`
  const chunked = (line: string, bytes: number): string =>
    `${head(line, JSON_TYPE, 'transfer-encoding: chunked')}${bytes.toString(16)}\r\n${' '.repeat(bytes)}\r\n`

  const CASES: readonly [string, number, string | Buffer][] = [
    ['nothing wrong', 201, post(order('"other":1'))],
    ['a long path', 414, get(`/orders/${'1'.repeat(10_000)}`)],
    ['dots that URL would resolve', 404, get('/orders/.%2E')],
    ['a backslash that URL would take for a slash', 404, get('/orders/..\\seen')],
    ['many segments', 404, get('/a'.repeat(4_000))],
    ['huge headers', 431, get('/seen', `cookie: ${'a'.repeat(20_000)}`)],
    ['a header too large for a call', 431, get('/seen', `cookie: ${'é'.repeat(5_000)}`)],
    ['a malformed host', 400, 'GET /seen HTTP/1.1\r\nhost: [\r\nconnection: close\r\n\r\n'],
    ['a broken path', 400, get('/orders/%E0%A4%A')],
    ['a broken query', 400, get('/seen?a=%ff')],
    ['__proto__ in the query', 400, get('/seen?__proto__=1')],
    ['__proto__ as an object in the query', 400, get('/seen?__proto__[polluted]=1')],
    ['__proto__ in an object of the query', 400, get('/seen?a[__proto__]=1')],
    ['constructor.prototype in the query', 400, get('/seen?constructor[prototype]=1')],
    ['a text that is an object too', 400, get('/seen?a=1&a[b]=1')],
    ['__proto__ in the body', 400, post(order('"a":[{"\\u005f_proto__":{"polluted":1}}]'))],
    ['constructor.prototype in the body', 400, post(order('"constructor":{"prototype":{"polluted":1}}'))],
    ['a deep body', 400, post(order(`"a":${'['.repeat(100_000)}${']'.repeat(100_000)}`))],
    ['broken JSON', 400, post('{"item"')],
    ['broken UTF-8', 400, post(Buffer.from(order('"a":"\xff"'), 'latin1'))],
    ['another type', 415, post(order('"a":1'), 'content-type: text/plain')],
    ['a compressed body', 415, post('abc', 'content-encoding: gzip')],
    // These requests never finish their body, so the gateway must respond and close the connection.
    ['a body that announces too much', 413, head('POST /orders', JSON_TYPE, 'content-length: 1048577')],
    ['chunks without end', 413, chunked('POST /orders', 1_100_000)],
    ['an upload without end', 413, chunked('PUT /files/a', 4_100_000)],
  ]

  it('get the matching 4xx status, and pollute no prototype', async () => {
    const { edge } = await start({ headers: (request) => ({ cookie: request.headers.get('cookie') }) })
    const url = await servers.listen(edge.listener)
    const statuses = await Promise.all(
      CASES.map(async ([what, , bytes]) => [what, Number((await exchange(url, bytes)).slice(9, 12))]),
    )
    expect(statuses).toEqual(CASES.map(([what, status]) => [what, status]))
    expect('polluted' in {}).toBe(false)
  })

  it('a slow body gets a 408, and its connection is closed', async () => {
    const url = await servers.listen((await start({ bodyTimeout: 50 })).edge.listener)
    const answers = await Promise.all(['POST /orders', 'PUT /files/a'].map((line) => exchange(url, chunked(line, 1))))
    expect(answers.map((text) => JSON.parse(text.split('\r\n\r\n')[1]!))).toMatchObject([
      { status: 408, executed: 'no' },
      { status: 408, executed: expect.stringMatching(/yes|maybe/) },
    ])
  })

  it('a client that sends an oversized body in full still receives the 413, and a large body within the limit arrives intact', async () => {
    const url = await servers.listen((await start()).edge.listener)
    expect((await fetch(`${url}/orders`, json({ item: 'a'.repeat(5_000_000), count: 1 }))).status).toBe(413)
    const item = Array.from({ length: 100_000 }, (_, index) => `é${index}`).join('')
    expect(await read(fetch(`${url}/orders`, json({ item, count: 1 })))).toEqual({ id: 1, item, count: 1 })
  })

  it('the query ends at a #, as it does in the URL that the headers hook sees', async () => {
    const ask = await gatewayFor(method({ http: 'GET /' }), (input) => input)
    expect(await read(ask('/?a=1#&account=2'))).toEqual({ a: '1' })
  })

  it.each([
    ['announces too much', 'POST', '/orders', { 'content-length': '1048577' }, 0],
    ['has no end', 'POST', '/orders', {}, 1_048_576],
    ['is an upload without end', 'PUT', '/files/a', {}, 4_000_000],
  ])('reading stops near the limit if the body %s', async (_what, method, path, headers, limit) => {
    let size = 0
    const pull = (controller: ReadableStreamDefaultController): void => {
      size += 1_024
      controller.enqueue(new Uint8Array(1_024))
    }
    const body = new ReadableStream({ pull }, { highWaterMark: 0 })
    const response = await (await start()).ask(path, { method, headers, body, duplex: 'half' })
    expect(response.status).toBe(413)
    expect(size).toBeLessThanOrEqual(limit * 1.2)
  })

  it('requests on one connection leave no listeners on it', async () => {
    const counts: number[] = []
    const { edge } = await start({
      headers(_request, { incoming }) {
        const { socket } = incoming!
        counts.push(socket.eventNames().reduce((sum, name) => sum + socket.listenerCount(name), 0))
        return {}
      },
    })
    const some = ['GET /orders/1', 'GET /orders/500', 'GET /ticks?count=1'].map((line) => head(line)).join('')
    await exchange(await servers.listen(edge.listener), some.repeat(10) + get('/seen'))
    expect(counts).toEqual(Array(31).fill(counts[0]))
  })

  it('the Host header cannot change the path that the headers hook sees', async () => {
    const url = await servers.listen((await start({ headers: ({ url }) => ({ url }) })).edge.listener)
    expect(await exchange(url, 'GET /seen HTTP/1.1\r\nhost: a/public?\r\nconnection: close\r\n\r\n')).toContain(
      '"http://a/seen"',
    )
  })
})
