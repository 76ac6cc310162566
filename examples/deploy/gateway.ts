/**
 * An HTTP gateway for the service in `server.ts`. `GET /greet/Ada` calls the service, and `GET /openapi.json` describes
 * the API. Like the server, the gateway reads the `SHOAL_*` environment variables. In your own project, import from
 * 'shoal' and 'shoal/http'.
 */
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { createGateway } from '../../src/http/index.ts'
import { closeOnSignal, createNode } from '../../src/index.ts'
import { Greeter } from './contract.ts'
import { allowOnly } from './security.ts'

const { PORT = '3000', DRAIN_MS = '10000', DELAY_MS } = process.env

// The gateway provides no service, so it allows no methods. The server's own list decides what the gateway may call.
const node = await createNode({ authorize: allowOnly([]), failFastAfter: 3_000 })
const gateway = createGateway(node, [Greeter], { openapi: { title: 'Greeter', version: Greeter.version }, retry: true })
const http = createServer(gateway.listener)
// On SIGTERM, finish the HTTP requests and then leave the cluster. In Kubernetes, `delay` defaults to 5 s.
const delay = DELAY_MS === undefined ? {} : { delay: Number(DELAY_MS) }
closeOnSignal(node, { server: http, drain: Number(DRAIN_MS), ...delay })
node.on('fault', (error) => console.error(error.message))

http.listen(Number(PORT), () => {
  const { port } = http.address() as AddressInfo
  console.log(`${node.name} serves port ${port}, health at ${node.healthAddress}`)
})
