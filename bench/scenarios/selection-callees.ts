/**
 * Hosts the instances of the `selection` suite, so that their CPU time is not counted as the caller's. The program
 * receives their names and boot IDs, replies with their addresses, and exits when its parent disconnects.
 */
import { formatHostPort } from '../../src/base/address.js'
import { Rpc } from '../../src/rpc/index.js'

process.once('disconnect', () => process.exit())
process.on('message', async (nodes: readonly { node: string; bootId: string }[]) => {
  const addresses: string[] = []
  for (const { node, bootId } of nodes) {
    const bind = { host: '127.0.0.1', port: 0 }
    const rpc = new Rpc({ cluster: 'bench', node, bootId, bind, directory: { candidates: () => [] } })
    rpc.services.expose('search', { find: () => node })
    addresses.push(formatHostPort(await rpc.listen()))
  }
  process.send?.(addresses)
})
