/** A client that closes its connection during a request, behind each web server that the guide names. */
import { createServer, type Server } from 'node:http'
import { createRequire } from 'node:module'
import { getRequestListener } from '@hono/node-server'
import Fastify from 'fastify'
import { Hono } from 'hono'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createGateway, type Gateway } from '../../../src/http/index.ts'
import * as shoal from '../../../src/index.ts'
import { WebServers } from '../../support/http/http-shop.ts'
import { LeavingClients } from '../../support/http/leaving-clients.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const express = createRequire(import.meta.url)('express') // Express ships without types.

const SERVERS: Record<string, (gateway: Gateway) => Server | Promise<Server>> = {
  'node:http': ({ listener }) => createServer(listener),
  Express: ({ listener }) => createServer(express().use(express.json()).use(listener)),
  async Fastify({ fastify }) {
    const app = Fastify()
    await app.register(fastify).ready()
    return app.server
  },
  Hono: ({ hono }) =>
    createServer(getRequestListener(new Hono().all('*', hono).fetch, { overrideGlobalObjects: false })),
}

describe.each(['local', 'remote'])('with a %s provider', (place) => {
  const [nodes, servers, clients] = [new TestNodes(), new WebServers(), new LeavingClients()]
  let gateway: Gateway

  beforeAll(async () => {
    const [web, back] = await nodes.startAll('web', 'back')
    await clients.provideSteps(shoal, back)
    const provider = place === 'local' ? web : back
    await clients.provideCheckout(shoal, provider)
    await Promise.all([web.waitForServices(['checkout']), provider.waitForServices(['steps'])])
    gateway = createGateway(web, [clients.contractOf(shoal)])
  })
  afterAll(() => servers.close().then(() => nodes.close()))

  describe.each(Object.entries(SERVERS))('behind %s', (_name, serve) => {
    let url = ''
    beforeAll(async () => {
      url = await servers.listen(await serve(gateway))
    })

    it('a POST handler sees its signal aborted, and its calls continue', async () => {
      expect(await clients.leave(url, 'POST /pay')).toEqual({ charge: 'done', seat: 'done' })
    })

    it.each([
      ['an idempotent GET route', 'GET /search'],
      ['a stream', 'POST /answer'],
      ['a long poll that passes its signal on', 'POST /poll'],
    ])('%s cancels its calls', async (_what, route) => {
      expect(await clients.leave(url, route)).toEqual({ charge: 'cancelled', seat: 'CANCELLED' })
    })
  })
})
