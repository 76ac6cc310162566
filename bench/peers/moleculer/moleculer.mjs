/**
 * The Moleculer peer, with the TCP transporter, which needs no broker. UDP discovery is off, and the caller is given the
 * address. It uses the default JSON serializer, which is faster than its CBOR serializer for both payloads.
 *
 * The production profile uses Moleculer's own validator and metrics. The TCP transporter has no TLS, so packets are
 * encrypted by the built-in middleware with its default cipher.
 */
import moleculer from 'moleculer'
import { DATE_PATTERN, ID_PATTERN } from '../../../harness/orders.mjs'
import { runCallPeer } from '../calls.mjs'
import { isProduction, newHeaders, requireHeaders, sharedKey, TIMEOUT_MS } from '../production.mjs'

const { Middlewares, ServiceBroker } = moleculer

const DATE = { type: 'string', pattern: DATE_PATTERN }
const ADDRESS = {
  $$type: 'object',
  name: 'string',
  street: 'string',
  city: 'string',
  postalCode: 'string',
  country: 'string|length:2',
}

/** The rules of the zod schema in `harness/orders.mjs`, for fastest-validator. */
const ORDER = {
  id: { type: 'string', pattern: ID_PATTERN },
  status: { type: 'enum', values: ['draft', 'placed', 'paid', 'shipped'] },
  createdAt: DATE,
  paidAt: { ...DATE, nullable: true },
  customer: {
    $$type: 'object',
    id: 'string|min:1',
    name: 'string',
    email: 'string',
    birthDate: { ...DATE, nullable: true },
    isVerified: 'boolean',
  },
  shipping: ADDRESS,
  billing: { ...ADDRESS, $$type: 'object|nullable' },
  items: {
    type: 'array',
    min: 1,
    items: {
      $$type: 'object',
      sku: 'string',
      title: 'string',
      quantity: 'number|integer|positive',
      price: 'number|min:0',
      tags: 'string[]',
    },
  },
  currency: 'string|length:3',
  total: 'number|min:0',
  note: 'string|nullable',
}

function place({ params, headers }) {
  requireHeaders(headers['x-request-id'], headers.traceparent)
  return params
}

function productionOptions() {
  const key = sharedKey()
  return {
    requestTimeout: TIMEOUT_MS,
    metrics: { enabled: true },
    middlewares: [Middlewares.Transmit.Encryption(key, 'aes-256-cbc', key.subarray(0, 16))],
  }
}

function broker(nodeID, urls) {
  const transporter = { type: 'TCP', options: { udpDiscovery: false, useHostname: false, gossipPeriod: 1, urls } }
  return new ServiceBroker({ nodeID, logger: false, transporter, ...(isProduction && productionOptions()) })
}

runCallPeer({
  serve: async () => {
    const callee = broker('callee', [])
    const actions = { echo: ({ params }) => params, place: { params: ORDER, handler: place } }
    callee.createService({ name: 'bench', actions })
    await callee.start()
    return [`127.0.0.1:${callee.transit.tx.opts.port}/callee`]
  },
  connect: async (addresses) => {
    const caller = broker('caller', addresses)
    await caller.start()
    await caller.waitForServices('bench', 20_000, 50)
    return (payload, resolved, failed) => {
      if (isProduction) caller.call('bench.place', payload, { headers: newHeaders() }).then(resolved, failed)
      else caller.call('bench.echo', payload).then(resolved, failed)
    }
  },
})
