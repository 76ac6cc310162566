/** Like `shoal.mjs`, but each call has an affinity key. The handler yields, so that the calls of many keys overlap. */
import { setImmediate } from 'node:timers/promises'
import { runCallPeer } from '../calls.mjs'
import { loadShoal } from './load.mjs'

const { createNode } = await loadShoal()
const options = { cluster: process.env.BENCH_SHOAL_CLUSTER, bind: '127.0.0.1:0' }
const KEYS = Array.from({ length: 1_000 }, (_, index) => `room-${index}`)

runCallPeer({
  serve: async () => {
    const node = await createNode(options)
    await node.provide('rooms', { echo: (value) => setImmediate(value) })
    return [node.address]
  },
  connect: async (seeds) => {
    const node = await createNode({ ...options, seeds })
    await node.waitForServices(['rooms'], { timeout: 30_000 })
    let count = 0
    return (payload, resolved, failed) => {
      node.callCb('rooms', 'echo', [payload], { key: KEYS[count++ % KEYS.length] }).then(resolved, failed)
    }
  },
})
