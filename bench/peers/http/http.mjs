/**
 * The HTTP/1.1 peer: a plain `node:http` server without a framework, and an undici pool of keep-alive connections.
 * Calls are JSON bodies, and streams are chunked bodies. undici does not pipeline POST requests, so each concurrent
 * call has its own connection.
 *
 * The production profile uses HTTPS. Neither side has built-in metrics, and none are added.
 */
import { once } from 'node:events'
import * as http from 'node:http'
import * as https from 'node:https'
import { Readable } from 'node:stream'
import { setImmediate } from 'node:timers/promises'
import { Pool } from 'undici'
import { orderSchema } from '../../../harness/orders.mjs'
import { runCallPeer } from '../calls.mjs'
import { isProduction, newHeaders, readPem, requireHeaders, TIMEOUT_MS } from '../production.mjs'
import { CHUNK_BYTES, newChunk } from '../streams.mjs'

/** Connections stay open while the other peers take their turns. */
const KEEP_ALIVE_MS = 600_000
const JSON_TYPE = 'application/json'
const Order = orderSchema('json')
let pool

/**
 * Yields to the event loop after each chunk, as a file or a socket would. While the receiver keeps up, every write
 * completes at once, so a source that is always ready would starve all timers and other sockets, and never stop.
 */
async function* chunks(isOver, drawn = () => {}) {
  while (!isOver()) {
    drawn()
    yield newChunk()
    await setImmediate()
  }
}

function handle(request, response) {
  if (request.url === '/download') Readable.from(chunks(() => response.destroyed)).pipe(response)
  else if (request.url === '/upload') request.resume().on('end', () => response.end())
  else {
    const parts = []
    request.on('data', (part) => parts.push(part))
    request.on('end', () =>
      answer(request, (parts.length === 1 ? parts[0] : Buffer.concat(parts)).toString(), response),
    )
  }
}

function answer({ headers }, text, response) {
  try {
    if (isProduction) requireHeaders(headers['x-request-id'], headers.traceparent)
    const value = JSON.parse(text)
    const body = JSON.stringify(isProduction ? Order.parse(value) : value)
    response.writeHead(200, { 'content-type': JSON_TYPE, 'content-length': Buffer.byteLength(body) }).end(body)
  } catch (error) {
    response.writeHead(400).end(error.message)
  }
}

async function post(payload) {
  const headers = isProduction ? newHeaders() : {}
  headers['content-type'] = JSON_TYPE
  const { statusCode, body } = await pool.request({ path: '/', method: 'POST', headers, body: JSON.stringify(payload) })
  if (statusCode !== 200) throw new Error(await body.text())
  return body.json()
}

runCallPeer({
  serve: async () => {
    const server = isProduction
      ? https.createServer({ cert: readPem('cert'), key: readPem('key') }, handle)
      : http.createServer(handle)
    server.keepAliveTimeout = KEEP_ALIVE_MS
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return [`${isProduction ? 'https' : 'http'}://127.0.0.1:${server.address().port}`]
  },
  connect: ([origin]) => {
    pool = isProduction
      ? new Pool(origin, { headersTimeout: TIMEOUT_MS, connect: { ca: readPem('ca'), servername: 'localhost' } })
      : new Pool(origin)
    return (payload, resolved, failed) => {
      post(payload).then(resolved, failed)
    }
  },
  streams: {
    download: async (isOver, moved) => {
      const { body } = await pool.request({ path: '/download', method: 'GET' })
      let bytes = 0
      for await (const chunk of body) {
        for (bytes += chunk.length; bytes >= CHUNK_BYTES; bytes -= CHUNK_BYTES) moved()
        if (isOver()) return
      }
    },
    upload: async (isOver, moved) => {
      const { body } = await pool.request({ path: '/upload', method: 'POST', body: chunks(isOver, moved) })
      await body.dump()
    },
  },
})
