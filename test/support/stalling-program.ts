/** A node that stands still on order, computing or collecting garbage, and answers with its fault. */
import { createNode, isShoalError } from '../../src/index.js'

const STALL_MS = 2_200
const node = await createNode({ cluster: 'stall', bind: '127.0.0.1:0' })
/** Gives the collector work. */
const kept = Array.from({ length: 300_000 }, (_, at) => ({ at }))

process.on('message', ({ by }: { readonly by: 'computing' | 'collecting' }) => {
  const tell = (fault: Error): void => {
    if (!isShoalError(fault, 'STALLED')) return
    node.off('fault', tell)
    process.send?.({ ok: kept.length > 0, value: fault.message })
  }
  // In a timer, after which the next timer runs before Node.js has told of the collections.
  setTimeout(() => {
    for (const end = Date.now() + STALL_MS; Date.now() < end; ) if (by === 'collecting') globalThis.gc?.()
    node.on('fault', tell)
  }, 0)
})
