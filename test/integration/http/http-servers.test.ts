/** The HTTP gateway mounted in each web server that the guide names, with the service on another node. */
import { once } from 'node:events'
import { createServer, get, type IncomingMessage, request, type Server } from 'node:http'
import * as http2 from 'node:http2'
import { createRequire } from 'node:module'
import { type AddressInfo, connect } from 'node:net'
import { getRequestListener } from '@hono/node-server'
import Fastify from 'fastify'
import { Hono } from 'hono'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createGateway, type GatewayOptions } from '../../../src/http/index.ts'
import type { ShoalNode } from '../../../src/index.ts'
import { WebServer } from '../../../src/node/shutdown/web-server.ts'
import { CHUNK_BYTES, json, Shop, shop, WebServers } from '../../support/http/http-shop.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const express = createRequire(import.meta.url)('express') // Express ships without types.
const nodes = new TestNodes()
const servers = new WebServers()
const { counts, handlers } = shop()
let gateway: ShoalNode

beforeAll(async () => {
  const [provider, caller] = await nodes.startAll('provider', 'gateway')
  await provider.provide(Shop, handlers)
  await caller.waitForServices([Shop])
  gateway = caller
})
afterAll(async () => {
  await servers.close()
  await nodes.close()
})

const headers: GatewayOptions['headers'] = (request) => {
  const user = request.headers.get('authorization')
  const cookies: [string, string][] = [
    ['set-cookie', 'a=1'],
    ['set-cookie', 'b=2'],
  ]
  if (user === 'nobody') throw new Response('log in', { status: 401, headers: cookies })
  return { user }
}
const edge = (prefix?: string) =>
  createGateway(gateway, [Shop], { headers, prefix, openapi: { title: 'Shop', version: '1' } })

const SERVERS: Record<string, () => Server | Promise<Server>> = {
  'node:http': () => createServer(edge('/api').listener),
  Express: () => createServer(express().use('/api', edge().listener)),
  'Express with body parsers': () => createServer(express().use(express.json()).use('/api', edge().listener)),
  async Fastify() {
    const app = Fastify()
    app.addContentTypeParser('*', (_request, _body, done) => done(null)) // Leaves uploads unparsed.
    app.all('/api/*', edge('/api').listener)
    await app.ready()
    return app.server
  },
  async 'the Fastify plugin'() {
    const app = Fastify()
    await app.register(edge().fastify, { prefix: '/api' }).ready()
    return app.server
  },
  'the Hono handler'() {
    const app = new Hono().all('/api/*', edge('/api').hono)
    return createServer(getRequestListener(app.fetch, { overrideGlobalObjects: false }))
  },
  Hono() {
    const { fetch } = edge('/api')
    const app = new Hono().all('/api/*', ({ req }) => fetch(req.raw))
    return createServer(getRequestListener(app.fetch, { overrideGlobalObjects: false }))
  },
}

describe.each(Object.keys(SERVERS))('behind %s', (name) => {
  let api = ''
  beforeAll(async () => {
    api = `${await servers.listen(await SERVERS[name]!())}/api`
  })

  it('path, query and body reach the handler', async () => {
    const changed = await fetch(`${api}/orders/7?count=3&id=8`, json({ id: 9, item: 'tea' }, 'PUT'))
    expect(await changed.json()).toEqual({ id: 7, item: 'tea', count: 3 })
    expect((await fetch(`${api}/orders/7`, { method: 'DELETE' })).status).toBe(204)
  })

  it('the OpenAPI document has the base path of the routes', async () => {
    expect(await (await fetch(`${api}/openapi.json`)).json()).toMatchObject({ servers: [{ url: '/api' }] })
  })

  it('HEAD and OPTIONS answer without a body', async () => {
    const head = await fetch(`${api}/orders/7`, { method: 'HEAD' })
    expect([head.status, head.headers.get('content-length'), await head.text()]).toEqual([200, '31', ''])
    const options = await fetch(`${api}/orders/7`, { method: 'OPTIONS' })
    // The plugin registers only the declared methods, and leaves the others to Fastify.
    const expected = name === 'the Fastify plugin' ? [404, null] : [204, 'DELETE, GET, HEAD, OPTIONS, PUT']
    expect([options.status, options.headers.get('allow')]).toEqual(expected)
    const { cancelled } = counts
    expect((await fetch(`${api}/ticks?count=1&after=wait`, { method: 'HEAD' })).status).toBe(200)
    await until('the stream is cancelled', () => counts.cancelled === cancelled + 1)
  })

  it('handlers get only the headers that the hook returns, and a Response that it throws is sent to the client', async () => {
    const seen = await fetch(`${api}/seen`, { headers: { authorization: 'ada', user: 'root', role: 'admin' } })
    expect(await seen.json()).toEqual({ user: 'ada' })
    const refused = await fetch(`${api}/seen`, { headers: { authorization: 'nobody' } })
    expect([refused.status, refused.headers.getSetCookie(), await refused.text()]).toEqual([
      401,
      ['a=1', 'b=2'],
      'log in',
    ])
  })

  it('a request whose body has been read is not cancelled', async () => {
    expect(await (await fetch(`${api}/wait`, json({ ms: 50 }))).json()).toBe(false)
  })

  it.each([
    ['its answer', 'wait', json({ ms: 25_000 })],
    ['the first item', 'ticks?count=0&after=wait', {}],
    ['the next item', 'ticks?count=1&after=wait', {}],
  ])('a client that disconnects before %s cancels the call', async (_what, path, init) => {
    const { waiting, cancelled } = counts
    const controller = new AbortController()
    const pending = fetch(`${api}/${path}`, { ...init, signal: controller.signal }).catch(() => {})
    await until('the handler waits', () => counts.waiting > waiting)
    if (path.includes('count=1')) await pending
    controller.abort()
    await until('it is cancelled', () => counts.cancelled === cancelled + 1)
  })

  it('an upload reaches the handler, and an aborted upload fails its stream', async () => {
    const done = await fetch(`${api}/files/a%20b`, { method: 'PUT', body: new Uint8Array(3_000_000) })
    expect(await done.json()).toEqual({ name: 'a b', size: 3_000_000 })
    const { uploads, brokenUploads } = counts
    const aborted = request(`${api}/files/a`, { method: 'PUT' }).on('error', () => {})
    aborted.write('some')
    await until('the handler runs', () => counts.uploads > uploads)
    aborted.destroy()
    await until('its stream fails', () => counts.brokenUploads === brokenUploads + 1)
  })

  it('a failing stream ends server-sent events with an error event, and resets the connection for NDJSON', async () => {
    const logged = vi.spyOn(console, 'error').mockImplementation(() => {}) // Hono logs a failing body.
    onTestFinished(() => logged.mockRestore())
    const problem = '{"title":"Internal Server Error","status":500,"code":"REMOTE","executed":"yes"}'
    const events = await fetch(`${api}/ticks?count=1&after=fail`, { headers: { accept: 'text/event-stream' } })
    expect(await events.text()).toBe(`data: 1\n\nevent: error\ndata: ${problem}\n\n`)
    const [lines] = (await once(get(`${api}/ticks?count=1&after=fail`), 'response')) as [IncomingMessage]
    let text = ''
    const [error] = await once(
      lines.on('data', (chunk) => (text += chunk)),
      'error',
    )
    expect([error.code, text]).toEqual(['ECONNRESET', `1\n{"error":${problem}}\n`])
  })

  it('a slow reader applies backpressure to the generator', async () => {
    const start = counts.chunks
    const [response] = (await once(get(`${api}/download?chunks=1000`), 'response')) as [IncomingMessage]
    let last = -1
    const isPaused = (): boolean => {
      const before = last
      last = counts.chunks
      return last === before
    }
    await until('the generator stands still', isPaused, { every: 100 })
    expect(counts.chunks - start).toBeLessThan(600)
    let size = 0
    for await (const chunk of response) size += chunk.length
    expect([response.headers['content-type'], size]).toEqual(['application/octet-stream', 1_000 * CHUNK_BYTES])
  })
})

it('200 clients that disconnect in mid-response cancel 200 calls', async () => {
  const url = await servers.listen(edge().listener)
  const { waiting, cancelled } = counts
  const ask = (index: number) =>
    get(`${url}/ticks?count=1&after=wait`, {
      agent: false,
      headers: { accept: index % 2 ? 'text/event-stream' : '*/*' },
    })
  const requests = Array.from({ length: 200 }, (_, index) => ask(index))
  await Promise.all(requests.map(async (one) => once((await once(one, 'response'))[0], 'data')))
  await until('all wait', () => counts.waiting === waiting + 200)
  expect(counts.cancelled).toBe(cancelled)
  for (const one of requests) one.destroy()
  await until('all are cancelled', () => counts.cancelled === cancelled + 200)
})

it('unmatched requests fall through to the other routes of Express', async () => {
  const { listener } = edge()
  const own = (_request: unknown, response: { send(text: string): void }): void => response.send('own')
  const url = await servers.listen(express().use('/api', listener).get('/api/own', own))
  expect(await (await fetch(`${url}/api/own`)).text()).toBe('own')
})

it('a body that a body parser has already read is validated like any other', async () => {
  const url = await servers.listen(express().use(express.json(), express.urlencoded(), express.raw(), edge().listener))
  const form = await fetch(`${url}/orders`, { method: 'POST', body: new URLSearchParams({ item: 'tea', count: '1' }) })
  const polluting = await fetch(`${url}/orders`, { ...json(0), body: '{"item":"tea","count":1,"__proto__":{}}' })
  const raw = { method: 'PUT', headers: { 'content-type': 'application/octet-stream' }, body: 'four' }
  expect([form.status, polluting.status]).toEqual([415, 400])
  expect(await (await fetch(`${url}/files/a`, raw)).json()).toEqual({ name: 'a', size: 4 })
})

it('headers set by Fastify hooks are kept', async () => {
  const app = Fastify()
  app.addHook('onRequest', async (_request, reply) => void reply.header('access-control-allow-origin', '*'))
  await app.all('/*', edge().listener).ready()
  const response = await fetch(`${await servers.listen(app.server)}/orders/1`)
  expect([response.status, response.headers.get('access-control-allow-origin')]).toEqual([200, '*'])
})

describe('over HTTP/2', () => {
  async function connected(): Promise<http2.ClientHttp2Session> {
    const server = http2.createServer(edge().listener as never).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const session = http2.connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
    onTestFinished(async () => {
      session.destroy()
      await new Promise((resolve) => server.close(resolve))
    })
    return session
  }

  it('closing one stream cancels only its own call', async () => {
    const session = await connected()
    const { waiting, cancelled } = counts
    const ask = (ms: number) =>
      session
        .request({ ':method': 'POST', ':path': '/wait', 'content-type': 'application/json' })
        .end(JSON.stringify({ ms }))
    const leaving = ask(25_000)
    await until('it waits', () => counts.waiting === waiting + 1)
    const staying = ask(200)
    await until('both wait', () => counts.waiting === waiting + 2)
    leaving.close(http2.constants.NGHTTP2_CANCEL)
    expect(String((await once(staying, 'data'))[0])).toBe('false')
    await until('one is cancelled', () => counts.cancelled === cancelled + 1)
  })

  it('a failing stream is reset, so that it does not look complete', async () => {
    const pending = (await connected()).request({ ':path': '/ticks?count=1&after=fail' }).on('error', () => {})
    await new Promise((resolve) => pending.resume().once('close', resolve))
    expect(pending.rstCode).toBe(http2.constants.NGHTTP2_INTERNAL_ERROR)
  })

  it('an aborted upload fails its stream', async () => {
    const { uploads, brokenUploads } = counts
    const aborted = (await connected()).request({ ':method': 'PUT', ':path': '/files/a' }).on('error', () => {})
    aborted.write('some')
    await until('the handler runs', () => counts.uploads > uploads)
    aborted.destroy()
    await until('its stream fails', () => counts.brokenUploads === brokenUploads + 1)
  })
})

it('over HTTP/1.0, which some proxies use, a failing stream resets the connection', async () => {
  const { port } = new URL(await servers.listen(edge().listener))
  const socket = connect({ port: Number(port), host: '127.0.0.1', allowHalfOpen: true }).resume()
  onTestFinished(() => void socket.destroy())
  socket.on('error', () => {})
  socket.write('GET /ticks?count=1&after=fail HTTP/1.0\r\n\r\n')
  // A reset that arrives together with data looks like a normal end, but a further write then fails.
  const written = () => new Promise((resolve) => socket.write('\r\n', resolve))
  expect(await once(socket, 'end').then(written, (error: unknown) => error)).toBeInstanceOf(Error)
})

it('an idle event stream responds before its first item, and stopping the server ends the stream and cancels its call', async () => {
  const server = createServer(edge().listener)
  const front = new WebServer(server) // `closeOnSignal` stops servers with this class.
  const { cancelled } = counts
  const url = `${await servers.listen(server)}/ticks?count=0&after=wait`
  const response = await fetch(url, { headers: { accept: 'text/event-stream' } })
  await front.stop({ delayMs: 0, drainMs: 60_000 })
  expect(await response.text()).toBe(':\n\n') // There is no `end` event, so the client reconnects.
  await until('the call is cancelled', () => counts.cancelled === cancelled + 1)
})
