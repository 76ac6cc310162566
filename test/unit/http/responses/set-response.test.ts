/** The status and headers that handlers set with `setResponse`, and the charset of text responses. */
import { afterEach, beforeEach, describe, expect, expectTypeOf, it } from 'vitest'
import { z } from 'zod'
import { createGateway, type ResponseOptions, setResponse } from '../../../../src/http/index.ts'
import { addReplyMetadata, type Contract, defineService, method, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

/** Provides one method, and returns a function that requests it through a gateway. */
async function serve(definition: Contract['methods'][string], handler: () => unknown, isRemote = false) {
  const node = await net.node()
  const provider = isRemote ? await net.node() : node
  const faults: string[] = []
  provider.on('fault', () => {})
  node.on('fault', (fault) => 'code' in fault && fault.code === 'REQUEST_FAILED' && faults.push(fault.message))
  const contract = defineService('shop', { version: '1.0.0' }, { it: definition })
  await provider.provide(contract, { it: handler as never })
  await net.settled()
  const gateway = createGateway(node, [contract])
  const ask = (init?: RequestInit) => net.run(gateway.fetch(new Request('http://shop.test/', init)))
  return { ask, faults }
}

/** Returns a handler that sets the response and then returns the result. */
const setting = (options: ResponseOptions, result?: unknown) => (): unknown => {
  setResponse(options)
  return result
}
const GET = method({ http: 'GET /' })

describe.each([
  ['the same node', false],
  ['another node', true],
])('a handler on %s', (_where, isRemote) => {
  it('sets a status, several cookies and other headers', async () => {
    const cookies = ['a=1; Expires=Wed, 21 Oct 2026 07:28:00 GMT', 'b=2']
    const handler = () => {
      setResponse({ status: 202, headers: { 'Set-Cookie': cookies, 'x-left': 9, 'x-none': undefined } })
      setResponse({ status: 201, headers: new Headers({ 'set-cookie': 'c=3', 'X-Left': '8' }) })
      addReplyMetadata([['x-other-library', 'private']])
      return { id: 1 }
    }
    const { ask, faults } = await serve(method({ http: { route: 'GET /', statuses: [201] } }), handler, isRemote)
    const response = await ask()
    expect([response.status, await response.json(), faults]).toEqual([201, { id: 1 }, []])
    expect([...response.headers]).toEqual([
      ['content-length', '8'],
      ['content-type', 'application/json'],
      ...[...cookies, 'c=3'].map((cookie) => ['set-cookie', cookie]),
      ['x-left', '8'],
    ])
  })

  it('redirects without a body, to a location in which unsafe characters are percent-encoded', async () => {
    const handler = setting({ status: 303, headers: { location: '/café?a=%20 b\r\nset-cookie:x' } }, 'for RPC callers')
    const { ask } = await serve(method({ http: { route: 'GET /', statuses: [303] } }), handler, isRemote)
    const response = await ask()
    expect([response.status, await response.text()]).toEqual([303, ''])
    expect([...response.headers]).toEqual([['location', '/caf%C3%A9?a=%20%20b%0D%0Aset-cookie:x']])
  })

  it('names a streamed download and chooses its media type after slow work', async () => {
    async function* handler() {
      await net.sleep(1_500)
      setResponse({ filename: 'Übersicht 年.csv', headers: { 'content-type': 'text/csv', vary: 'cookie' } })
      yield 'ä,b\n'
    }
    const response = await (await serve(stream({ http: { route: 'GET /', type: 'text/*' } }), handler, isRemote)).ask()
    expect(await net.run(response.text())).toBe('ä,b\n')
    expect(Object.fromEntries(response.headers)).toMatchObject({
      'content-disposition': `attachment; filename="_bersicht _.csv"; filename*=UTF-8''%C3%9Cbersicht%20%E5%B9%B4.csv`,
      'content-type': 'text/csv; charset=utf-8',
      vary: expect.stringMatching(/^accept.*, cookie$/),
    })
  })

  it.each([
    ['LIMITED', 429, ['a=1'], '60'],
    ['BROKEN', 500, [], null],
  ])('keeps its headers with the error %s only if the route lists it', async (code, ...expected) => {
    const handler = () => {
      setResponse({ status: 201, filename: 'a.csv', headers: { 'set-cookie': 'a=1', 'retry-after': 60 } })
      throw Object.assign(new Error('no'), { code })
    }
    const { ask } = await serve(method({ http: { route: 'GET /', errors: { LIMITED: 429 } } }), handler, isRemote)
    const { status, headers } = await ask()
    expect([status, headers.getSetCookie(), headers.get('retry-after')]).toEqual(expected)
    expect([headers.get('content-type'), headers.get('content-disposition')]).toEqual([
      'application/problem+json',
      null,
    ])
  })

  it('sets a cookie on an idle event stream, and causes a fault if it sets another after the response has started', async () => {
    async function* handler() {
      setResponse({ headers: { 'set-cookie': 'early=1' } })
      await net.sleep(1_500)
      setResponse({ headers: { 'set-cookie': 'late=1' } })
      yield 1
    }
    const { ask, faults } = await serve(stream({ http: 'GET /' }), handler, isRemote)
    const response = await ask({ headers: { accept: 'text/event-stream' } })
    expect([response.headers.getSetCookie(), faults]).toEqual([['early=1'], []])
    expect(await net.run(response.text())).toContain('data: 1')
    expect(faults).toEqual([expect.stringContaining('had already started its response')])
  })

  it('that returns a Response causes a 500', async () => {
    const { ask, faults } = await serve(GET, () => new Response('a'), isRemote)
    expect([(await ask()).status, faults]).toEqual([500, [expect.stringContaining('Response')]])
  })
})

it('a stub, middleware and the output schema see only the plain result, with its plain type', async () => {
  const login = method({ http: 'POST /login', input: z.void(), output: z.strictObject({ user: z.string() }) })
  const Users = defineService('users', { version: '1.0.0' }, { login })
  const seen: unknown[] = []
  const record = async (_call: unknown, next: () => Promise<unknown>) => seen[seen.push(await next()) - 1]
  const [provider, node] = [await net.node({ use: [record] }), await net.node({ useOutgoing: [record] })]
  await provider.provide(Users, {
    login() {
      setResponse({ headers: { 'set-cookie': 'a=1' } })
      return { user: 'ada' }
    },
  })
  await net.settled()
  expectTypeOf(node.stub(Users).login).returns.resolves.toEqualTypeOf<{ user: string }>()
  expect(await net.run(node.stub(Users).login())).toEqual({ user: 'ada' })
  const request = new Request('http://shop.test/login', { method: 'POST' })
  expect((await net.run(createGateway(node, [Users]).fetch(request))).headers.getSetCookie()).toEqual(['a=1'])
  expect(seen).toEqual(Array(4).fill({ user: 'ada' }))
})

it('middleware can set a header after the handler has returned', async () => {
  const Shop = defineService('shop', { version: '1.0.0' }, { it: GET })
  const node = await net.node({
    use: [(_call, next) => next().finally(() => setResponse({ headers: { 'server-timing': 'db;dur=5' } }))],
  })
  await node.provide(Shop, { it() {} })
  const response = await net.run(createGateway(node, [Shop]).fetch(new Request('http://shop.test/')))
  expect([response.status, response.headers.get('server-timing')]).toEqual([204, 'db;dur=5'])
})

describe('invalid headers', () => {
  it.each<[unknown, string]>([
    [{ headers: { 'x-a': 'a\r\nset-cookie: b=1' } }, "'x-a' must be printable ASCII, but contains U+000D"],
    [{ headers: { 'set-cookie': ['a=1', 'b=\n'] } }, 'U+000A'],
    [{ headers: { 'x-a': 'a\u010d\u010ab' } }, 'U+010D; encode the text'],
    [{ headers: { 'content-disposition': 'attachment; filename="é"' } }, 'use the option filename'],
    [{ headers: { 'x-a: 1\r\nx-b': '1' } }, 'not a valid header name'],
    [{ headers: { ':status': '200' } }, 'not a valid header name'],
    [{ headers: { 'Content-Length': 1 } }, 'set by the HTTP server'],
    [{ headers: { 'transfer-encoding': 'chunked' } }, 'set by the HTTP server'],
    [{ headers: { connection: 'close' } }, 'set by the HTTP server'],
    [{ headers: { 'x-a': {} } }, 'must be a string, a number'],
    [{ headers: { expires: new Date(Number.NaN) } }, 'a valid Date'],
    [{ headers: new Map([['a', '1']]) }, 'a plain object or a Headers object'],
    [{ status: 101 }, '200'],
    [{ inline: true }, 'needs the option filename'],
    [{ cookies: [] }, 'cookies'],
  ])('setResponse(%j) throws', (options, message) => {
    expect(() => setResponse(options as ResponseOptions)).toThrow(message)
  })

  it.each([
    ['http:x-a', 'a\r\nx-b: 1'],
    ['http:Content-Length', '1'],
    ['http::status', '99'],
  ])('the gateway responds with 500 if a provider sends the entry %s without setResponse', async (name, value) => {
    const { ask, faults } = await serve(GET, () => addReplyMetadata([[name, value]]))
    expect([(await ask()).status, faults.length]).toEqual([500, 1])
  })
})

it.each<[ResponseOptions, string]>([
  [{ filename: 'orders 2026.csv' }, 'attachment; filename="orders 2026.csv"'],
  [{ filename: '../a\\b\r\n.pdf', inline: true }, 'inline; filename=".._a_b__.pdf"'],
  [{ filename: `a"; b='%41*` }, `attachment; filename="a_; b='_41*"; filename*=UTF-8''a%22%3B%20b%3D%27%2541%2A`],
  [{ filename: '😀\ud800' }, `attachment; filename="__"; filename*=UTF-8''%F0%9F%98%80%EF%BF%BD`],
])('the file name of %j stays inside its parameter', async (options, expected) => {
  const { ask } = await serve(GET, setting(options, 1))
  expect((await ask()).headers.get('content-disposition')).toBe(expected)
})

describe('conditional requests', () => {
  const headers = { etag: '"v,1"', 'last-modified': new Date('2026-01-02T00:00:00.5Z'), 'cache-control': 'max-age=60' }
  const [before, same] = ['Thu, 01 Jan 2026 00:00:00 GMT', 'Fri, 02 Jan 2026 00:00:00 GMT']

  it('a GET request gets 304 with the caching headers if its cached copy is current', async () => {
    const { ask, faults } = await serve(GET, setting({ headers }, 'result'))
    const cases: [Record<string, string>, number][] = [
      [{}, 200],
      [{ 'if-none-match': '"v0", W/"v,1"' }, 304],
      [{ 'if-none-match': '*' }, 304],
      [{ 'if-none-match': '"v0"', 'if-modified-since': same }, 200],
      [{ 'if-modified-since': same }, 304],
      [{ 'if-modified-since': before }, 200],
      [{ 'if-modified-since': '2999' }, 200],
    ]
    for (const [given, status] of cases)
      expect([given, (await ask({ headers: given })).status]).toEqual([given, status])
    const response = await ask({ headers: { 'if-none-match': '"v,1"' } })
    expect(Object.fromEntries(response.headers)).toEqual({ ...headers, 'last-modified': same })
    expect([response.body, faults]).toEqual([null, []])
  })

  it('a handler can set 304 itself on a GET route that does not list it', async () => {
    const { ask, faults } = await serve(GET, setting({ status: 304 }, 'result'))
    const { status, body } = await ask()
    expect([status, body, faults]).toEqual([304, null, []])
  })

  it('a POST request gets its result even if the entity tag matches', async () => {
    const { ask } = await serve(method({ http: 'POST /', input: z.void() }), setting({ headers }, 'result'))
    expect((await ask({ method: 'POST', headers: { 'if-none-match': '"v,1"' } })).status).toBe(200)
  })

  it('a download that is answered with 304 is cancelled', async () => {
    let isClosed = false
    const { ask } = await serve(stream({ http: 'GET /', window: 1 }), async function* () {
      setResponse({ headers })
      try {
        for (;;) yield Buffer.from('a')
      } finally {
        isClosed = true
      }
    })
    expect((await ask({ headers: { 'if-none-match': '"v,1"' } })).status).toBe(304)
    await net.advance(10)
    expect(isClosed).toBe(true)
  })
})

it('a status that the route does not list is sent, and is reported with the fix', async () => {
  const { ask, faults } = await serve(GET, setting({ status: 302, headers: { location: new URL('https://a.test') } }))
  expect([(await ask()).status, faults]).toEqual([302, [expect.stringContaining('add statuses: [302]')]])
})

it.each<[string | undefined, unknown, ResponseOptions['headers'], string]>([
  ['text/html', 'ä', {}, 'text/html; charset=utf-8'],
  ['text/csv', Buffer.from('ä'), {}, 'text/csv; charset=utf-8'],
  ['text/csv; charset=iso-8859-1', Buffer.from('ä', 'latin1'), {}, 'text/csv; charset=iso-8859-1'],
  ['text/csv; charset=iso-8859-1', 'ä', {}, 'text/csv; charset=utf-8'],
  ['image/svg+xml', '<svg/>', {}, 'image/svg+xml; charset=utf-8'],
  ['application/geo+json', '{}', {}, 'application/geo+json'],
  ['image/*', Buffer.from('a'), {}, 'application/octet-stream'],
  ['image/*', Buffer.from('a'), { 'content-type': 'image/png' }, 'image/png'],
  [undefined, 'ä', { 'content-type': 'text/plain' }, 'text/plain; charset=utf-8'],
])('a route with the type %s that returns %j with the headers %j sends %s', async (type, result, headers, sent) => {
  const response = await (await serve(method({ http: { route: 'GET /', type } }), setting({ headers }, result))).ask()
  expect(response.headers.get('content-type')).toBe(sent)
  expect(Buffer.from(await response.arrayBuffer())).toEqual(Buffer.from(result as string))
})

it.each([
  [Buffer.from('compressed'), 'gzip'],
  [{ is: 'JSON' }, null],
])('content-encoding is sent only with a body that the gateway has not encoded: %j', async (result, sent) => {
  const { ask } = await serve(GET, setting({ headers: { 'content-encoding': 'gzip' } }, result))
  expect((await ask()).headers.get('content-encoding')).toBe(sent)
})
