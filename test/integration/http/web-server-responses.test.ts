/** Shuts a web server down under each kind of response, over HTTP/1.1 and HTTP/2, with a slow client. */
import { once } from 'node:events'
import { createServer, type IncomingMessage, request as requestHttp1, type ServerResponse } from 'node:http'
import { connect, createServer as createHttp2Server } from 'node:http2'
import type { AddressInfo, Server } from 'node:net'
import type { Readable, Writable } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { type CloseOnSignalOptions, closeOnSignal } from '../../../src/index.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

/** More than the socket buffers of the OS can hold. */
const LARGE = Buffer.alloc(24_000_000)
const CHUNK = 'data: word\n\n'
const EVENTS = 'text/event-stream'
const DRAIN_MS = 60_000

type Headers = Record<string, string>

interface Exchange {
  readonly upload: Writable
  readonly download: Promise<Readable>
}

interface Scenario {
  readonly name: string
  /** `later` resolves well into the drain, when the client finishes its upload and continues to read. */
  readonly respond: (request: IncomingMessage, response: ServerResponse, later: Promise<void>) => unknown
  readonly bytes: number
  readonly uploadHeaders?: Headers
  readonly options?: CloseOnSignalOptions
  readonly faults?: readonly string[]
}

function large(type: string): Scenario['respond'] {
  return (request, response) =>
    request.resume().on('end', () => response.writeHead(200, { 'content-type': type }).end(LARGE))
}

function twoChunks(type: string): Scenario['respond'] {
  return async (request, response, later) => {
    Object.assign(request.resume(), { method: 'PUT', url: '/rewritten' }) // as routers do
    response.writeHead(200, { 'content-type': type }).write(CHUNK)
    await later
    if (!response.writableEnded) response.end(CHUNK)
  }
}

function echo(request: IncomingMessage, response: ServerResponse): void {
  const chunks: Buffer[] = []
  request.on('data', (chunk) => chunks.push(chunk)).on('end', () => response.end(Buffer.concat(chunks)))
}

const BOTH = 2 * CHUNK.length
const SCENARIOS: readonly Scenario[] = [
  { name: 'finishes a large response that has ended', respond: large('text/plain'), bytes: LARGE.length },
  { name: 'finishes a large event stream that has ended', respond: large(EVENTS), bytes: LARGE.length },
  { name: 'finishes a streamed response', respond: twoChunks('text/plain'), bytes: BOTH },
  { name: 'finishes an upload', respond: echo, uploadHeaders: {}, bytes: BOTH },
  {
    name: 'finishes an upload that expects 100 Continue',
    respond: echo,
    uploadHeaders: { expect: '100-continue' },
    bytes: BOTH,
  },
  { name: 'finishes the event stream of a POST by default', respond: twoChunks(EVENTS), bytes: BOTH },
  {
    name: 'ends an event stream early with drainEventStreams: false',
    respond: twoChunks(EVENTS),
    options: { drainEventStreams: false },
    bytes: CHUNK.length,
  },
  {
    name: 'finishes an event stream with drainEventStreams',
    respond: twoChunks(EVENTS),
    options: { drainEventStreams: true },
    bytes: BOTH,
  },
  {
    name: 'finishes an event stream that is chosen by its original method and URL',
    respond: twoChunks(EVENTS),
    options: { drainEventStreams: ({ method, url }) => method === 'POST' && url === '/chat?id=1' },
    bytes: BOTH,
  },
  {
    name: 'ends an event stream early that is not chosen',
    respond: twoChunks(EVENTS),
    options: { drainEventStreams: () => false },
    bytes: CHUNK.length,
  },
  {
    name: 'finishes an event stream and emits a fault if drainEventStreams throws',
    respond: twoChunks(EVENTS),
    options: { drainEventStreams: ({ url }) => new URL(url).pathname === '/chat' },
    bytes: BOTH,
    faults: [expect.stringContaining('drainEventStreams')],
  },
  {
    name: 'finishes an event stream and emits a fault if drainEventStreams rejects',
    respond: twoChunks(EVENTS),
    options: { drainEventStreams: () => Promise.reject(new Error('broken')) as never },
    bytes: BOTH,
    faults: [expect.stringContaining('drainEventStreams')],
  },
]

function sendHttp1(origin: string, headers: Headers): Exchange {
  const upload = requestHttp1(`${origin}/chat?id=1`, { method: 'POST', headers })
  onTestFinished(() => void upload.destroy())
  return { upload, download: once(upload, 'response').then(([response]) => response) }
}

function sendHttp2(origin: string, headers: Headers): Exchange {
  const session = connect(origin).on('error', () => {})
  onTestFinished(() => session.destroy())
  const upload = session.request({ ':method': 'POST', ':path': '/chat?id=1', ...headers })
  return { upload, download: once(upload, 'response').then(() => upload) }
}

/** Advances virtual time in steps, between which the real sockets make progress. */
async function advanceUntil(isDone: () => boolean): Promise<void> {
  while (!isDone()) {
    await vi.advanceTimersByTimeAsync(50)
    await nextTurn()
  }
}

/**
 * Stalls a large body until `later`, and reads its first half slowly. The end of a body is read at once, because the
 * HTTP/2 client of Node.js 26 fails a complete stream that is still unread when its session closes.
 */
async function readSlowly(download: Readable, later: Promise<void>): Promise<number> {
  let bytes = 0
  for await (const chunk of download) {
    bytes += chunk.length
    if (bytes > BOTH && bytes < LARGE.length / 2) await later.then(() => nextTurn())
  }
  return bytes
}

const nodes = new TestNodes()

afterEach(async () => {
  vi.useRealTimers()
  await nodes.close()
})

describe.each([
  { protocol: 'HTTP/1.1', create: (): Server => createServer(), send: sendHttp1 },
  { protocol: 'HTTP/2', create: (): Server => createHttp2Server(), send: sendHttp2 },
])('a shutdown over $protocol', ({ create, send }) => {
  it.each(SCENARIOS.map((each) => [each.name, each] as const))(
    '%s',
    async (_name, { respond, bytes, uploadHeaders, options, faults = [] }) => {
      const node = await nodes.start('gateway')
      const report = vi.spyOn(node, 'report').mockImplementation(() => {})
      let proceed = (): void => {}
      const later = new Promise<void>((resolve) => (proceed = resolve))
      const server = create()
      const handle = (request: IncomingMessage, response: ServerResponse): void => {
        respond(request, response, later)
        server.emit('handled')
      }
      await once(server.on('request', handle).listen(0, '127.0.0.1'), 'listening')
      onTestFinished(() => void server.close())
      onTestFinished(closeOnSignal(node, ['SIGUSR2'], { server, exit: false, delay: 0, drain: DRAIN_MS, ...options }))
      server.on('checkContinue', (request, response) => {
        response.writeContinue()
        handle(request, response)
      })

      const { upload, download } = send(
        `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
        uploadHeaders ?? {},
      )
      const received = download.then((body) => readSlowly(body, later)).catch(String)
      if (uploadHeaders === undefined) upload.end()
      else upload.write(CHUNK)
      await (uploadHeaders === undefined ? download : once(server, 'handled'))

      vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'], shouldClearNativeTimers: true })
      const listeners = process.listenerCount('SIGUSR2')
      process.emit('SIGUSR2', 'SIGUSR2')
      await advanceUntil(() => !server.listening)
      const drainStart = Date.now()
      await advanceUntil(() => Date.now() - drainStart > 2_000)
      proceed()
      if (uploadHeaders !== undefined) upload.end(CHUNK)
      const outcome = await received
      await advanceUntil(() => process.listenerCount('SIGUSR2') < listeners)

      expect(outcome).toBe(bytes)
      expect(report.mock.calls.map(([fault]) => fault.message)).toEqual(faults)
    },
  )
})

it('closeOnSignal rejects a drainEventStreams that is neither a boolean nor a function', async () => {
  const node = await nodes.start('gateway')
  expect(() => closeOnSignal(node, { drainEventStreams: '/chat' as never })).toThrow('true, false or a function')
})
