/** The work that the router does for a request. The tests count reads instead of measuring time. */
import { expect, it } from 'vitest'
import type { Inbound } from '../../../src/http/adapters/inbound.ts'
import type { ServedRoute } from '../../../src/http/provider-check.ts'
import type { Reply } from '../../../src/http/responses/replies.ts'
import { createRouter } from '../../../src/http/router.ts'
import { segmentsOf } from '../../../src/http/routes.ts'

/** Returns a function that sends a request. The body of a routed request is the text of its route. */
function routerOf(texts: readonly string[], { onRead = () => {}, document = {} } = {}) {
  const routes = texts.map((route) => {
    const [verb, path = ''] = route.split(' ')
    const get = (target: object, key: string): unknown => {
      onRead()
      return Reflect.get(target, key)
    }
    return new Proxy({ route, verb, segments: segmentsOf(path) }, { get }) as ServedRoute
  })
  const call = async (_: Inbound, { route }: ServedRoute) => ({ status: 200, headers: {}, body: route })
  const handle = createRouter(routes, call, { prefix: '', document })
  return (method: string, url: string, base = '') => handle({ method, url, base } as Inbound, false) as Promise<Reply>
}

it.each([
  ['GET', '/things9/42', 200],
  ['PUT', '/things9/42', 405],
  ['GET', '/missing/42', 404],
])('%s %s reads as much of 1,000 routes as of 10 routes', async (method, url, status) => {
  const readsWith = async (length: number): Promise<number> => {
    let reads = 0
    const texts = Array.from({ length }, (_, at) => `GET /things${length - 1 - at}/:id`)
    const send = routerOf(texts, { onRead: () => void reads++ })
    reads = 0
    expect((await send(method, url)).status).toBe(status)
    return reads
  }
  expect(await readsWith(1_000)).toBe(await readsWith(10))
})

it('an earlier literal segment takes precedence, unless its routes lack the rest of the path or the method', async () => {
  const send = routerOf(['GET /:a/b/c', 'GET /a/:b/c', 'GET /a/b/d', 'PUT /:a/b/d', 'GET /:a/b/e'])
  expect((await send('GET', '/a/b/c')).body).toBe('GET /a/:b/c')
  expect((await send('GET', '/a/b/e')).body).toBe('GET /:a/b/e')
  expect((await send('PUT', '/a/b/d')).body).toBe('PUT /:a/b/d')
  expect((await send('POST', '/a/b/d')).headers['allow']).toBe('GET, HEAD, OPTIONS, PUT')
})

it('the OpenAPI document is serialized once, and names the mount path of each request', async () => {
  let count = 0
  const send = routerOf([], { document: { paths: { toJSON: () => ({ count: ++count }) } } })
  for (const base of ['', '/v1', '/"quoted"']) {
    const { body } = await send('GET', '/openapi.json', base)
    expect(JSON.parse(String(body))).toEqual({ paths: { count: 1 }, servers: [{ url: base || '/' }] })
  }
})
