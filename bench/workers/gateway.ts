/**
 * The worker program of the `gateway` suite. A process is either the provider, or a gateway that makes the same calls
 * behind `gateway.listener` and behind a hand-written `node:http` handler.
 */

import { once } from 'node:events'
import { createServer, type IncomingMessage, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { z } from 'zod'
import { serveRequests } from '../../harness/serve-requests.ts'
import { createGateway } from '../../src/http/index.ts'
import { createNode, defineService, method } from '../../src/index.ts'

const Order = z.object({ id: z.int(), item: z.string(), count: z.int(), tags: z.array(z.string()) })
const Orders = defineService(
  'orders',
  { version: '1.0.0' },
  {
    get: method({ http: 'GET /orders/:id', input: z.object({ id: z.int() }), output: Order, idempotent: true }),
    place: method({ http: 'POST /orders', input: Order.omit({ id: true }), output: Order }),
  },
)

/** The ports of a gateway process: one pair without the `headers` option, and one pair with it. */
export type Ports = Readonly<Record<'open' | 'guarded', readonly [plain: number, gateway: number]>>

const [seed] = process.argv.slice(2)
const node = await createNode({
  cluster: 'gateway-bench',
  bind: '127.0.0.1:0',
  seeds: seed === undefined ? [] : [seed],
})

function jsonOf(request: IncomingMessage): Promise<never> {
  return new Promise<Buffer>((resolve, reject) => {
    const chunks: Buffer[] = []
    request.on('data', (chunk: Buffer) => chunks.push(chunk))
    request.on('end', () => resolve(Buffer.concat(chunks))).on('error', reject)
  }).then((bytes) => JSON.parse(bytes.toString()) as never)
}

/** The baseline: a hand-written handler without limits or cancellation. */
function plainHandler(hasUser: boolean): RequestListener {
  return async (request, response) => {
    try {
      const options = hasUser ? { headers: { user: request.headers.authorization ?? '' } } : undefined
      const order = await (request.method === 'GET'
        ? node.callCb(Orders, 'get', [{ id: Number(request.url?.slice('/orders/'.length)) }], options)
        : node.callCb(Orders, 'place', [await jsonOf(request)], options))
      const body = JSON.stringify(order)
      response
        .writeHead(200, { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) })
        .end(body)
    } catch {
      response.writeHead(500).end()
    }
  }
}

async function listen(listener: RequestListener): Promise<number> {
  const server = createServer(listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return (server.address() as AddressInfo).port
}

const handlers = {
  /** Makes this process the provider, and returns its gossip address. */
  async startProvider(): Promise<string> {
    await node.provide(Orders, {
      get: ({ id }) => ({ id, item: 'tea', count: 2, tags: ['green', 'loose'] }),
      place: (order) => ({ id: 1, ...order }),
    })
    return node.address
  },
  async startGateway(): Promise<Ports> {
    await node.waitForServices([Orders])
    const guarded = createGateway(node, [Orders], {
      headers: (request) => ({ user: request.headers.get('authorization') }),
    })
    return {
      open: [await listen(plainHandler(false)), await listen(createGateway(node, [Orders]).listener)],
      guarded: [await listen(plainHandler(true)), await listen(guarded.listener)],
    }
  },
  cpuUsage: (): NodeJS.CpuUsage => process.cpuUsage(),
}

export type GatewayRequests = typeof handlers

serveRequests(handlers)
