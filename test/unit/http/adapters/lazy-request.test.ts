/** The web `Request` that the option `headers` receives from a Node.js server behaves like a real one. */
import type { IncomingMessage } from 'node:http'
import { inspect } from 'node:util'
import { Hono } from 'hono'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { requestOf } from '../../../../src/http/adapters/lazy-request.js'

const FIELDS = { host: 'Shop.test:80', authorization: 'ada', cookie: 'a=1; b=2' }
const lazy = (headers: object = FIELDS): Request =>
  requestOf({ method: 'PUT', headers, socket: {} } as IncomingMessage, '/a/../orders?q=a b')
const real = (): Request => new Request('http://Shop.test:80/a/../orders?q=a b', { method: 'PUT', headers: FIELDS })
const summary = ({ method, url, headers }: Request): unknown => [method, url, [...headers]]

afterEach(() => void vi.unstubAllGlobals())

describe('a request gives the same result as a real Request', () => {
  it.each<[string, (request: Request) => unknown]>([
    ['its method, URL and headers', summary],
    ['instanceof', (request) => [request instanceof Request, request.headers instanceof Headers]],
    ['its constructor and tag', (request) => [request.constructor, String(request), String(request.headers)]],
    ['a header in another case', ({ headers }) => [headers.get('Authorization'), headers.has('COOKIE')]],
    ['a missing header', ({ headers }) => [headers.get('role'), headers.get('constructor'), headers.has('role')]],
    ['an invalid header name', async ({ headers }) => headers.get('a b')],
    ['its other members', (request) => [request.signal.aborted, request.body, request.bodyUsed, request.redirect]],
    ['text()', (request) => request.text()],
    ['clone()', (request) => summary(request.clone())],
    ['new Request(request)', (request) => summary(new Request(request))],
    ['new Request(url, request)', (request) => summary(new Request('http://other.test/', request))],
    ['new Headers(request.headers)', (request) => [...new Headers(request.headers)]],
    ['util.inspect', (request) => inspect(request.headers)],
    [
      'routing by Hono',
      async (request) => (await new Hono().put('/orders', (c) => c.json(c.req.header())).fetch(request)).json(),
    ],
    [
      'a changed header',
      (request) => {
        request.headers.set('authorization', 'bob')
        request.headers.delete('cookie')
        return [request.headers.get('authorization'), request.headers.has('cookie'), summary(new Request(request))]
      },
    ],
  ])('for %s', async (_what, use) => {
    const outcomeOf = (request: Request) => Promise.resolve(use(request)).catch((error: Error) => error.name)
    expect(await outcomeOf(lazy())).toEqual(await outcomeOf(real()))
  })
})

it.each(['[', 'a:99999', 'user@a', 'a b', ''])(
  'the Host header %j is rejected with 400 before anything is read',
  (host) => {
    expect(() => lazy({ host })).toThrow(expect.objectContaining({ status: 400 }))
  },
)

// Later versions of Node.js keep the state of a request in private fields, so they always get a real one.
it.runIf(Object.getOwnPropertySymbols(real()).length > 0)('reading a header or the URL builds no real Request', () => {
  let built = 0
  class Counted extends Request {
    readonly number = ++built
  }
  vi.stubGlobal('Request', Counted)
  lazy()
  built = 0
  const request = lazy()
  expect([request.headers.get('authorization'), request.url, built]).toEqual([
    'ada',
    'http://shop.test/orders?q=a%20b',
    0,
  ])
  expect([request.signal.aborted, request instanceof Counted, built]).toEqual([false, true, 1])
})
