/**
 * Sends generated spellings of every path to Fastify, Hono and Express. Each route has a guard of its own, and the
 * guard of the route whose handler runs must have seen the request, with the same parameter.
 */

import { Agent, type RequestListener, request } from 'node:http'
import { createRequire } from 'node:module'
import { getRequestListener } from '@hono/node-server'
import Fastify, { type FastifyInstance, type FastifyRequest, type FastifyServerOptions } from 'fastify'
import { Hono } from 'hono'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../src/http/index.ts'
import { defineService, method, type ShoalNode } from '../../../src/index.ts'
import { WebServers } from '../../support/http/http-shop.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const express = createRequire(import.meta.url)('express') // Express ships without types.
const express4 = createRequire(import.meta.url)('express-4')
/** Literal segments come before parameters, because Hono and Express try routes in this order. */
const PATHS = ['/', '/orders', '/orders/export', '/orders/:id', '/orders/:id/refund']
const Orders = defineService(
  'orders',
  { version: '1.0.0' },
  Object.fromEntries(PATHS.map((path, at) => [`m${at}`, method({ http: `GET ${path}`, input: z.unknown() })])),
)
const OWN_STATUS = 299

const nodes = new TestNodes()
const servers = new WebServers()
const agent = new Agent({ keepAlive: true })
let node: ShoalNode
let guarded: string[] = []
let handled: string[] = []

const entryOf = (path: string, params: unknown): string => `${path} ${(params as { id?: string })?.id ?? ''}`
const guard = (path: string, params: unknown): void => void guarded.push(entryOf(path, params))
const under = (prefix: string, path: string): string => (path === '/' ? prefix || '/' : prefix + path)
const gateway = (prefix?: string) => createGateway(node, [Orders], { prefix })

beforeAll(async () => {
  node = await nodes.start('orders')
  const record = (path: string) => (input: unknown) => void handled.push(entryOf(path, input))
  await node.provide(Orders, Object.fromEntries(PATHS.map((path, at) => [`m${at}`, record(path)])) as never)
})
afterAll(async () => {
  agent.destroy()
  await servers.close()
  await nodes.close()
})

/** Returns the path with each of its segments changed in each way, and with each origin and ending. */
function spellingsOf(path: string): string[] {
  const segments = path.split('/')
  const changesOf = (text: string): string[] => [
    ...['', `/${text}`, `./${text}`, `x/../${text}`, `x/%2e%2E/${text}`, text.toUpperCase(), text.padStart(101, '0')],
    ...[';x', '%2F', '%2f..', '%0A', '%25', '%', '#', '\\'].map((suffix) => text + suffix),
    text.replace(/\w/, (letter) => `%${letter.charCodeAt(0).toString(16)}`),
  ]
  const changed = segments.flatMap((segment, at) =>
    at === 0 ? [] : changesOf(segment).map((text) => segments.map((one, index) => (index === at ? text : one))),
  )
  return [
    ...changed.map((parts) => parts.join('/')),
    ...['/', '//', '/.', '/?a', '?a/', ';a/b', '/#', '?#/'].map((ending) => path + ending),
    ...['http://shop.test', 'http://shop.test;a', 'http://a@shop.test', 'http://shop%2Ftest'].map((one) => one + path),
  ]
}

/** Unlike `fetch`, this sends the path as it is written. */
async function clientOf(listener: RequestListener) {
  const url = await servers.listen(listener)
  return (path: string, method = 'GET'): Promise<number | undefined> => {
    guarded = []
    handled = []
    return new Promise((resolve, reject) => {
      const sent = request(url, { path, method, agent }, (response) =>
        response.resume().once('end', () => resolve(response.statusCode)),
      )
      sent.once('error', reject).end()
    })
  }
}

async function fastifyWith(options: object, mount: (app: FastifyInstance) => unknown): Promise<RequestListener> {
  const app = Fastify(options as FastifyServerOptions)
  onTestFinished(() => app.close())
  mount(app)
  await app.ready()
  return app.routing
}

const fastifyPlugin = (routerOptions: object) => (prefix: string) =>
  fastifyWith({ routerOptions }, (app) => {
    app.addHook('onRoute', (route) => {
      const path = route.url.slice(prefix.length) || '/'
      route.preHandler = async ({ params }) => guard(path, params)
    })
    app.register(gateway().fastify, { prefix })
    app.get('/*', (_request, reply) => reply.code(OWN_STATUS).send())
  })

const fastifyListener = (prefix: string) =>
  fastifyWith({ exposeHeadRoutes: false }, (app) => {
    const { listener } = gateway(prefix || undefined)
    for (const path of PATHS) {
      const preHandler = async ({ params }: FastifyRequest) => guard(path, params)
      app.route({ method: 'GET', url: under(prefix, path), preHandler, handler: listener })
    }
    app.all('/*', listener)
  })

const hono = (options: { strict?: boolean }) => (prefix: string) => {
  const app = new Hono(options)
  for (const path of PATHS)
    app.get(under(prefix, path), (context, next) => {
      // Only the first guard counts, as in an application that exempts one path from the guard of the others.
      if (guarded.length === 0) guard(path, context.req.param())
      return next()
    })
  app.all(`${prefix}/*`, gateway(prefix || undefined).hono)
  app.all('*', () => new Response(null, { status: OWN_STATUS }))
  return getRequestListener(app.fetch, { overrideGlobalObjects: false }) as RequestListener
}

const expressWith = (setting: string) => (prefix: string) => {
  const app = express().set('env', 'test').enable(setting)
  for (const path of PATHS)
    app.get(under(prefix, path), ({ params }: { params: object }, _response: unknown, next: () => void) => {
      guard(path, params)
      next()
    })
  app.use(prefix || '/', gateway().listener)
  return app.use((_request: unknown, response: { sendStatus(status: number): void }) => response.sendStatus(OWN_STATUS))
}

const LENIENT = { ignoreTrailingSlash: true, ignoreDuplicateSlashes: true, caseSensitive: false }
const APPS = {
  Fastify: fastifyPlugin({}),
  'Fastify with a lenient router': fastifyPlugin({ ...LENIENT, maxParamLength: 200 }),
  'Fastify with useSemicolonDelimiter': fastifyPlugin({ useSemicolonDelimiter: true }),
  'Fastify with the listener': fastifyListener,
  Hono: hono({}),
  'Hono without strict': hono({ strict: false }),
  Express: expressWith('etag'),
  'Express with strict routing': expressWith('strict routing'),
}
type AppName = keyof typeof APPS
const start = async (name: AppName, prefix = '/api') => clientOf(await APPS[name](prefix))

describe.each(['/api', ''])("under the prefix '%s'", (prefix) => {
  it.each(Object.keys(APPS) as AppName[])('no spelling reaches a handler without its guard in %s', async (name) => {
    const send = await start(name, prefix)
    const unguarded: string[] = []
    for (const declared of PATHS) {
      const path = under(prefix, declared.replace(':id', '7'))
      await send(path)
      expect(handled).toEqual([entryOf(declared, { id: declared.includes(':') ? '7' : '' })])
      for (const [method, spelling] of [['HEAD', path], ...spellingsOf(path).map((one) => ['GET', one])]) {
        await send(spelling as string, method)
        if (!handled.every((entry) => guarded.includes(entry))) unguarded.push(`${method} ${spelling}`)
      }
    }
    expect(unguarded).toEqual([])
  })
})

it.each<AppName>(['Fastify', 'Hono', 'Express with strict routing'])(
  "a path that no contract declares reaches the application's own route in %s",
  async (name) => {
    const send = await start(name)
    for (const path of ['/api/orders/7/invoice', '/api/orders/7/refund/', '/api/orders/7/refund/x', '/apiorders'])
      expect([path, await send(path)]).toEqual([path, OWN_STATUS])
  },
)

it.each<AppName>(['Fastify with a lenient router', 'Hono without strict', 'Express'])(
  'a path with a trailing slash is redirected in %s',
  async (name) => {
    expect(await (await start(name))('/api/orders/7/refund/')).toBe(308)
  },
)

it('a path with a trailing slash is redirected by listener and fetch on their own, and under a wildcard of Fastify', async () => {
  const { listener, fetch } = gateway()
  for (const server of [listener, await fastifyWith({}, (app) => app.all('/*', listener))])
    expect(await (await clientOf(server))('/orders/7/refund/')).toBe(308)
  expect((await fetch(new Request('http://shop.test/orders/7/refund/'))).status).toBe(308)
})

it('a doubled slash that Express 4 removes after the mount path reaches no handler', async () => {
  const send = await clientOf(express4().use('/api', express4.Router().use(gateway().listener)))
  expect([await send('/api/orders'), await send('/api//orders')]).toEqual([204, 404])
})

it('Fastify refuses a parameter that is longer than maxParamLength', async () => {
  const send = await clientOf(await fastifyWith({}, (app) => app.register(gateway().fastify)))
  expect([await send(`/orders/${'7'.repeat(100)}`), await send(`/orders/${'7'.repeat(101)}`)]).toEqual([204, 414])
})
