/** A node that blocks its event loop on request, with CPU-bound work or with garbage collection. */
import { serveRequests } from '../../../harness/serve-requests.ts'
import { createNode, isShoalError } from '../../../src/index.ts'

const STALL_MS = 2_200
const node = await createNode({ cluster: 'stall', bind: '127.0.0.1:0' })
/** Gives the garbage collector work. The export keeps the array alive. */
export const kept: object[] = Array.from({ length: 300_000 }, (_, at) => ({ at }))

/** Blocks the event loop, and resolves with the message of the resulting `STALLED` fault. */
function stall(cause: 'cpu' | 'gc'): Promise<string> {
  return new Promise((resolve) => {
    // The stall happens in a timer, so the node's next timer runs before Node.js has reported the garbage collections.
    setTimeout(() => {
      for (const end = Date.now() + STALL_MS; Date.now() < end;) if (cause === 'gc') globalThis.gc?.()
      node.on('fault', (fault) => isShoalError(fault, 'STALLED') && resolve(fault.message))
    }, 0)
  })
}

export interface StallRequests {
  stall(cause: 'cpu' | 'gc'): Promise<string>
}

serveRequests({ stall } satisfies StallRequests)
