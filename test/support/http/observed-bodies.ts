/** The table of request bodies that middleware observes on their way to the gateway, and the servers that run it. */
import { createHash, type Hash, randomBytes } from 'node:crypto'
import { EventEmitter } from 'node:events'
import type { RequestListener, Server, ServerResponse } from 'node:http'
import { createRequire } from 'node:module'
import { PassThrough, type Readable, Writable } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { getRequestListener, type HttpBindings } from '@hono/node-server'
import Fastify from 'fastify'
import { Hono } from 'hono'
import { afterAll, afterEach, beforeAll, expect } from 'vitest'
import { z } from 'zod'
import { createGateway, type Gateway, type GatewayOptions } from '../../../src/http/index.ts'
import { defineService, method, type ShoalNode, stream } from '../../../src/index.ts'
import { onFault, TestNodes } from '../nodes/test-nodes.ts'
import { json, WebServers } from './http-shop.ts'

const express = createRequire(import.meta.url)('express') // Express ships without types.
const Files = defineService(
  'files',
  { version: '1.0.0' },
  {
    add: method({ http: 'POST /files', upload: true, input: z.object({}), output: z.string() }),
    note: method({ http: 'POST /notes', input: z.object({ text: z.string() }), output: z.string() }),
    ignore: method({ http: 'POST /ignored', upload: true, input: z.object({}), output: z.string() }),
    reject: method({ http: 'POST /rejected', upload: true, input: z.object({}) }),
    progress: stream({ http: 'POST /progress', upload: true, input: z.object({ isRead: z.boolean() }) }),
    export: stream({ http: { route: 'GET /export', type: 'text/csv' } }),
  },
)

export const checksumOf = (content: string | Uint8Array): string => createHash('sha1').update(content).digest('hex')

export function listenerOfHono({ fetch }: { fetch: Parameters<typeof getRequestListener>[0] }): RequestListener {
  return getRequestListener(fetch, { overrideGlobalObjects: false })
}

/** The server waits for the middleware only if it returns a promise. */
type Middleware = (body: Readable, respond: (status: number) => void) => unknown
type Mount = (gateway: Gateway, middleware: Middleware) => RequestListener | Promise<Server>
export type ServerName = 'node:http' | 'Express' | 'Fastify' | 'Fastify with a replaced payload' | 'Hono'

const after = (result: unknown, next: () => void): unknown =>
  result instanceof Promise ? result.then(() => next()) : next()

const responderOf = (response: ServerResponse) => (status: number) => void response.writeHead(status).end()

const fastifyWith =
  (payloadOf: (raw: Readable) => Readable): Mount =>
  async (gateway, middleware) => {
    const app = Fastify().addHook('preParsing', (_request, reply, raw, done) => {
      const payload = payloadOf(raw)
      after(
        middleware(payload, (status) => void reply.code(status).send()),
        () => done(null, payload),
      )
    })
    await app.register(gateway.fastify).ready()
    return app.server
  }

export const SERVERS: Record<ServerName, Mount> = {
  'node:http': (gateway, middleware) => (request, response) =>
    after(middleware(request, responderOf(response)), () => gateway.listener(request, response)),
  Express: (gateway, middleware) =>
    express().use(
      (request: Readable, response: ServerResponse, next: () => void) =>
        after(middleware(request, responderOf(response)), next),
      gateway.listener,
    ),
  Fastify: fastifyWith((raw) => raw),
  'Fastify with a replaced payload': fastifyWith((raw) => raw.pipe(new PassThrough())),
  Hono: (gateway, middleware) => {
    const app = new Hono<{ Bindings: HttpBindings }>().use(async (context, next) => {
      await middleware(context.env.incoming, responderOf(context.env.outgoing))
      await next()
    })
    return listenerOfHono(app.all('*', gateway.hono))
  },
}

const OBSERVERS: Record<string, (body: Readable, hash: Hash) => unknown> = {
  'a data listener': (body, hash) => body.on('data', (chunk) => hash.update(chunk)),
  'a slow pipe': (body, hash) =>
    body
      .on('data', (chunk) => hash.update(chunk))
      .pipe(new Writable({ write: (_chunk, _encoding, done) => void setImmediate(done) })),
  setEncoding: (body, hash) => body.setEncoding('utf8').on('data', (text) => hash.update(text)),
}

interface Row {
  readonly server: ServerName
  readonly observer: string
  readonly format: string
  readonly size: number
  readonly handler: string
  readonly timing: string
}

const COLUMNS: { [Name in keyof Row]: readonly Row[Name][] } = {
  server: Object.keys(SERVERS) as ServerName[],
  observer: Object.keys(OBSERVERS),
  format: ['raw', 'chunked', 'multipart', 'JSON'],
  size: [100, 200_000, 1_500_000],
  handler: ['local', 'remote'],
  timing: ['at once', 'late'],
}

/** Returns every combination of the values of the columns. */
export function rowsOf<T>(columns: { [Name in keyof T]: readonly T[Name][] }): T[] {
  let rows: object[] = [{}]
  for (const [name, values] of Object.entries<readonly unknown[]>(columns))
    rows = rows.flatMap((row) => values.map((value) => ({ ...row, [name]: value })))
  return rows as T[]
}

function allRows(): Row[] {
  // Under Hono, the gateway needs a declared length to notice a loss, and Hono's own body stream
  // does not support `setEncoding`. The guide states both limits.
  return rowsOf<Row>(COLUMNS).filter(
    ({ server, format, observer }) => server !== 'Hono' || (format !== 'chunked' && observer !== 'setEncoding'),
  )
}

export const ROWS: Row[] = allRows()
export const ROW_TITLE = '$server with $observer loses no byte silently: $format, $size bytes, $handler, read $timing'

export function requestOf(format: string, text: string): RequestInit {
  if (format === 'JSON') return json({ text })
  if (format === 'URL-encoded') return { method: 'POST', body: new URLSearchParams({ text }) }
  if (format === 'raw') return { method: 'POST', body: text }
  if (format === 'chunked') return { method: 'POST', body: new Blob([text]).stream(), duplex: 'half' }
  const body = new FormData()
  if (format === 'multipart fields') body.append('text', text)
  else body.append('file', new Blob([text]), 'file.txt')
  return { method: 'POST', body }
}

async function readSlowly(bytes: AsyncIterable<Uint8Array>): Promise<string> {
  const chunks: Uint8Array[] = []
  await nextTurn()
  for await (const chunk of bytes) chunks.push(Buffer.from(await nextTurn(chunk))) // `setEncoding` yields strings.
  return checksumOf(Buffer.concat(chunks))
}

/** Two nodes, one of which provides the service. The constructor registers the hooks that start and close them. */
export class FileCluster {
  readonly servers: WebServers = new WebServers()
  readonly faults: string[] = []
  /** Emits the checksum of each note or file that a handler has received completely, as the event `stored`. */
  readonly handlers: EventEmitter = new EventEmitter()
  /** The download fails after its first row, when this promise resolves. */
  exportFailure: Promise<unknown> = Promise.resolve()
  #web!: ShoalNode
  #store!: ShoalNode

  constructor() {
    const nodes = new TestNodes()
    beforeAll(() => this.#start(nodes))
    afterEach(() => {
      this.faults.length = 0
      this.handlers.removeAllListeners()
      return this.servers.close()
    })
    afterAll(() => nodes.close())
  }

  async #start(nodes: TestNodes): Promise<void> {
    this.#web = await nodes.start('web')
    this.#store = await nodes.start('store')
    for (const node of [this.#web, this.#store]) onFault(node, ({ message }) => this.faults.push(message))
    const exportFailure = () => this.exportFailure
    const store = (checksum: string): string => {
      this.handlers.emit('stored', checksum)
      return checksum
    }
    await this.#store.provide(Files, {
      add: (_input, bytes) => readSlowly(bytes).then(store),
      note: ({ text }) => store(checksumOf(text)),
      async reject(_input, bytes) {
        for await (const _chunk of bytes) throw Object.assign(new Error('not an image'), { code: 'NOT_IMAGE' })
      },
      ignore: () => 'ignored',
      async *progress({ isRead }, bytes) {
        yield 'started'
        yield isRead ? await readSlowly(bytes) : 'ignored'
      },
      async *export() {
        yield 'january,100\n'
        await exportFailure()
        throw new Error('the database is gone')
      },
    })
    await this.#web.waitForServices([Files])
  }

  gateway(options: GatewayOptions = {}, handler = 'remote'): Gateway {
    return createGateway(handler === 'local' ? this.#store : this.#web, [Files], {
      maxBodyBytes: 2 ** 30,
      forms: true,
      ...options,
    })
  }

  async check({ server, observer, format, size, handler, timing }: Row): Promise<void> {
    const text = randomBytes(size / 2)
      .toString('hex')
      .replaceAll('00', 'é')
    const observed = createHash('sha1')
    const gateway = this.gateway(timing === 'late' ? { headers: () => nextTurn({}) } : {}, handler)
    const url = await this.servers.listen(
      await SERVERS[server](gateway, (body) => OBSERVERS[observer]?.(body, observed)),
    )
    const response = await fetch(url + (format === 'JSON' ? '/notes' : '/files'), requestOf(format, text))
    const result = await response.json()
    // The gateway does not pause a request of Hono, so it can only report a loss.
    if (server === 'Hono' && !response.ok) {
      expect(this.faults.join()).toContain('instead of c.env.incoming')
      return
    }
    expect(result).toBe(checksumOf(text))
    if (format === 'raw' || format === 'chunked') expect(observed.digest('hex')).toBe(result)
  }
}
