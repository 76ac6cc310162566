/**
 * The worker program of the `socket-io` suite. It runs Socket.IO servers without clients, each on its own node. Its
 * arguments are the cluster name, a seed address and the number of servers.
 */

import { createRequire } from 'node:module'
import { serveRequests } from '../../harness/serve-requests.ts'
import { createNode } from '../../src/index.ts'
import { createAdapter } from '../../src/socket-io/index.ts'

// Loaded at run time: a bundle would break its `require` of Node's modules.
const { Server } = createRequire(import.meta.url)('socket.io') as typeof import('socket.io')
const [cluster = '', seed = '', count = ''] = process.argv.slice(2)

for (let left = Number(count); left > 0; left--) {
  const node = await createNode({ cluster, name: `${process.pid}-${left}`, bind: '127.0.0.1:0', seeds: [seed] })
  const io = new Server({ adapter: createAdapter(node, { name: 'chat' }) })
  // Each broadcast is encoded for the clients, even if there are none.
  let broadcasts = 0
  const encode = io.encoder.encode.bind(io.encoder)
  io.encoder.encode = (packet) => {
    broadcasts++
    return encode(packet)
  }
  io.on('count', (ack) => {
    ack(broadcasts)
    broadcasts = 0
  })
}

// Requests are answered only from here on, so the first reply shows that all servers have started.
const handlers = { cpuUsage: (): NodeJS.CpuUsage => process.cpuUsage() }

export type SocketIoRequests = typeof handlers

serveRequests(handlers)
