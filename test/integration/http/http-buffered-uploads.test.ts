/** Tests uploads that a framework passes to the gateway as one chunk, which is too large for one stream item. */
import { randomBytes } from 'node:crypto'
import { createRequire } from 'node:module'
import { buffer } from 'node:stream/consumers'
import Fastify from 'fastify'
import { afterEach, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../src/http/index.ts'
import { defineService, method } from '../../../src/index.ts'
import { WebServers } from '../../support/http/http-shop.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const express = createRequire(import.meta.url)('express') // Express ships without types.
const http = { route: 'POST /files', maxBodyBytes: 50e6 } as const
const add = method({ http, upload: true, input: z.object({}), output: z.string(), timeout: 60_000 })
const Files = defineService('files', { version: '1.0.0' }, { add })

const nodes = new TestNodes()
const servers = new WebServers()
afterEach(() => Promise.all([servers.close(), nodes.close()]))

async function start(size: number) {
  const body = randomBytes(size)
  const options = { loadShedding: false } as const
  const [storage, web] = [await nodes.start('storage', options), await nodes.start('web', options)]
  await storage.provide(Files, {
    add: async (_, chunks) => ((await buffer(chunks)).equals(body) ? 'whole' : 'damaged'),
  })
  await web.waitForServices([Files])
  const request = { method: 'POST', headers: { 'content-type': 'application/octet-stream' }, body } as const
  return { gateway: createGateway(web, [Files]), request }
}

it.each([2 ** 24, 20e6])('a remote handler receives an upload of %i bytes behind express.raw()', async (size) => {
  const { gateway, request } = await start(size)
  const url = await servers.listen(express().use(express.raw({ limit: '50mb' }), gateway.listener))
  expect(await (await fetch(`${url}/files`, request)).json()).toBe('whole')
})

it("a remote handler receives an upload of 20 MB from Fastify's inject()", async () => {
  const { gateway, request } = await start(20e6)
  const app = Fastify()
  onTestFinished(() => app.close())
  await app.register(gateway.fastify)
  expect((await app.inject({ ...request, url: '/files' })).json()).toBe('whole')
})
