/** What the shutdown of an HTTP server does to each kind of connection, with in-memory connections in virtual time. */
import { once } from 'node:events'
import { createServer, type Server, type ServerResponse } from 'node:http'
import { Duplex, PassThrough } from 'node:stream'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { WebServer } from '../../../../src/node/shutdown/web-server.ts'

const DRAIN_MS = 10_000

let server: Server
let webServer: WebServer
let connection: Duplex
let received: string
let hasStopped: boolean

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setImmediate', 'performance'] })
  received = ''
  hasStopped = false
  server = createServer()
  webServer = new WebServer(server)
  connection = new Duplex({
    read: () => {},
    write: (chunk, _encoding, done) => {
      received += String(chunk)
      done()
    },
  })
  server.emit('connection', connection)
})
afterEach(() => {
  connection.destroy()
  webServer.release()
  vi.useRealTimers()
})

async function sendRequest(): Promise<ServerResponse> {
  const arrived = once(server, 'request')
  connection.push('GET / HTTP/1.1\r\nhost: shop\r\n\r\n')
  const [, response] = await arrived
  return response
}

async function stopAndAdvance(ms: number): Promise<void> {
  void webServer.stop({ delayMs: 0, drainMs: DRAIN_MS }).then(() => {
    hasStopped = true
  })
  await vi.advanceTimersByTimeAsync(ms)
}

it('a shutdown closes a connection that has never sent a request, without waiting for the drain timeout', async () => {
  await stopAndAdvance(1_000)
  expect([hasStopped, connection.destroyed]).toEqual([true, true])
})

it('a shutdown closes an upgraded connection without waiting for the drain timeout', async () => {
  const upgraded = once(server, 'upgrade')
  connection.push('GET / HTTP/1.1\r\nhost: shop\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n')
  await upgraded
  await stopAndAdvance(1_000)
  expect([hasStopped, connection.destroyed]).toEqual([true, true])
})

it.each(['before', 'just after'])(
  'a request that arrives %s the start of a shutdown is answered with "connection: close"',
  async (when) => {
    const early = when === 'before' ? await sendRequest() : undefined
    await stopAndAdvance(50)
    const response = early ?? (await sendRequest())
    await vi.advanceTimersByTimeAsync(DRAIN_MS / 2)
    expect([hasStopped, connection.destroyed]).toEqual([false, false])
    response.end('answer')
    await vi.advanceTimersByTimeAsync(1_000)
    expect(received).toMatch(/connection: close\r\n.*answer$/s)
    expect([hasStopped, connection.destroyed]).toEqual([true, true])
  },
)

it('a shutdown closes the connection of an unanswered request after the drain timeout', async () => {
  await sendRequest()
  await stopAndAdvance(DRAIN_MS - 1)
  expect([hasStopped, connection.destroyed]).toEqual([false, false])
  await vi.advanceTimersByTimeAsync(1_000)
  expect([hasStopped, connection.destroyed]).toEqual([true, true])
})

it('a shutdown ends an event stream with its final chunk, without waiting for the drain timeout', async () => {
  const response = await sendRequest()
  response.writeHead(200, { 'content-type': 'text/event-stream' }).write('data: 1\n\n')
  await stopAndAdvance(1_000)
  expect(received).toContain('data: 1\n\n\r\n0\r\n\r\n')
  expect([hasStopped, connection.destroyed]).toEqual([true, true])
})

it('a shutdown accepts the connections in the listen backlog before it closes the server', async () => {
  let backlog = 5
  const close = vi.spyOn(server, 'close').mockImplementation(() => server)
  // Node.js accepts one connection in each turn of the event loop.
  const acceptNext = (): void => {
    if (backlog === 0 || close.mock.calls.length > 0) return
    backlog--
    server.emit('connection', new PassThrough())
    setTimeout(() => setImmediate(acceptNext), 0)
  }
  setImmediate(acceptNext)
  await stopAndAdvance(1_000)
  expect([hasStopped, close.mock.calls.length, backlog]).toEqual([true, 1, 0])
})

it('closes an idle connection at once while an ended response is still being sent on another', async () => {
  server.emit('listening') // makes Node.js track idle connections
  const [idle, slow] = [true, false].map(
    (reads) => new Duplex({ read: () => {}, write: (_chunk, _encoding, done) => reads && done() }),
  ) as [Duplex, Duplex]
  for (const each of [idle, slow]) {
    connection = each
    server.emit('connection', connection)
    const response = await sendRequest()
    response.end('answer')
  }
  await stopAndAdvance(1_000)
  expect([idle.destroyed, slow.destroyed]).toEqual([true, false])
  await vi.advanceTimersByTimeAsync(DRAIN_MS)
  expect([slow.destroyed, hasStopped]).toEqual([true, true])
})

it('does not wait for an endless event stream whose client has stopped reading', async () => {
  connection._write = () => {}
  const response = await sendRequest()
  response.writeHead(200, { 'content-type': 'text/event-stream' }).write('data: 1\n\n')
  await stopAndAdvance(1_000)
  expect(hasStopped).toBe(true)
})

it('cuts off a chosen event stream that outlasts the drain, so that it does not look complete', async () => {
  webServer.release()
  webServer = new WebServer(server, () => true)
  const response = await sendRequest()
  response.writeHead(200, { 'content-type': 'text/event-stream' }).write('data: 1\n\n')
  await stopAndAdvance(DRAIN_MS + 1_000)
  expect([connection.destroyed, hasStopped]).toEqual([true, true])
  expect(received).not.toContain('\r\n0\r\n\r\n')
})
