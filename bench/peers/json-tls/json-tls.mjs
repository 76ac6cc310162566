/**
 * Hand-written RPC without a library: length-prefixed JSON messages over one TLS connection. It has call IDs, method
 * names, headers, validation, error replies and a timeout at the client. The messages of one event loop turn share one
 * write. It has no discovery, reconnection, failover, flow control or metrics.
 *
 * Outside the production profile, the server echoes values over plain TCP, without headers or validation.
 */
import { once } from 'node:events'
import * as net from 'node:net'
import * as tls from 'node:tls'
import { orderSchema } from '../../../harness/orders.mjs'
import { runCallPeer } from '../calls.mjs'
import { isProduction, newHeaders, readPem, requireHeaders, TIMEOUT_MS } from '../production.mjs'

const HEADER_BYTES = 4
const MESSAGE_BYTES_MAX = 1_048_576

const Order = orderSchema('json')

function place(order, headers) {
  requireHeaders(headers['x-request-id'], headers.traceparent)
  return Order.parse(order)
}

const METHODS = new Map([
  ['place', place],
  ['echo', (value) => value],
])

/** Returns a function that sends a message. */
function writerOf(socket) {
  let texts = []
  const flush = () => {
    // A UTF-16 code unit takes at most three bytes, so the texts need not be measured before they are encoded.
    const buffer = Buffer.allocUnsafe(texts.reduce((sum, text) => sum + HEADER_BYTES + 3 * text.length, 0))
    let used = 0
    for (const text of texts) {
      const length = buffer.write(text, used + HEADER_BYTES)
      used = buffer.writeUInt32LE(length, used) + length
    }
    texts = []
    socket.write(buffer.subarray(0, used))
  }
  return (message) => {
    if (texts.push(JSON.stringify(message)) === 1) setImmediate(flush)
  }
}

function readMessages(socket, onMessage) {
  let rest = Buffer.alloc(0)
  socket.on('data', (chunk) => {
    const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk])
    let at = 0
    try {
      while (bytes.length - at >= HEADER_BYTES) {
        const length = bytes.readUInt32LE(at)
        if (length > MESSAGE_BYTES_MAX) throw new Error(`a message has ${length} bytes`)
        const end = at + HEADER_BYTES + length
        if (end > bytes.length) break
        onMessage(JSON.parse(bytes.toString('utf8', at + HEADER_BYTES, end)))
        at = end
      }
    } catch (error) {
      socket.destroy(error)
    }
    rest = bytes.subarray(at)
  })
}

function serveConnection(socket) {
  const send = writerOf(socket)
  socket.on('error', () => socket.destroy())
  readMessages(socket, ({ id, method, headers, input }) => {
    try {
      send({ id, result: METHODS.get(method)(input, headers) })
    } catch (error) {
      send({ id, error: error.message })
    }
  })
}

function clientOf(socket) {
  const send = writerOf(socket)
  const pending = new Map()
  let lastId = 0
  const settle = ({ id, result, error }) => {
    const call = pending.get(id)
    if (call === undefined) return
    pending.delete(id)
    clearTimeout(call.timer)
    if (error === undefined) call.resolve(result)
    else call.reject(new Error(error))
  }
  readMessages(socket, settle)
  socket.on('error', () => socket.destroy())
  socket.on('close', () => {
    for (const id of pending.keys()) settle({ id, error: 'the connection closed' })
  })
  return (method, input, headers) =>
    new Promise((resolve, reject) => {
      const id = ++lastId
      pending.set(id, { resolve, reject, timer: setTimeout(settle, TIMEOUT_MS, { id, error: 'the call timed out' }) })
      send({ id, method, headers, input })
    })
}

runCallPeer({
  serve: async () => {
    const server = isProduction
      ? tls.createServer({ cert: readPem('cert'), key: readPem('key'), noDelay: true }, serveConnection)
      : net.createServer({ noDelay: true }, serveConnection)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return [`127.0.0.1:${server.address().port}`]
  },
  connect: async ([address]) => {
    const [host, port] = address.split(':')
    const socket = isProduction
      ? tls.connect({ host, port: Number(port), ca: readPem('ca'), servername: 'localhost' })
      : net.connect(Number(port), host)
    await once(socket, isProduction ? 'secureConnect' : 'connect')
    const call = clientOf(socket.setNoDelay(true))
    return (payload, resolved, failed) => {
      const reply = isProduction ? call('place', payload, newHeaders()) : call('echo', payload)
      reply.then(resolved, failed)
    }
  },
})
