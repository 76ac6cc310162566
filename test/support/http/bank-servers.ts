/** A gateway with POST routes that record their calls, mounted in each web server that the manual shows. */
import type { RequestListener } from 'node:http'
import { createRequire } from 'node:module'
import { buffer } from 'node:stream/consumers'
import fastifyCors from '@fastify/cors'
import { getRequestListener } from '@hono/node-server'
import Fastify, { type FastifyInstance } from 'fastify'
import { Hono } from 'hono'
import { cors as honoCors } from 'hono/cors'
import { onTestFinished } from 'vitest'
import { z } from 'zod'
import { createGateway, type Gateway, setResponse } from '../../../src/http/index.ts'
import { defineService, method, type ShoalNode } from '../../../src/index.ts'

const express = createRequire(import.meta.url)('express') // Express ships without types.

const input = z.object({ to: z.string() })
const Bank = defineService(
  'bank',
  { version: '1.0.0' },
  {
    page: method({ http: { route: 'GET /', type: 'text/html' }, output: z.string() }),
    transfer: method({ http: 'POST /transfers', input }),
    attach: method({ http: 'POST /receipts', input, upload: true }),
  },
)

/** `calls` receives the field `to` of each call that reaches a handler. The page at `/` sets a cookie. */
export async function provideBank(node: ShoalNode): Promise<{ gateway: Gateway; calls: string[] }> {
  const calls: string[] = []
  await node.provide(Bank, {
    page() {
      setResponse({ headers: { 'set-cookie': 'session=1' } })
      return '<p>bank</p>'
    },
    transfer: ({ to }) => void calls.push(to),
    async attach({ to }, bytes) {
      await buffer(bytes)
      calls.push(to)
    },
  })
  return { gateway: createGateway(node, [Bank]), calls }
}

/** Each function returns a server whose CORS middleware allows the origin `allowed`, with cookies. */
export const SERVERS: Record<string, (gateway: Gateway, allowed: string) => Promise<RequestListener>> = {
  'node:http': async ({ listener }, allowed) => withCors(allowed, listener),
  Express: async ({ listener }, allowed) =>
    express()
      .use((...[request, response, next]: [...Parameters<RequestListener>, () => void]) =>
        withCors(allowed, () => next())(request, response),
      )
      .use(express.json(), listener),
  Fastify: ({ fastify }, allowed) => fastifyWith(allowed, (app) => app.register(fastify)),
  'Fastify with the listener': ({ listener }, allowed) =>
    fastifyWith(allowed, (app) => {
      app.removeAllContentTypeParsers()
      app.addContentTypeParser('*', (_request, _body, done) => done(null))
      app.post('/*', listener).get('/', listener)
    }),
  Hono: async ({ hono }, allowed) => {
    const app = new Hono().use(honoCors({ origin: [allowed], credentials: true })).all('/*', hono)
    return getRequestListener(app.fetch, { overrideGlobalObjects: false })
  },
}

function withCors(allowed: string, next: RequestListener): RequestListener {
  return (request, response) => {
    if (request.headers.origin === allowed) {
      response.setHeader('access-control-allow-origin', allowed)
      response.setHeader('access-control-allow-credentials', 'true')
      response.setHeader('access-control-allow-headers', 'content-type')
    }
    if (request.method === 'OPTIONS') response.writeHead(204).end()
    else next(request, response)
  }
}

async function fastifyWith(allowed: string, mount: (app: FastifyInstance) => unknown): Promise<RequestListener> {
  const app = Fastify()
  onTestFinished(() => app.close())
  await app.register(fastifyCors, { origin: [allowed], credentials: true })
  mount(app)
  await app.ready()
  return app.routing
}
