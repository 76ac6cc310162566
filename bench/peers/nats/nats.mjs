/**
 * The NATS peer: request and reply on a queue group, with JSON bodies. The serving program starts the broker, and the
 * broker dies even if that program is killed.
 *
 * In the production profile, both clients use TLS to the broker. The client has no request metrics besides its message
 * counters, and none are added.
 */
import { connect, headers } from '@nats-io/transport-node'
import { orderSchema } from '../../../harness/orders.mjs'
import { runCallPeer } from '../calls.mjs'
import { isProduction, newHeaders, pemPath, requireHeaders, TIMEOUT_MS } from '../production.mjs'
import { startBroker } from './broker.mjs'

const Order = orderSchema('json')

/** The client's README recommends `noAsyncTraces` for fast requests. Without it, each request captures a stack trace. */
function connectTo(servers) {
  const tls = isProduction ? { caFile: pemPath('ca'), servername: 'localhost' } : undefined
  return connect({ servers, noAsyncTraces: true, tls })
}

function echo(_error, message) {
  message.respond(JSON.stringify(message.json()))
}

function place(_error, message) {
  try {
    requireHeaders(message.headers?.get('x-request-id'), message.headers?.get('traceparent'))
    message.respond(JSON.stringify(Order.parse(message.json())))
  } catch (error) {
    message.respond(JSON.stringify({ error: error.message }))
  }
}

function requestOptions() {
  if (!isProduction) return { timeout: TIMEOUT_MS }
  const values = newHeaders()
  const sent = headers()
  for (const name in values) sent.set(name, values[name])
  return { timeout: TIMEOUT_MS, headers: sent }
}

runCallPeer({
  serve: async () => {
    const tls = isProduction ? ['--tls', '--tlscert', pemPath('cert'), '--tlskey', pemPath('key')] : []
    const { servers } = await startBroker(tls)
    const connection = await connectTo(servers)
    connection.subscribe('bench', { queue: 'bench', callback: isProduction ? place : echo })
    await connection.flush()
    return [servers]
  },
  connect: async (servers) => {
    const connection = await connectTo(servers)
    return (payload, resolved, failed) => {
      connection.request('bench', JSON.stringify(payload), requestOptions()).then((reply) => {
        const value = reply.json()
        if (value.error === undefined) resolved(value)
        else failed(new Error(value.error))
      }, failed)
    }
  },
})
