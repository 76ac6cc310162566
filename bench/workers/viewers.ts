/** A server of the `viewers` suite: the publisher of a state, or its HTTP gateway. It needs `--expose-gc`. */
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import { z } from 'zod'
import { serveRequests } from '../../harness/serve-requests.ts'
import { createGateway } from '../../src/http/index.ts'
import { createNode, defineService, stream } from '../../src/index.ts'
import { keyedState, memoryStore } from '../../src/keyed/index.ts'

export type Adapter = 'listener' | 'fastify' | 'fetch'

type FetchHandler = (request: Request) => Promise<Response>

/** What `peers/redis/feed.mjs` provides. */
interface RedisFeed {
  publish(state: object): Promise<void>
  listener(): Promise<RequestListener>
  fastifyPlugin(): Promise<unknown>
  fetchHandler(): Promise<FetchHandler>
  serverCpuUs(): Promise<number>
}

/** About 2 KB in JSON. */
const BIDS = Array.from({ length: 32 }, (_, i) => ({
  bidder: `bidder-${1_000 + i}`,
  cents: 10_000 + 250 * i,
  placedAt: 1_700_000_000_000 + 1_000 * i,
}))
const feedOf = (route: `GET /${string}`, shared: boolean) =>
  stream({
    http: { route, shared },
    input: z.object({ id: z.string() }),
    key: ({ id }) => id,
    timeout: Number.POSITIVE_INFINITY,
    window: 1,
  })
const Lots = defineService(
  'lots',
  { version: '1.0.0' },
  { shared: feedOf('GET /shared/:id', true), unshared: feedOf('GET /unshared/:id', false) },
)

// Fastify requires modules at run time, which fails in an ESM bundle.
const load = createRequire(import.meta.url)
const startNode = (seeds: string[]) => createNode({ cluster: 'viewers', bind: '127.0.0.1:0', seeds })
let publish: (state: object) => Promise<unknown>
let redis: RedisFeed

async function listen(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

const listenWithHono = (handler: FetchHandler): Promise<string> =>
  listen(load('@hono/node-server').getRequestListener(handler))
const listenWithFastify = (plugin: unknown): Promise<string> =>
  load('fastify')().register(plugin).listen({ host: '127.0.0.1', port: 0 })

const handlers = {
  /** Returns the gossip address. */
  async startProvider(key: string): Promise<string> {
    const node = await startNode([])
    const lots = keyedState<object>(node, Lots, { store: memoryStore() })
    await node.provide(Lots, { shared: ({ id }) => lots.watch(id), unshared: ({ id }) => lots.watch(id) })
    publish = (state) => lots.update(key, () => state)
    return node.address
  },

  /** Returns the origin of the HTTP server. */
  async startGateway(seed: string, adapter: Adapter): Promise<string> {
    const node = await startNode([seed])
    await node.waitForServices([Lots])
    const gateway = createGateway(node, [Lots])
    if (adapter === 'listener') return listen(gateway.listener)
    if (adapter === 'fetch') return listenWithHono(gateway.fetch)
    return listenWithFastify(gateway.fastify)
  },

  async connectRedis(moduleUrl: string, port: number, key: string): Promise<void> {
    redis = (await import(moduleUrl)).connectRedis(port, key)
    publish = redis.publish
  },

  /** Returns the origin of the HTTP server. */
  async startRedisGateway(adapter: Adapter): Promise<string> {
    if (adapter === 'listener') return listen(await redis.listener())
    if (adapter === 'fetch') return listenWithHono(await redis.fetchHandler())
    return listenWithFastify(await redis.fastifyPlugin())
  },

  redisCpuUs: (): Promise<number> => redis.serverCpuUs(),

  publish: async (count: number): Promise<void> => void (await publish({ count, bids: BIDS })),

  cpuUs(): number {
    const { user, system } = process.cpuUsage()
    return user + system
  },

  heapBytes(): number {
    for (let i = 0; i < 2; i++) globalThis.gc?.()
    return process.memoryUsage().heapUsed
  },
}

export type FeedRequests = typeof handlers

serveRequests(handlers)
