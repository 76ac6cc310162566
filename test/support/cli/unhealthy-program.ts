/**
 * A node process that exhausts one resource, for the tests of `doctor`. The arguments are the node name, which selects
 * the problem, and a seed.
 */
import { closeSync, openSync } from 'node:fs'
import { createNode } from '../../../src/index.ts'
import { memoryUsage } from '../../../src/node/diagnostics/process-usage.ts'

const [name = '', seed = ''] = process.argv.slice(2)
const node = await createNode({ cluster: 'shop', name, bind: '127.0.0.1:0', seeds: [seed] })
node.on('fault', () => {})
await node.provide('users', { get: () => 1 })

const kept: unknown[] = []

function useDescriptors(spare: number): void {
  const opened: number[] = []
  try {
    for (;;) opened.push(openSync('/dev/null', 'r'))
  } catch {
    for (const descriptor of opened.slice(0, spare)) closeSync(descriptor)
  }
}

function spin(): void {
  for (const until = performance.now() + 50; performance.now() < until;);
  setImmediate(spin)
}

if (name === 'busy') spin()
if (name === 'leaky') useDescriptors(20)
if (name === 'full') setInterval(() => useDescriptors(0), 1)
if (name === 'heavy') while (memoryUsage().used < 0.88) kept.push(new Array(50_000).fill(0.5))
// This also checks that `memoryUsage` does not throw when a resource is exhausted.
setTimeout(() => process.send?.({ address: node.address, memory: memoryUsage(), kept: kept.length }), 10)
process.on('disconnect', () => process.exit())
