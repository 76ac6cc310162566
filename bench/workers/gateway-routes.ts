/**
 * A server of the `gateway` suite's comparison with Fastify. A process runs one server: the gateway with its
 * provider in the same process, or Fastify. Both run the same handlers, and validate input and output with the same
 * zod schemas.
 */

import { once } from 'node:events'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import { Readable } from 'node:stream'
import 'zod/compile'
import { z } from 'zod'
import { serveRequests } from '../../harness/serve-requests.ts'
import { createGateway } from '../../src/http/index.ts'
import { createNode, defineService, method, stream } from '../../src/index.ts'

const UPLOAD_BYTES_MAX = 2 ** 30

const Id = z.object({ id: z.coerce.number().int() })
const Line = z.object({ sku: z.string(), title: z.string(), count: z.int(), price: z.number() })
const NewOrder = z.object({ customer: z.string(), note: z.string().nullable(), lines: z.array(Line) })
const Order = NewOrder.extend({ id: z.int() })
const Readings = z.object({ readings: z.array(z.object({ at: z.coerce.date(), value: z.number() })) })
const Title = z.object({ title: z.string() })
const Count = z.object({ count: z.int() })

const Shop = defineService(
  'shop',
  { version: '1.0.0' },
  {
    get: method({ http: 'GET /orders/:id', input: Id, output: Order, idempotent: true }),
    place: method({ http: 'POST /orders', input: NewOrder, output: Order }),
    lines: stream({ http: 'GET /lines/:id', input: Id, output: Line }),
    record: method({ http: 'POST /readings', input: Readings, output: Count }),
    store: method({
      http: { route: 'POST /files', maxBodyBytes: UPLOAD_BYTES_MAX },
      upload: true,
      input: Title,
      output: Count,
    }),
  },
)

const lineOf = (count: number): z.infer<typeof Line> => ({ sku: 'tea-1', title: 'Green tea', count, price: 4.5 })

const shop = {
  get: ({ id }: z.infer<typeof Id>) => ({ id, customer: 'ada', note: null, lines: [lineOf(2)] }),
  place: (order: z.infer<typeof NewOrder>) => ({ id: 1, ...order }),
  /** The ID is also the number of lines. */
  async *lines({ id }: z.infer<typeof Id>) {
    for (let count = 0; count < id; count++) yield lineOf(count)
  },
  record: ({ readings }: z.infer<typeof Readings>) => ({ count: readings.filter(({ at }) => at.getTime() > 0).length }),
  async store(_title: z.infer<typeof Title>, chunks: AsyncIterable<Uint8Array>) {
    let count = 0
    for await (const chunk of chunks) count += chunk.length
    return { count }
  },
}

async function startGateway(): Promise<number> {
  const node = await createNode({ cluster: 'gateway-bench', bind: '127.0.0.1:0', seeds: [] })
  await node.provide(Shop, shop)
  const server = createServer(createGateway(node, [Shop]).listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return (server.address() as AddressInfo).port
}

async function startFastify(): Promise<number> {
  // These packages require modules at run time, so they cannot be bundled.
  const require = createRequire(import.meta.url)
  const app = (require('fastify') as typeof import('fastify')).fastify()
  const multipart = require('@fastify/multipart') as typeof import('@fastify/multipart')
  await app.register(multipart.default, { limits: { fileSize: UPLOAD_BYTES_MAX } })
  async function* jsonLinesOf(lines: AsyncIterable<unknown>): AsyncGenerator<string> {
    for await (const line of lines) yield `${JSON.stringify(Line.parse(line))}\n`
  }
  app.get('/orders/:id', async ({ params }) => Order.parse(shop.get(Id.parse(params))))
  app.post('/orders', async ({ body }) => Order.parse(shop.place(NewOrder.parse(body))))
  app.get('/lines/:id', ({ params }, reply) =>
    reply.type('application/x-ndjson').send(Readable.from(jsonLinesOf(shop.lines(Id.parse(params))))),
  )
  app.post('/readings', async ({ body }) => Count.parse(shop.record(Readings.parse(body))))
  app.post('/files', async (request) => {
    const part = await request.file()
    if (part === undefined) throw new Error('the form has no file')
    const { value: title } = part.fields['title'] as { readonly value: unknown }
    return Count.parse(await shop.store(Title.parse({ title }), part.file))
  })
  await app.listen({ port: 0, host: '127.0.0.1' })
  return (app.server.address() as AddressInfo).port
}

const handlers = {
  /** Returns the port. */
  start: (server: 'gateway' | 'Fastify'): Promise<number> => (server === 'gateway' ? startGateway() : startFastify()),
  cpuUsage: (): NodeJS.CpuUsage => process.cpuUsage(),
}

export type RoutesRequests = typeof handlers

serveRequests(handlers)
