/** A client that stops reading a download does not keep its connection, whichever server sends the response. */
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import { connect, type Socket } from 'node:net'
import { getRequestListener } from '@hono/node-server'
import Fastify from 'fastify'
import { afterEach, expect, it, onTestFinished, vi } from 'vitest'
import { createGateway, type Gateway } from '../../../src/http/index.ts'
import { defineService, stream } from '../../../src/index.ts'
import { WebServers } from '../../support/http/http-shop.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const Files = defineService('files', { version: '1.0.0' }, { get: stream({ http: 'GET /file', timeout: 200 }) })
const SERVERS: Record<string, (gateway: Gateway) => Server | Promise<Server>> = {
  'node:http': ({ listener }) => createServer(listener),
  'the Fetch API': ({ fetch }) => createServer(getRequestListener(fetch, { overrideGlobalObjects: false })),
  async Fastify({ fastify }) {
    const app = Fastify()
    await app.register(fastify).ready()
    return app.server
  },
}

const nodes = new TestNodes()
const servers = new WebServers()
afterEach(async () => {
  await servers.close()
  await nodes.close()
  vi.restoreAllMocks()
})

it.each(Object.entries(SERVERS))(
  '%s disconnects a client that does not read within the timeout',
  async (_name, serve) => {
    vi.spyOn(console, 'error').mockImplementation(() => {}) // Hono logs a failing body.
    const node = (await nodes.start('files')).on('fault', () => {})
    const chunk = new Uint8Array(1_000_000)
    await node.provide(Files, {
      async *get() {
        for (;;) yield chunk
      },
    })
    const server = await serve(createGateway(node, [Files]))
    const { port } = new URL(await servers.listen(server))
    const client = connect(Number(port), '127.0.0.1').on('error', () => {})
    onTestFinished(() => void client.destroy())
    client.write('GET /file HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n')
    const [connection] = (await once(server, 'connection')) as [Socket]
    await until('the server has closed the connection', () => connection.destroyed)
    expect(connection.bytesWritten).toBeGreaterThan(0)
  },
)
