/** A node that takes all its settings from the environment. */
import { closeOnSignal, createNode } from '../../../src/index.ts'

const node = await createNode(process.argv.includes('--log') ? { logger: console } : {})
closeOnSignal(node)
await node.provide('plain', {}, { stop: () => console.log('has left') })
await node.waitForServices(['plain'], { min: 3, timeout: 25_000 })
console.log('sees three')
