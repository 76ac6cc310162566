/** Like `shoal.mjs`, but each call of the load generator publishes an event to a subscriber in the other process. */
import { runCallPeer } from '../calls.mjs'
import { loadShoal } from './load.mjs'

const { createNode } = await loadShoal()
const options = { cluster: process.env.BENCH_SHOAL_CLUSTER, bind: '127.0.0.1:0' }
let events = 0

runCallPeer({
  usage: () => ({ events }),
  serve: async () => {
    const node = await createNode(options)
    await node.subscribe('user.changed', () => void events++)
    return [node.address]
  },
  connect: async (seeds) => {
    const node = await createNode({ ...options, seeds })
    return (payload, resolved, failed) => {
      events++
      const check = (taken) => (taken === 1 ? resolved(payload) : failed(new Error('no subscriber took the event')))
      node.publish('user.changed', payload).then(check, failed)
    }
  },
})
