/**
 * An incomplete key rotation splits a cluster. Both sides report the mismatch, and they merge once they share a key.
 */
import { expect, it, type TestContext, vi } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { base64, KEY_A, KEY_B } from '../../support/membership/gossip-encryption.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

/** Each test has its own nodes, so that the tests, which mostly wait, can run concurrently. */
function ownNodes({ onTestFinished }: TestContext): TestNodes {
  const nodes = new TestNodes()
  onTestFinished(() => nodes.close())
  return nodes
}

const [older, newer] = [base64(KEY_A), base64(KEY_B)]

/**
 * Each of two members tries the other half every 5 s with a probability of 1/2. The chance that neither does within
 * this time is 4^-24.
 */
const PATIENCE_MS = 120_000

interface Half {
  readonly nodes: readonly ShoalNode[]
  readonly faults: readonly Error[]
}

/** Starts two nodes that have the very first node as their seed, and that join each other in any case. */
async function half(nodes: TestNodes, name: string, keys?: readonly string[]): Promise<Half> {
  const options = keys === undefined ? {} : { keys }
  const one = await nodes.start(`${name}1`, options)
  const two = await nodes.start(`${name}2`, options)
  await two.join([one.address])
  const faults: Error[] = []
  for (const node of [one, two]) node.on('fault', (fault) => faults.push(fault))
  return { nodes: [one, two], faults }
}

it.concurrent.for([
  ['other keys', [older], [newer], [/uses different encryption keys/, /uses different encryption keys/]],
  [
    'keys and none',
    [older],
    undefined,
    [/has no keys, but this node requires encryption/, /has keys and this node has none/],
  ],
] as const)('two halves with %s both report the partition and its fix', async ([, one, other, messages], context) => {
  const nodes = ownNodes(context)
  const sides = [await half(nodes, 'a', one), await half(nodes, 'b', other)]
  for (const [index, { faults }] of sides.entries()) {
    const isKeyMismatch = (fault: Error): boolean => 'code' in fault && fault.code === 'OTHER_KEYS'
    const mismatch = await until('this side is told', () => faults.find(isKeyMismatch), { within: PATIENCE_MS })
    expect(mismatch.message).toMatch(messages[index] ?? '')
    expect(mismatch.message).toMatch(/'keys'/)
    expect(mismatch).toMatchObject({ peer: '127.0.0.1' })
  }
})

it.concurrent('two halves merge once they have a key in common', async (context) => {
  const nodes = ownNodes(context)
  const all = [await half(nodes, 'a', [older]), await half(nodes, 'b', [newer])].flatMap((each) => each.nodes)
  expect(all.map((node) => node.members().length)).toEqual([2, 2, 2, 2])
  for (const node of all) for (const key of [older, newer]) node.keyring.add(key)
  await until('they are one cluster', () => all.every((node) => node.members().length === 4), { within: PATIENCE_MS })
})

it.concurrent('a node with the wrong key retries its seeds at once when it gets the right key', async (context) => {
  const nodes = ownNodes(context)
  const a = await nodes.start('a', { keys: [older] })
  const seeds = vi.fn(() => [a.address])
  const lost = await nodes.start('lost', { keys: [newer], seeds })
  expect(lost.members()).toHaveLength(1)
  seeds.mockClear()
  lost.keyring.add(older)
  lost.keyring.use(older)
  expect(seeds).toHaveBeenCalled()
  await until('they meet', () => a.members().length === 2)
})
