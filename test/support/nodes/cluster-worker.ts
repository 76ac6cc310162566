/**
 * A `node:cluster` worker that starts an RPC listener on port 0, and sends the assigned port to the primary process.
 */
import { ScriptedServices } from '../rpc/scripted-services.ts'
import { newServer, transportOf } from '../rpc/transport.ts'

const services = new ScriptedServices()
const server = newServer(transportOf({ cluster: 'workers', node: 'worker', bootId: '1' }), { services })
const { port } = await server.listen({ host: '127.0.0.1', port: 0 })
process.send?.(port)
