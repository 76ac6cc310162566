/** Under each web server, the gateway applies the schemas that a provider does not, and redirects a trailing slash. */
import type { RequestListener } from 'node:http'
import { createRequire } from 'node:module'
import { getRequestListener } from '@hono/node-server'
import { type } from 'arktype'
import Fastify from 'fastify'
import { Hono } from 'hono'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway, type Gateway, type GatewayOptions } from '../../../src/http/index.ts'
import { defineService, method, type ShoalNode, stream } from '../../../src/index.ts'
import { ShoalServer } from '../../../src/nestjs/index.ts'
import { json, WebServers } from '../../support/http/http-shop.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const express = createRequire(import.meta.url)('express') // Express ships without types.
const VERSION = { version: '1.0.0' }
const ROW = { name: 'ada', passwordHash: 'secret', team: { name: 'sales', apiKey: 'secret' } }
const LISTED = { name: 'ada', team: { name: 'sales' } }
const User = z.object({ name: z.string().min(1), team: z.object({ name: z.string() }) })
const ArkUser = type({ name: 'string', team: { name: 'string' } })
const withRole = (user: object) => ({ ...user, role: 'admin' })

const Nest = defineService('nest', VERSION, {
  save: method({ http: 'PUT /nest/:id', input: User.extend({ id: z.string() }), output: User }),
})
const Users = defineService(
  'users',
  { ...VERSION, errors: { TAKEN: ArkUser, RENAMED: User.transform(({ name, team }) => [name, team.name]) } },
  {
    get: method({ http: 'GET /users/:id', input: type({ id: 'string' }), output: ArkUser }),
    list: stream({ http: 'GET /users', output: ArkUser }),
    piped: method({ http: 'GET /piped', output: ArkUser.onDeepUndeclaredKey('delete').pipe(withRole) }),
    fail: method({
      http: { route: 'GET /errors/:code', errors: { TAKEN: 409, RENAMED: 409 } },
      input: z.enum(['TAKEN', 'RENAMED']),
    }),
    add: method({ http: 'POST /sums', input: z.object({ a: z.int(), b: z.int() }), output: z.int() }),
    reset: method({ http: 'POST /reset', input: z.void() }),
  },
)

const nodes = new TestNodes()
const servers = new WebServers()
let node: ShoalNode
let saved: unknown[]
let checkedPaths: string[]

beforeAll(async () => {
  node = await nodes.start('web')
  await node.provide(Users, {
    get: () => ROW,
    piped: () => structuredClone(ROW),
    async *list() {
      yield ROW
    },
    fail: (code) => Promise.reject(Users.errors[code](ROW)),
    add: ({ a, b }) => a + b,
    reset() {},
  })
  const nest = new ShoalServer({ node, provide: VERSION })
  nest.addHandler('nest.save', async (input: unknown) => saved.push(input) && ROW)
  await new Promise((resolve) => nest.listen(resolve))
})
beforeEach(() => {
  saved = []
  checkedPaths = []
})
afterAll(() => servers.close().then(() => nodes.close()))

function gateway(prefix?: string): Gateway {
  const headers: GatewayOptions['headers'] = ({ url }) => void checkedPaths.push(new URL(url).pathname)
  return createGateway(node, [Nest, Users], { prefix, headers })
}

/** Each router accepts a trailing slash, so that such a request reaches the gateway. */
const SERVERS: Record<string, () => RequestListener | Promise<RequestListener>> = {
  'node:http': () => gateway('/api').listener,
  Express: () => express().use('/api', gateway().listener),
  async Fastify() {
    const app = Fastify({ routerOptions: { ignoreTrailingSlash: true } })
    await app.register(gateway().fastify, { prefix: '/api' }).ready()
    return app.routing
  },
  Hono() {
    const app = new Hono({ strict: false }).all('/api/*', gateway('/api').hono)
    return getRequestListener(app.fetch, { overrideGlobalObjects: false }) as RequestListener
  },
}

describe.each(Object.entries(SERVERS))('under %s, the gateway', (_name, create) => {
  let url: string
  beforeAll(async () => {
    url = `${await servers.listen(await create())}/api`
  })
  const read = async (path: string, init?: RequestInit): Promise<unknown> => (await fetch(url + path, init)).json()

  it('passes only listed fields to a Nest handler, and from it', async () => {
    expect(await read('/nest/a%20b', json(ROW, 'PUT'))).toEqual(LISTED)
    expect(saved).toEqual([{ ...LISTED, id: 'a b' }])
  })

  it('refuses invalid input for a Nest handler', async () => {
    const problem = await read('/nest/7', json({ ...ROW, name: '' }, 'PUT'))
    expect([problem, saved]).toMatchObject([{ status: 400, executed: 'no', issues: [{ path: ['name'] }] }, []])
  })

  it('removes the keys that arktype keeps from a result and from an item', async () => {
    expect([await read('/users/a%20b'), await read('/users')]).toEqual([LISTED, LISTED])
  })

  it('keeps the fields that a function of arktype adds, but not those that its schema deletes', async () => {
    expect(await read('/piped')).toEqual({ ...LISTED, role: 'admin' })
  })

  it.each(['TAKEN', 'RENAMED'])('sends only the listed fields of the error %s', async (code) => {
    expect(await read(`/errors/${code}`)).toEqual(expect.objectContaining({ status: 409, data: LISTED }))
  })

  it('serves a route whose input is void, with or without an empty body', async () => {
    for (const init of [{ method: 'POST' }, json({})]) expect((await fetch(`${url}/reset`, init)).status).toBe(204)
  })

  it('redirects a trailing slash with the query and the body, so that an access check sees the exact path', async () => {
    expect(await read('/sums/?a=10', json({ b: 2 }))).toBe(12)
    expect(checkedPaths).toEqual(['/api/sums'])
  })
})
