/** The shoal peer. It uses only the public API: the nodes discover each other, and calls are routed by service name. */
import { runCallPeer } from '../calls.mjs'
import { newChunk, newObject } from '../streams.mjs'

const { createNode } = await import(process.env.BENCH_SHOAL_ENTRY)
const cluster = process.env.BENCH_SHOAL_CLUSTER
let caller
let provided = false

async function* endless(newItem) {
  for (;;) yield newItem()
}

async function read(method, isOver, moved) {
  for await (const _ of caller.streamCb('echo', method, [], { timeout: Infinity })) {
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
  serve: async (count) => {
    const addresses = []
    for (let i = 0; i < count; i++) {
      const node = await createNode({ name: `callee-${i}`, cluster, bind: '127.0.0.1:0', seeds: addresses.slice(0, 1) })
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
    const node = await createNode({ name: 'caller', cluster, bind: '127.0.0.1:0', seeds: addresses })
    await node.waitForServices(['echo'], { min: addresses.length, timeout: 10_000 })
    caller = node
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
