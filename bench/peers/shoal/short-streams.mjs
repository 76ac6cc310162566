/** Like `shoal.mjs`, but each call of the load generator opens a stream of three items and reads it to its end. */
import { Readable } from 'node:stream'
import { runCallPeer } from '../calls.mjs'
import { loadShoal } from './load.mjs'

const { createNode } = await loadShoal()
const options = { cluster: process.env.BENCH_SHOAL_CLUSTER, bind: '127.0.0.1:0' }
const feeds = {
  async *generator(item) {
    yield* [item, item, item]
  },
  readable: (item) => Readable.from([item, item, item]),
}
let caller

async function lastOf(stream) {
  const items = []
  for await (const item of stream) items.push(item)
  if (items.length !== 3) throw new Error(`the stream had ${items.length} items instead of 3`)
  return items[2]
}

function readerOf(service) {
  let count = 0
  return (payload, resolved, failed) => {
    const method = count++ % 2 === 0 ? 'generator' : 'readable'
    lastOf(caller.streamCb(service, method, [payload])).then(resolved, failed)
  }
}

runCallPeer({
  serve: async () => {
    const node = await createNode(options)
    await node.provide('feeds', feeds)
    return [node.address]
  },
  connect: async (seeds) => {
    caller = await createNode({ ...options, seeds })
    await caller.provide('local', feeds)
    await caller.waitForServices(['feeds'], { timeout: 30_000 })
    return readerOf('feeds')
  },
  connectLocal: () => readerOf('local'),
})
