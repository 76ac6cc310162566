/** Creates the node of a process that `demo.ts` has started. Its name and seeds come from `SHOAL_*` variables. */
import { createNode, type ShoalNode } from '../../src/index.ts'

export async function startNode(): Promise<ShoalNode> {
  const node = await createNode({ cluster: 'auction', bind: '127.0.0.1:0' })
  node.on('fault', (error) => console.error(`${node.name}: ${error.message}`))
  // The demo stops a process by disconnecting, because Windows has no SIGTERM. In production, use `closeOnSignal(node)`.
  process.once('disconnect', () => node.close().finally(() => process.exit()))
  return node
}
