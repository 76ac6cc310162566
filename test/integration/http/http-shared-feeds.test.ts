/** Shared feeds on the sockets of each web server, where items can bypass the framework's streams. */
import { once } from 'node:events'
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http'
import { connect, createServer as createHttp2Server } from 'node:http2'
import { createRequire } from 'node:module'
import { type AddressInfo, connect as connectTcp, type Server, type Socket } from 'node:net'
import { PassThrough, type Readable, Transform } from 'node:stream'
import { getRequestListener } from '@hono/node-server'
import Fastify, { type FastifyRequest } from 'fastify'
import { Hono } from 'hono'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { createGateway } from '../../../src/http/index.ts'
import { closeOnSignal, type ShoalNode } from '../../../src/index.ts'
import { collect, EVENTS, FeedSource, Feeds, feedCounts, LINES, suspended } from '../../support/http/feed-source.ts'
import { onFault, TestNodes } from '../../support/nodes/test-nodes.ts'

const express = createRequire(import.meta.url)('express') // Express ships without types.
const nodes = new TestNodes()
const cleanups: (() => unknown)[] = []
let node: ShoalNode
let source: FeedSource
let gateway: ReturnType<typeof createGateway>

beforeEach(async () => {
  node = await nodes.start('gateway')
  onFault(node, () => {})
  vi.spyOn(console, 'error').mockImplementation(() => {}) // Hono logs each aborted response.
  cleanups.push(() => vi.restoreAllMocks())
  source = new FeedSource()
  await source.provide(node)
  gateway = createGateway(node, [Feeds])
})
afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) cleanup()
  await nodes.close()
})

const until = (check: () => void): Promise<void> => vi.waitFor(check, { timeout: 10_000, interval: 2 })

async function fastifyServer(onSend?: (body: Readable, request: FastifyRequest) => Readable): Promise<Server> {
  const app = Fastify()
  if (onSend) app.addHook('onSend', async (request, _reply, body) => body && onSend(body as Readable, request))
  await app.register(gateway.fastify).ready()
  return app.server
}

/** Returns a function that requests the feed, and resolves with the unread body. */
async function listen(server: Server) {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  cleanups.push(() => server.close())
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const session = 'updateSettings' in server ? connect(url) : undefined
  return async (headers: Record<string, string> = EVENTS, method = 'GET'): Promise<Readable> => {
    const stream = session?.request({ ...headers, ':path': '/1', ':method': method })
    const sent = stream ?? request(`${url}/1`, { headers, method }).end()
    cleanups.push(() => (session ?? sent).destroy())
    const [response] = await once(sent, 'response')
    return stream ?? response
  }
}

async function sendTo(viewer: { text: string }, items: readonly string[]): Promise<void> {
  for (const item of items) {
    source.send(item)
    await until(() => expect(viewer.text.includes(item)).toBe(true))
  }
}

const SERVERS: Record<string, () => Server | Promise<Server>> = {
  'node:http': () => createServer(gateway.listener),
  'node:http2': () => createHttp2Server(gateway.listener as never),
  Express: () => createServer(express().use(gateway.listener)),
  Fastify: () => fastifyServer(),
  'Fastify with an onSend hook': () => fastifyServer((body) => body.pipe(new PassThrough())),
  'Fastify with HTTP/2': async () => {
    const app = Fastify({ http2: true })
    await app.register(gateway.fastify).ready()
    return app.server
  },
  Hono: () =>
    createServer(getRequestListener(new Hono().all('*', gateway.hono).fetch, { overrideGlobalObjects: false })),
}

describe.each(Object.entries(SERVERS))('a shared feed under %s', (_name, create) => {
  it('sends each item once, and the end, after other viewers have left', async () => {
    const open = await listen(await create())
    const [leaving, viewer] = [await open(), collect(await open())]
    await open(EVENTS, 'HEAD')
    leaving.destroy()
    await until(() => expect(feedCounts(node)).toEqual([1, 1]))
    await sendTo(viewer, ['one', 'two'])
    source.send('last')
    source.send(null)
    await until(() =>
      expect(viewer.text).toMatch(/^data: 0\n\ndata: "one"\n\ndata: "two"\n\ndata: "last"\n\nevent: end.*<end>$/s),
    )
    expect([source.calls.length, feedCounts(node)]).toEqual([1, [0, 0]])
  })

  it('aborts NDJSON after an error', async () => {
    const open = await listen(await create())
    const viewer = collect(await open(LINES))
    await sendTo(viewer, ['one'])
    source.send(suspended())
    await until(() => expect(viewer.text).toMatch(/^0\n"one"\n\{"error".*\n<aborted>$/))
  })

  it('skips items for a stalled viewer, which then catches up in order', async () => {
    const open = await listen(await create())
    const [stalled, fast] = [await open(), collect(await open())]
    // Together, the items are larger than the socket buffers of the OS.
    for (let index = 1; index <= 40; index++) {
      fast.text = ''
      source.send(['x'.repeat(500_000), index])
      await until(() => expect(fast.text.slice(-10)).toContain(`,${index}]`))
    }
    const slow = collect(stalled)
    await until(() => expect(slow.text.slice(-10)).toContain(',40]'))
    const indexes = [...slow.text.matchAll(/,(\d+)\]/g)].map(([, index]) => Number(index))
    expect(indexes.length).toBeLessThan(40)
    expect(indexes).toEqual([...new Set(indexes)].sort((a, b) => a - b))
  })

  it('ends during a graceful shutdown of its server', async () => {
    const server = await create()
    cleanups.push(closeOnSignal(node, ['SIGUSR2'], { server: server as never, exit: false, delay: 0, drain: 1_000 }))
    const viewer = collect(await (await listen(server))())
    process.emit('SIGUSR2', 'SIGUSR2')
    await until(() => expect([viewer.text, source.calls[0]?.signal?.aborted]).toEqual(['data: 0\n\n<end>', true]))
  })
})

describe.each(['node:http', 'Express', 'Fastify'])('the socket of a viewer under %s', (name) => {
  it('gets events and NDJSON in chunked encoding', async () => {
    const open = await listen((await SERVERS[name]?.()) as Server)
    const responses = [await open(), await open(LINES)] as IncomingMessage[]
    expect(responses.map(({ headers }) => headers['transfer-encoding'])).toEqual(['chunked', 'chunked'])
  })

  it('closes after its events, so that it cannot delay the close of the server', async () => {
    const open = await listen((await SERVERS[name]?.()) as Server)
    const response = (await open({ ...EVENTS, connection: 'keep-alive' })) as IncomingMessage
    expect(response.headers.connection).toBe('close')
  })

  // This test fails if a version of Node.js makes the gateway fall back to `response.write`.
  it('gets each item in one write', async () => {
    const server = (await SERVERS[name]?.()) as Server
    const connected = once(server, 'connection')
    const viewer = collect(await (await listen(server))())
    await sendTo(viewer, ['one'])
    const write = vi.spyOn((await connected)[0] as Socket, 'write')
    await sendTo(viewer, ['twö'])
    expect(write.mock.calls.map(([bytes]) => String(bytes))).toEqual(['e\r\ndata: "twö"\n\n\r\n'])
  })
})

describe('the response of a viewer', () => {
  it('gets no item after other code has ended it', async () => {
    const server = createServer(gateway.listener)
    const requested = once(server, 'request')
    const open = await listen(server)
    const [ended, other] = [collect(await open()), collect(await open())]
    await sendTo(other, ['one'])
    const response = (await requested)[1] as ServerResponse
    const errors: unknown[] = []
    response.on('error', (error) => errors.push(error))
    // While the socket holds back its writes, the response has ended but has not closed.
    const { socket } = response
    const held = vi.spyOn(socket as Socket, 'write').mockImplementation(() => true)
    response.end()
    const writes = held.mock.calls.length
    await sendTo(other, ['two'])
    expect([held.mock.calls.length - writes, errors, ended.text.includes('two')]).toEqual([0, [], false])
  })
})

it('sends a client of HTTP/1.0 the items without chunked encoding', async () => {
  const server = createServer(gateway.listener)
  await listen(server)
  const socket = connectTcp((server.address() as AddressInfo).port, '127.0.0.1')
  cleanups.push(() => socket.destroy())
  socket.write('GET /1 HTTP/1.0\r\naccept: text/event-stream\r\n\r\n')
  const viewer = collect(socket)
  await until(() => expect(viewer.text).toContain('data: 0'))
  await sendTo(viewer, ['one', 'two'])
  expect(viewer.text).toMatch(/\r\n\r\ndata: 0\n\ndata: "one"\n\ndata: "two"\n\n$/)
})

it("lets no item overtake an item that waits in Fastify's stream", async () => {
  const bodies: Readable[] = []
  const open = await listen(await fastifyServer((body) => bodies[bodies.push(body) - 1] as Readable))
  const [held, other] = [collect(await open(LINES)), collect(await open(LINES))]
  await sendTo(held, ['one'])
  const [body] = bodies
  body?.pause().unshift('"waiting"\n')
  await sendTo(other, ['two'])
  body?.resume()
  await until(() => expect(held.text).toBe('0\n"one"\n"waiting"\n"two"\n'))
})

it('shows every item to an onSend hook that listens to the stream', async () => {
  let seen = ''
  const open = await listen(await fastifyServer((body) => body.pause().on('data', (chunk) => (seen += chunk))))
  await sendTo(collect(await open(LINES)), ['one', 'two'])
  expect(seen).toBe('0\n"one"\n"two"\n')
})

const mask = (chunk: Buffer): Buffer => chunk.fill('*', 0, 1)
const maskStream = (): Transform => new Transform({ transform: (chunk, _encoding, done) => done(null, mask(chunk)) })

function maskWrites({ headers }: IncomingMessage, response: ServerResponse, next: () => void): void {
  const write = response.write.bind(response)
  if (headers['guest']) response.write = (chunk) => write(mask(chunk))
  next()
}

it.each([
  ['an onSend hook', () => fastifyServer((body, { headers }) => (headers['guest'] ? body.pipe(maskStream()) : body))],
  ['Express middleware', async () => createServer(express().use(maskWrites, gateway.listener))],
])('lets %s change the chunks of one viewer in place', async (_name, create) => {
  const open = await listen(await create())
  const [guest, member] = [collect(await open({ ...LINES, guest: 'yes' })), collect(await open(LINES))]
  source.send(123)
  await until(() => expect([guest.text, member.text]).toEqual(['*\n*23\n', '0\n123\n']))
})
