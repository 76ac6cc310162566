/** The shop service for the tests of `shoal/http`: its contract, its handlers, and web servers on loopback. */
import { once } from 'node:events'
import { createServer, type RequestListener, type Server } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { z } from 'zod'
import {
  type Contract,
  currentCall,
  defineService,
  type Method,
  method,
  type ServiceImpl,
  type Stream,
  stream,
} from '../../../src/index.ts'

export type Order = { id: number; item: string; count: number }
type ById = { id: number }
type Search = { ids: number[]; paid?: boolean | undefined; price?: { max: number } | undefined }
type Ticks = { count: number; after?: 'fail' | 'wait' | undefined }

export type ShopContract = Contract<{
  get: Method<[ById], Order>
  place: Method<[Omit<Order, 'id'>], Order>
  change: Method<[Order], Order>
  remove: Method<[ById], void>
  search: Method<[Search], Search>
  ticks: Stream<[Ticks], number>
  download: Stream<[{ chunks: number }], Uint8Array<ArrayBuffer>>
  upload: Method<[{ name: string }, AsyncIterable<Uint8Array>], { name: string; size: number }>
  wait: Method<[{ ms: number }], boolean>
  seen: Method<[], Record<string, string>>
  purge: Method<[], void>
}>

const byIdSchema = z.object({ id: z.int() })
const orderSchema = z.object({ id: z.int(), item: z.string(), count: z.int().min(1) }).meta({ id: 'Order' })
const searchSchema = z.object({
  ids: z.array(z.int()),
  paid: z.boolean().optional(),
  price: z.object({ max: z.number() }).optional(),
})
const ticksSchema = z.object({ count: z.int(), after: z.enum(['fail', 'wait']).optional() })

export const Shop: ShopContract = defineService(
  'shop',
  { version: '1.2.0', errors: { NO_ORDER: byIdSchema } },
  {
    get: method({
      http: { route: 'GET /orders/:id', errors: { NO_ORDER: 404 } },
      input: byIdSchema,
      output: orderSchema,
    }),
    place: method({
      http: { route: 'POST /orders', status: 201 },
      input: orderSchema.omit({ id: true }),
      output: orderSchema,
    }),
    change: method({ http: 'PUT /orders/:id', input: orderSchema, output: orderSchema }),
    remove: method({ http: 'DELETE /orders/:id', input: byIdSchema }),
    search: method({ http: 'GET /orders/search', input: searchSchema, output: searchSchema }),
    ticks: stream({ http: 'GET /ticks', input: ticksSchema, output: z.int() }),
    download: stream({ http: 'GET /download', input: z.object({ chunks: z.int() }), output: z.instanceof(Uint8Array) }),
    upload: method({
      http: { route: 'PUT /files/:name', maxBodyBytes: 4_000_000 },
      upload: true,
      input: z.object({ name: z.string() }),
      output: z.object({ name: z.string(), size: z.int() }),
    }),
    wait: method({ http: 'POST /wait', input: z.object({ ms: z.int() }), output: z.boolean() }),
    seen: method<[], Record<string, string>>({ http: 'GET /seen' }),
    purge: method(),
  },
)

export const CHUNK_BYTES = 65_536

/** Counters of what the handlers have done. */
export interface Counts {
  waiting: number
  cancelled: number
  chunks: number
  uploads: number
  brokenUploads: number
}

export function shop(): { counts: Counts; handlers: ServiceImpl<ShopContract> } {
  const counts = { waiting: 0, cancelled: 0, chunks: 0, uploads: 0, brokenUploads: 0 }
  /** Resolves with whether the call was cancelled meanwhile. */
  const wait = async (ms: number): Promise<boolean> => {
    const { signal } = currentCall()!
    counts.waiting++
    await pause(ms, undefined, { signal }).catch(() => {})
    if (signal.aborted) counts.cancelled++
    return signal.aborted
  }
  const handlers: ServiceImpl<ShopContract> = {
    get({ id }) {
      if (id === 404) throw Shop.errors['NO_ORDER']!({ id }, 'no such order')
      if (id === 500) throw Object.assign(new Error('the password is hunter2'), { code: 'SECRET', data: 'hunter2' })
      return { id, item: 'tea', count: 1 }
    },
    place: (order) => ({ id: 1, ...order }),
    change: (order) => order,
    remove() {},
    search: (search) => search,
    async *ticks({ count, after }) {
      for (let tick = 1; tick <= count; tick++) yield tick
      if (after === 'fail') throw new Error('the password is hunter2')
      if (after === 'wait') await wait(25_000)
    },
    async *download({ chunks }) {
      for (let left = chunks; left > 0; left--) yield new Uint8Array(CHUNK_BYTES).fill(++counts.chunks)
    },
    async upload({ name }, bytes) {
      let size = 0
      counts.uploads++
      try {
        for await (const chunk of bytes) size += chunk.length
      } catch (error) {
        counts.brokenUploads++
        throw error
      }
      return { name, size }
    },
    wait: ({ ms }) => wait(ms),
    seen: () => ({ ...currentCall()?.headers }),
    purge() {},
  }
  return { counts, handlers }
}

/** Owns the web servers of a test. `close` stops them and closes their connections. */
export class WebServers {
  readonly #servers: Server[] = []

  /** Resolves with the URL of the server. */
  async listen(given: RequestListener | Server): Promise<string> {
    const server = typeof given === 'function' ? createServer(given) : given
    this.#servers.push(server)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  async close(): Promise<void> {
    for (const server of this.#servers.splice(0)) {
      const closed = once(server.close(), 'close')
      server.closeAllConnections()
      await closed
    }
  }
}

export function json(body: unknown, method = 'POST'): RequestInit {
  return { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
}

/** Sends raw bytes, and resolves with everything that the server sends before it closes the connection. */
export async function exchange(url: string, bytes: string | Uint8Array): Promise<string> {
  const socket = connect(Number(new URL(url).port), '127.0.0.1')
  let text = ''
  socket.on('data', (chunk) => (text += String(chunk))).on('error', () => {}) // The server may reset after it responds.
  socket.write(bytes)
  await new Promise((resolve) => socket.once('close', resolve))
  return text
}
