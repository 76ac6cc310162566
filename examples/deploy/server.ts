/**
 * The server that the deployment files in this folder run. It provides one service. `createNode` reads the cluster name,
 * the addresses and the secrets from the `SHOAL_*` environment variables. In your own project, import from 'shoal'.
 */
import { closeOnSignal, createNode } from '../../src/index.ts'
import { Greeter } from './contract.ts'
import { allowOnly } from './security.ts'

const { DRAIN_MS = '10000' } = process.env

const node = await createNode({
  authorize: allowOnly(['greeter.greet']),
  health: { services: ['greeter'] },
  failFastAfter: 3_000, // Calls do not wait for a service that has been absent for 3 s.
})
// Install the signal handler first, because the orchestrator may stop the process while it is still starting.
closeOnSignal(node, ['SIGTERM', 'SIGINT'], { drain: Number(DRAIN_MS) })
node.on('fault', (error) => console.error(error.message))
node.on('member', ({ type, member }) => console.log(`${type} ${member.name}`))

await node.provide(Greeter, { greet: ({ name }) => `Hello ${name}, this is ${node.name}` })
console.log(`${node.name} gossips at ${node.address}, health at ${node.healthAddress}`)
