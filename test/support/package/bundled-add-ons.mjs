/** An application for the bundler tests that uses the entry points with peer dependencies. */
import 'reflect-metadata'
import { createServer } from 'node:http'
import { createNode } from 'shoal'
import { ShoalClient, ShoalServer } from 'shoal/nestjs'
import { createAdapter } from 'shoal/socket.io'
import { Server } from 'socket.io'

async function main() {
  const node = await createNode({ cluster: 'bundled', bind: '127.0.0.1:0' })
  const io = new Server(createServer(), { adapter: createAdapter(node, { name: 'chat' }), serveClient: false })
  await node.waitForServices(['shoal.socket.io.chat'])
  const server = new ShoalServer({ node, service: 'math' })
  server.addHandler('double', async (n) => 2 * n)
  await new Promise((resolve) => server.listen(resolve))
  const client = new ShoalClient({ node, service: 'math' })
  const doubled = await new Promise((next, error) => client.send('double', 21).subscribe({ next, error }))
  console.log(JSON.stringify({ doubled, sockets: await io.fetchSockets() }))
  await node.close()
}

void main()
