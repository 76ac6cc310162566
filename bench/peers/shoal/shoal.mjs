/** The shoal peer. It uses only the public API: the nodes discover each other, and calls are routed by service name. */

import { orderSchema } from '../../../harness/orders.mjs'
import { runCallPeer } from '../calls.mjs'
import { isProduction, newHeaders, requireHeaders, sharedKey } from '../production.mjs'
import { newChunk, newObject } from '../streams.mjs'
import { loadShoal } from './load.mjs'

const { createNode, currentCall, defineService, method } = await loadShoal()
const cluster = process.env.BENCH_SHOAL_CLUSTER
let caller
let provided = false

const Orders = defineService('orders', { version: '1.0.0' }, { place: method({ input: orderSchema('native') }) })

function place(order) {
  const { headers } = currentCall()
  requireHeaders(headers['x-request-id'], headers.traceparent)
  return order
}

async function startNode(name, seeds) {
  const encryption = isProduction ? { keys: [sharedKey().toString('base64')] } : {}
  const node = await createNode({ name, cluster, bind: '127.0.0.1:0', seeds, ...encryption })
  // A node times its calls from the first use of `metrics()`.
  if (isProduction) node.metrics()
  return node
}

async function* endless(newItem) {
  for (;;) yield newItem()
}

async function read(name, isOver, moved) {
  for await (const _ of caller.streamCb('echo', name, [], { timeout: Infinity })) {
    moved()
    if (isOver()) break
  }
}

async function countOf(items) {
  let count = 0
  for await (const _ of items) count++
  return count
}

runCallPeer({
  format: 'native',
  serve: async (count) => {
    const addresses = []
    for (let i = 0; i < count; i++) {
      const node = await startNode(`callee-${i}`, addresses.slice(0, 1))
      if (isProduction) await node.provide(Orders, { place })
      await node.provide('echo', {
        echo: (value) => value,
        chunks: () => endless(newChunk),
        objects: () => endless(newObject),
        take: countOf,
      })
      addresses.push(node.address)
    }
    return addresses
  },
  connect: async (addresses) => {
    const node = await startNode('caller', addresses)
    await node.waitForServices(['echo'], { min: addresses.length, timeout: 30_000 })
    caller = node
    if (isProduction) {
      const orders = node.stub(Orders)
      return (order, resolved, failed) => {
        orders.$with({ headers: newHeaders() }).place(order).then(resolved, failed)
      }
    }
    return (payload, resolved, failed) => {
      node.callCb('echo', 'echo', [payload]).then(resolved, failed)
    }
  },
  streams: {
    download: (isOver, moved) => read('chunks', isOver, moved),
    objects: (isOver, moved) => read('objects', isOver, moved),
    upload: async (isOver, moved) => {
      async function* chunks() {
        while (!isOver()) {
          moved()
          yield newChunk()
        }
      }
      await caller.callCb('echo', 'take', [chunks()], { timeout: 600_000 })
    },
  },
  connectLocal: async () => {
    const node = caller
    if (!provided) await node.provide('local', { echo: (value) => value })
    provided = true
    return (payload, resolved, failed) => {
      node.callCb('local', 'echo', [payload]).then(resolved, failed)
    }
  },
})
