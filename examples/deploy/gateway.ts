/**
 * A web server in front of the service that `server.ts` runs: `GET /greet/Ada` calls it, `GET /openapi.json` describes
 * it. Configured like that one. In your own project, import from 'shoal' and 'shoal/http'.
 */
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { createEdge } from '../../src/http/index.js'
import { closeOnSignal, createNode } from '../../src/index.js'
import { Greeter } from './contract.js'

const { PORT = '3000', HEALTH_BIND = '0.0.0.0:8080', DELAY_MS } = process.env

const node = await createNode({ health: { bind: HEALTH_BIND } })
const edge = createEdge(node, [Greeter], { openapi: { title: 'Greeter', version: Greeter.version }, retry: true })
const http = createServer(edge.listener)
// First answers its requests, then leaves the cluster. Kubernetes needs no delay of yours.
closeOnSignal(node, { server: http, ...(DELAY_MS === undefined ? {} : { delay: Number(DELAY_MS) }) })
node.on('fault', (error) => console.error(error.message))

http.listen(Number(PORT), () => {
  const { port } = http.address() as AddressInfo
  console.log(`${node.name} serves port ${port}, health at ${node.healthAddress}`)
})
