/** The HTTP gateway together with the plugins, middleware and body parsers of Fastify, Express and Hono. */
import { once } from 'node:events'
import { get } from 'node:http'
import { createRequire } from 'node:module'
import { createGunzip, gzipSync } from 'node:zlib'
import cookie from '@fastify/cookie'
import cors from '@fastify/cors'
import session from '@fastify/session'
import Fastify, { type FastifyInstance, type FastifyRequest } from 'fastify'
import { type Context, Hono } from 'hono'
import { setCookie } from 'hono/cookie'
import { cors as honoCors } from 'hono/cors'
import { Hono as Hono4 } from 'hono-4'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { createGateway, type GatewayOptions, setResponse } from '../../../src/http/index.ts'
import { currentCall, defineService, method, type ShoalNode, stream } from '../../../src/index.ts'
import { WebServers } from '../../support/http/http-shop.ts'
import { onFault, TestNodes } from '../../support/nodes/test-nodes.ts'

declare module 'fastify' {
  interface Session {
    user?: string
  }
}

const express = createRequire(import.meta.url)('express') // Express ships without types.
const express4 = createRequire(import.meta.url)('express-4')
const order = z.object({ item: z.string(), sizes: z.array(z.int()), to: z.object({ city: z.string() }) })
const Desk = defineService(
  'desk',
  { version: '1.0.0' },
  {
    me: method<[], string | null>({ http: 'GET /me' }),
    feed: stream({ http: 'GET /feed', output: z.int() }),
    name: method({ http: 'GET /names/:name', input: z.object({ name: z.string() }), output: z.string() }),
    logIn: method({ http: 'POST /login', input: z.void() }),
    download: stream({ http: 'GET /download', output: z.instanceof(Uint8Array), timeout: 200 }),
    order: method({ http: { route: 'POST /orders', forms: true }, input: order, output: order }),
    note: method({ http: 'POST /notes', input: z.string(), output: z.string() }),
    upload: method({ http: 'POST /files', upload: true, input: z.object({}), output: z.string() }),
  },
)
const ORDER = { item: 'thé & co', sizes: [1, 2], to: { city: 'Bern' } }
const FIELDS: [string, string][] = [
  ['item', ORDER.item],
  ['sizes', '1'],
  ['sizes', '2'],
  ['to[city]', 'Bern'],
]
const FORM_TYPE = 'application/x-www-form-urlencoded'
const FORM = new URLSearchParams(FIELDS).toString()
const PNG = Buffer.from([0x89, 0x50, 0x0a, 0xff])
const JSON_TYPE = 'application/json'
const FILE = '{ "a": "é" }\n'

const nodes = new TestNodes()
const servers = new WebServers()
const faults: string[] = []
let node: ShoalNode

async function startNode(): Promise<ShoalNode> {
  const started = await nodes.start('desk')
  onFault(started, (fault) => faults.push(fault.message))
  await started.provide(Desk, {
    me: () => currentCall()?.headers['user'] ?? null,
    async *feed() {
      yield* [1, 2]
    },
    async *download() {
      for (;;) yield new Uint8Array(1_000_000)
    },
    logIn: () => setResponse({ headers: { 'set-cookie': 'b=2' } }),
    name: ({ name }) => name,
    order: (input) => input,
    note: (text) => text,
    async upload(_input, bytes) {
      const chunks: Uint8Array[] = []
      for await (const chunk of bytes) chunks.push(chunk)
      return Buffer.concat(chunks).toString('hex')
    },
  })
  return started
}

beforeAll(async () => {
  node = await startNode()
})
afterAll(async () => {
  await servers.close()
  await nodes.close()
})

const gateway = <Framework>(options: GatewayOptions<Framework> = {}) => createGateway(node, [Desk], options)
const hex = (content: string | Buffer): string => Buffer.from(content).toString('hex')
const post = (type: string, body: string | Buffer): RequestInit => ({
  method: 'POST',
  headers: { 'content-type': type, 'content-length': String(Buffer.byteLength(body)) },
  body,
})
function multipart(fields: [string, string | Blob][]): RequestInit {
  const body = new FormData()
  for (const [name, value] of fields) body.append(name, value)
  return { method: 'POST', body }
}
type Send = (path: string, init?: RequestInit) => Promise<Response>

/** Returns the result of a request, or the status and the fault if the request fails. */
async function outcomeOf(send: Send, path: string, init: RequestInit): Promise<unknown> {
  faults.length = 0
  const response = await send(path, init)
  return response.ok ? response.json() : `${response.status} ${faults}`
}

it('createGateway is an alias of createGateway', () => {
  expect(createGateway).toBe(createGateway)
})

describe('Fastify', () => {
  function fastify(maxParamLength = 100): FastifyInstance {
    const app = Fastify({ routerOptions: { maxParamLength } })
    onTestFinished(() => app.close())
    return app
  }
  const headers: GatewayOptions<FastifyRequest>['headers'] = (request, { context }) => {
    const user = request.headers.get('authorization')
    if (user !== null) context.session.set('user', user)
    if (user === 'nobody') throw new Response('log in', { status: 401, headers: { 'set-cookie': 'tried=1' } })
    return { user: context.session.get('user') }
  }

  it.each<[string, (app: FastifyInstance) => unknown]>([
    ['the plugin', (app) => app.register(gateway({ headers }).fastify, { prefix: '/api' })],
    ['the listener', (app) => app.all('/api/*', gateway({ headers, prefix: '/api' }).listener)],
  ])('with %s, results, streams and rejections carry the session cookie and CORS headers', async (_how, mount) => {
    const app = fastify()
    await app.register(cors, { origin: true })
    await app.register(cookie)
    await app.register(session, { secret: 's'.repeat(32), cookie: { secure: false } })
    await mount(app)
    const origin = 'http://page.test'
    const logIn = (url: string, authorization: string) => app.inject({ url, headers: { authorization, origin } })

    const [result, feed, rejection] = [
      await logIn('/api/me', 'ada'),
      await logIn('/api/feed', 'bob'),
      await logIn('/api/me', 'nobody'),
    ]
    expect([result.body, feed.body, rejection.body]).toEqual(['"ada"', '1\n2\n', 'log in'])
    for (const response of [result, feed, rejection])
      expect(response.headers['access-control-allow-origin']).toBe(origin)
    expect(feed.headers.vary).toBe('accept, Origin')
    expect(rejection.cookies.map(({ name }) => name).sort()).toEqual(['sessionId', 'tried'])
    for (const [{ cookies }, user] of [
      [result, 'ada'],
      [feed, 'bob'],
    ] as const)
      expect((await app.inject({ url: '/api/me', cookies: { sessionId: cookies[0]!.value } })).json()).toBe(user)
  })

  it('the plugin accepts uploads of any media type, and other routes keep their parsers', async () => {
    const app = fastify()
      .register(gateway().fastify)
      .post('/own', async ({ body }) => body)
    const send = (url: string, type?: string) =>
      app.inject({ method: 'POST', url, body: FILE, headers: type === undefined ? {} : { 'content-type': type } })
    for (const type of ['image/png', 'text/plain', JSON_TYPE, undefined])
      expect((await send('/files', type)).json()).toBe(hex(FILE))
    expect((await send('/own', JSON_TYPE)).json()).toEqual({ a: 'é' })
  })

  it('the plugin works under a prefix with a parameter, beside other routes, and with a higher maxParamLength', async () => {
    const app = fastify(500).register(gateway().fastify, { prefix: '/:tenant/v1' })
    app.get('/:tenant/v1/orders', async () => 'own').setNotFoundHandler(async () => 'not found')
    const name = 'n'.repeat(500)
    const bodies = [`names/${name}`, 'orders', 'names/a/b'].map(
      async (path) => (await app.inject(`/acme/v1/${path}`)).body,
    )
    expect(await Promise.all(bodies)).toEqual([`"${name}"`, 'own', 'not found'])
  })

  it('two gateways and the application can have routes with the same path before the first parameter', async () => {
    const Lengths = defineService(
      'lengths',
      { version: '1.0.0' },
      { of: method({ http: 'GET /names/:name/length', input: z.object({ name: z.string() }), output: z.int() }) },
    )
    await node.provide(Lengths, { of: ({ name }) => name.length })
    const app = fastify().get('/api/names/*', async () => 'own')
    app.register(gateway().fastify, { prefix: '/api' })
    app.register(createGateway(node, [Lengths]).fastify, { prefix: '/api' })
    const bodies = ['ada', 'ada/length', 'ada/other'].map(async (path) => (await app.inject(`/api/names/${path}`)).body)
    expect(await Promise.all(bodies)).toEqual(['"ada"', '3', 'own'])
  })

  it.each([
    ['an async route handler', false],
    ['a route handler that has hijacked the reply', true],
  ])('the listener responds when it is called from %s', async (_caller, hijacks) => {
    const { listener } = gateway()
    const app = fastify().addHook('onSend', async () => {})
    app.all('/*', async (request, reply) => {
      reply.header('x-hook', 'kept')
      if (hijacks) reply.hijack()
      listener(request, reply)
    })
    const url = await app.listen({ port: 0, host: '127.0.0.1' })
    const response = await fetch(`${url}/names/ada`)
    expect([await response.text(), response.headers.get('x-hook')]).toEqual(['"ada"', 'kept'])
    const unknown = await fetch(`${url}/unknown`)
    expect(await unknown.json()).toMatchObject({ status: 404 })
  })

  it('if Fastify has parsed an uploaded JSON file before the listener, the fault names the plugin', async () => {
    const app = fastify().all('/*', gateway().listener)
    faults.length = 0
    const response = await app.inject({
      method: 'POST',
      url: '/files',
      body: FILE,
      headers: { 'content-type': JSON_TYPE },
    })
    expect(`${response.statusCode} ${faults}`).toMatch(/^500 .*are lost; use app\.register\(gateway\.fastify\)/)
  })

  it('the plugin closes the connection of a client that does not read a download within its timeout', async () => {
    const app = fastify().register(gateway().fastify)
    await app.ready()
    const client = get(`${await servers.listen(app.server)}/download`, () => {}).on('error', () => {})
    onTestFinished(() => void client.destroy())
    const [, response] = await once(app.server, 'request')
    await expect(once(response, 'close')).resolves.toEqual([])
  })

  it('the plugin reads the body that a preParsing hook has decompressed', async () => {
    const app = fastify()
    app.addHook('preParsing', async (_request, _reply, body) =>
      Object.assign(body.pipe(createGunzip()), { receivedEncodedLength: 0 }),
    )
    app.register(gateway().fastify)
    const headers = { 'content-type': JSON_TYPE, 'content-encoding': 'gzip' }
    const send = (body: Buffer) => app.inject({ method: 'POST', url: '/orders', headers, body })
    expect((await send(gzipSync(JSON.stringify(ORDER)))).json()).toEqual(ORDER)
    expect((await send(Buffer.from('not gzip'))).statusCode).toBe(400)
  })
})

describe('Express', () => {
  type Middleware = (
    request: NodeJS.ReadableStream,
    response: { cookie(name: string, value: string): void },
    next: () => void,
  ) => void
  async function behind(middleware: Middleware, options?: GatewayOptions): Promise<Send> {
    const url = await servers.listen(express().use(middleware, gateway(options).listener))
    return (path, init) => fetch(url + path, init)
  }
  const ANY = { type: '*/*' }
  const keepBytes = (request: object, _response: unknown, rawBody: Buffer) => Object.assign(request, { rawBody })

  it.each(['json', 'text', 'raw'])('a JSON object and a JSON string arrive behind express.%s()', async (parser) => {
    const send = await behind(express[parser]({ ...ANY, strict: false }))
    expect(await outcomeOf(send, '/orders', post(JSON_TYPE, JSON.stringify(ORDER)))).toEqual(ORDER)
    expect(await outcomeOf(send, '/notes', post(JSON_TYPE, '"\\"quoted\\""'))).toBe('"quoted"')
  })

  it('behind express.json(), an integer that may have been rounded is refused unless the schema drops it', async () => {
    const send = await behind(express.json())
    const withNumber = (fields: object) => post(JSON_TYPE, JSON.stringify({ ...ORDER, ...fields }))
    expect(await outcomeOf(send, '/orders', withNumber({ id: 2 ** 60 }))).toEqual(ORDER)
    const refused = await send('/orders', withNumber({ sizes: [-(2 ** 53)] }))
    expect(await refused.json()).toMatchObject({ status: 400, detail: expect.stringContaining('an integer near') })
    const float = await send('/orders', withNumber({ sizes: [5.97e24] }))
    expect(await float.json()).toHaveProperty('issues')
  })

  it.each([
    ['text', '/orders', ORDER],
    ['json', '/notes', '{"a":1}'],
  ])('chunked JSON arrives unchanged behind express.%s()', async (parser, path, value) => {
    const send = await behind(express[parser]({ ...ANY, strict: false }))
    const body = new Blob([JSON.stringify(value)]).stream()
    const init: RequestInit = { method: 'POST', headers: { 'content-type': JSON_TYPE }, body, duplex: 'half' }
    expect(await outcomeOf(send, path, init)).toEqual(value)
  })

  it.each([
    ['express.text()', express.text(), 'text/plain'],
    ['express.raw()', express.raw(ANY), JSON_TYPE],
    ['express.json() with rawBody', express.json({ verify: keepBytes }), JSON_TYPE],
  ])('an upload arrives byte for byte behind %s', async (_parser, parser, type) => {
    expect(await outcomeOf(await behind(parser), '/files', post(type, FILE))).toBe(hex(FILE))
  })

  it.each([
    ['parsed JSON', express.json(), JSON_TYPE, FILE],
    ['text with a byte order mark', express.text(), 'text/plain', `\uFEFF${FILE}`],
    ['text that is not UTF-8', express.text(), 'text/plain', Buffer.from([0xf0, 0x90, 0x80])],
  ])('an upload is not rebuilt from %s, and the fault names the cause', async (_what, parser, type, body) => {
    const outcome = await outcomeOf(await behind(parser), '/files', post(type, body))
    expect(outcome).toMatch(/^500 .*exact bytes .* are lost; mount the gateway before the body parser/)
  })

  it.each<[string, Middleware]>([
    ['has read the whole body', (request, _response, next) => request.resume().once('end', next)],
    ['has read a part of the body', (request, _response, next) => request.once('data', () => next())],
  ])('if middleware %s without keeping it, the fault names the cause', async (_what, middleware) => {
    const outcome = await outcomeOf(await behind(middleware), '/orders', post(JSON_TYPE, JSON.stringify(ORDER)))
    expect(outcome).toMatch(/^500 .*the request body was read before it reached the gateway/)
  })

  it('in Express 4, a parsed body arrives, but the empty object of a parser that skipped the body does not', async () => {
    const discard: Middleware = (request, _response, next) =>
      request.readable ? request.resume().once('end', next) : next()
    const url = await servers.listen(
      express4().use(express4.urlencoded({ extended: true }), discard, gateway().listener),
    )
    const send: Send = (path, init) => fetch(url + path, init)
    expect(await outcomeOf(send, '/orders', post(FORM_TYPE, FORM))).toEqual(ORDER)
    const skipped = await outcomeOf(send, '/orders', post(JSON_TYPE, JSON.stringify(ORDER)))
    expect(skipped).toMatch(/^500 .*the request body was read before it reached the gateway/)
  })

  it.each([
    ['express.urlencoded()', express.urlencoded()],
    ['express.urlencoded({ extended: true })', express.urlencoded({ extended: true })],
    ['express.text()', express.text(ANY)],
    ['express.raw()', express.raw(ANY)],
  ])('a URL-encoded form arrives behind %s', async (_name, parser) => {
    const send = await behind(parser)
    expect(await outcomeOf(send, '/orders', post(FORM_TYPE, FORM))).toEqual(ORDER)
    const listOfOne = post(FORM_TYPE, 'item=tea&sizes[]=1&to[city]=Bern')
    expect(await outcomeOf(send, '/orders', listOfOne)).toEqual({ ...ORDER, item: 'tea', sizes: [1] })
  })

  it('a form in Latin-1 is not decoded a second time behind express.urlencoded()', async () => {
    const latin = post(`${FORM_TYPE}; charset=iso-8859-1`, FORM.replace('%C3%A9', '%E9'))
    expect(await outcomeOf(await behind(express.urlencoded()), '/orders', latin)).toEqual(ORDER)
  })

  it('the cookies of middleware and of the handler are both sent', async () => {
    const send = await behind((_request, response, next) => {
      response.cookie('a', '1')
      next()
    })
    expect((await send('/login', { method: 'POST' })).headers.getSetCookie()).toEqual(['a=1; Path=/', 'b=2'])
  })

  it('no chunk is lost if middleware listens to the body while the option headers runs', async () => {
    const listen: Middleware = (request, _response, next) => {
      request.on('data', () => {})
      next()
    }
    const send = await behind(listen, { headers: () => new Promise((resolve) => setImmediate(resolve, undefined)) })
    expect(await outcomeOf(send, '/files', post('text/plain', FILE))).toBe(hex(FILE))
    expect(await outcomeOf(send, '/orders', post(JSON_TYPE, JSON.stringify(ORDER)))).toEqual(ORDER)
  })
})

describe('Hono', () => {
  function behind(read: (context: Context) => Promise<unknown>, App = Hono): Send {
    const app = new App().use((context, next) => read(context).then(next)).all('*', gateway().hono)
    return async (path, init) => app.request(path, init)
  }

  it.each(['json', 'text', 'arrayBuffer', 'blob'] as const)(
    'JSON and uploads arrive after c.req.%s()',
    async (name) => {
      const send = behind(({ req }) => req[name]())
      expect(await outcomeOf(send, '/orders', post(JSON_TYPE, JSON.stringify(ORDER)))).toEqual(ORDER)
      expect(await outcomeOf(send, '/files', post(JSON_TYPE, FILE))).toBe(hex(FILE))
    },
  )

  it.each(['parseBody', 'formData'] as const)('forms and their files arrive after c.req.%s()', async (name) => {
    const send = behind(({ req }) => req[name]())
    expect(await outcomeOf(send, '/orders', post(FORM_TYPE, FORM))).toEqual(ORDER)
    expect(await outcomeOf(send, '/orders', multipart(FIELDS))).toEqual(ORDER)
    expect(await outcomeOf(send, '/files', multipart([['file', new Blob([PNG])]]))).toBe(hex(PNG))
  })

  const textThenBytes = ({ req }: Context) => req.text().then(() => req.arrayBuffer())

  it('a binary upload arrives after c.req.text(), because Hono 5 keeps its bytes', async () => {
    expect(await outcomeOf(behind(textThenBytes), '/files', post('image/png', PNG))).toBe(hex(PNG))
  })

  it.each([
    { version: 4, App: Hono4 as unknown as typeof Hono, type: 'image/png' },
    { version: 5, App: Hono, type: 'text/plain; charset=utf-8' },
  ])('an upload of $type is not rebuilt from the text that Hono $version has kept', async ({ App, type }) => {
    const outcome = await outcomeOf(behind(textThenBytes, App), '/files', post(type, PNG))
    expect(outcome).toMatch(/^500 .*exact bytes .* are lost; call c.req.arrayBuffer\(\)/)
  })

  it('if middleware has read the raw request, the fault names the cause', async () => {
    const outcome = await outcomeOf(
      behind(({ req }) => req.raw.text()),
      '/notes',
      post(JSON_TYPE, '"a"'),
    )
    expect(outcome).toMatch(/^500 .*was read before it reached the gateway.*gateway.hono/)
  })

  it('the option headers sees the context, and the cookies and headers of middleware are kept', async () => {
    const { hono } = gateway<Context>({
      headers: (_request, { context }) => new Response(context.get('user'), { headers: { 'set-cookie': 'b=2' } }),
    })
    const app = new Hono<{ Variables: { user: string } }>().use(honoCors(), (context, next) => {
      context.set('user', 'ada')
      setCookie(context, 'a', '1')
      return next()
    })
    app.all('*', hono).get('/own', (context) => context.text('own'))
    const response = await app.request('/me')
    expect([await response.text(), response.headers.getSetCookie()]).toEqual(['ada', ['a=1; Path=/', 'b=2']])
    expect(response.headers.get('access-control-allow-origin')).toBe('*')
    expect(await (await app.request('/own')).text()).toBe('own')
  })
})

it('serves an Express request whose middleware keeps the body in a field named raw', async () => {
  const verify = (request: object, _response: unknown, raw: Buffer) => Object.assign(request, { raw })
  const url = await servers.listen(express().use(express.json({ verify }), createGateway(node, [Desk]).listener))
  const init = { method: 'POST', headers: { 'content-type': JSON_TYPE }, body: JSON.stringify(ORDER) }
  expect(await (await fetch(`${url}/orders`, init)).json()).toEqual(ORDER)
})
