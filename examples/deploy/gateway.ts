/**
 * An HTTP gateway for the service in `server.ts`. `GET /greet/Ada` calls the service, and `GET /openapi.json` describes
 * the API. Like the server, the gateway reads the `SHOAL_*` environment variables. In your own project, import from
 * 'shoal' and 'shoal/http'.
 */
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { createGateway } from '../../src/http/index.js'
import { closeOnSignal, createNode } from '../../src/index.js'
import { Greeter } from './contract.js'

const { PORT = '3000', HEALTH_BIND = '0.0.0.0:8080', DELAY_MS } = process.env

const node = await createNode({ health: { bind: HEALTH_BIND } })
const gateway = createGateway(node, [Greeter], { openapi: { title: 'Greeter', version: Greeter.version }, retry: true })
const http = createServer(gateway.listener)
// On SIGTERM, finish the HTTP requests and then leave the cluster. In Kubernetes, `delay` defaults to 5 s.
closeOnSignal(node, { server: http, ...(DELAY_MS === undefined ? {} : { delay: Number(DELAY_MS) }) })
node.on('fault', (error) => console.error(error.message))

http.listen(Number(PORT), () => {
  const { port } = http.address() as AddressInfo
  console.log(`${node.name} serves port ${port}, health at ${node.healthAddress}`)
})
