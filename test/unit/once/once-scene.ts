/** The network of the tests of `runOnce` and `keepOne`, and the faults of all its nodes. */
import type { ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork, type TestNodeOptions } from '../../../src/testing/index.ts'

export let net: TestNetwork
export let faults: string[]

/** Resets the variables above. The test closes `net`. */
export function startNetwork(options: { readonly seed?: number } = {}): void {
  net = createTestNetwork({ latencyMs: 1, ...options })
  faults = []
}

export async function start(name: string, options: Omit<TestNodeOptions, 'name'> = {}): Promise<ShoalNode> {
  const node = await net.node({ name, ...options })
  node.on('fault', ({ message }) => faults.push(message))
  return node
}

export const startAll = (...names: string[]): Promise<ShoalNode[]> => Promise.all(names.map((name) => start(name)))
