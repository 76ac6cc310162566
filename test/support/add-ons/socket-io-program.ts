/**
 * A process with a Socket.IO server and one client connected to it. The arguments are the cluster, the node name and
 * the seeds.
 */

import { once } from 'node:events'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import { closeOnSignal, createNode } from '../../../src/index.ts'
import { createAdapter } from '../../../src/socket-io/index.ts'

// Loaded at run time: a bundle would break their `require` of Node's modules.
const require = createRequire(import.meta.url)
const { Server } = require('socket.io') as typeof import('socket.io')
const { io: connect } = require('socket.io-client') as typeof import('socket.io-client')

const [cluster = '', name = '', ...seeds] = process.argv.slice(2)
const node = await createNode({ cluster, name, bind: '127.0.0.1:0', seeds })
const server = createServer()
closeOnSignal(node, { server, drain: 60_000 })
const io = new Server(server, { adapter: createAdapter(node, { name: 'chat' }) })
await once(server.listen(0, '127.0.0.1'), 'listening')
connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, {
  transports: ['websocket'],
  reconnection: false,
})
const news: unknown[] = []
io.on('news', (n) => news.push(n)).on('heard', (ack) => ack(news))
io.on('connection', (socket) => {
  socket.data = name
  socket.on('disconnect', () => {
    for (let n = 0; n < 1_000; n++) io.serverSideEmit('bye', n)
  })
  process.send?.('ready')
})
process.on('disconnect', () => process.exit(0))
