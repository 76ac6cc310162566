/** When a node finds no other node, usually because of a typo, every resulting error explains the cause. */
import { afterEach, expect, it } from 'vitest'
import { createNode } from '../../../src/index.ts'
import type { NodeOptions } from '../../../src/node/options/options.ts'
import type { ShoalNode } from '../../../src/node/shoal-node.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { until } from '../../support/until.ts'

const KEY = Buffer.alloc(32, 1)
const nodes: ShoalNode[] = []
/**
 * Collected for the whole file, because the warning is emitted once per process and any of its nodes may trigger it.
 */
const warnings: Error[] = []
process.on('warning', (warning) => warnings.push(warning))

afterEach(async () => {
  await Promise.all(nodes.splice(0).map((node) => node.close()))
})

async function start(options: NodeOptions): Promise<ShoalNode> {
  const node = await createNode({ cluster: 'shop', bind: '127.0.0.1:0', ...options })
  nodes.push(node)
  return node
}

async function failures(node: ShoalNode): Promise<readonly string[]> {
  const work = [
    node.callCb('users', 'get', []),
    node.stub('users', { retries: { unavailable: 0 } })['get']?.(),
    node.waitForServices(['users'], { timeout: 0 }),
    node.waitForServices(['users'], { timeout: 10 }),
  ]
  return Promise.all(work.map((each) => Promise.resolve(each).then(String, (error: Error) => error.message)))
}

it.each<[string, (seed: string) => NodeOptions, RegExp]>([
  ['a wrong port', () => ({ seeds: ['127.0.0.1:9'] }), /alone in the cluster 'shop' \(127\.0\.0\.1:9: .*ECONNREFUSED/],
  [
    'another cluster',
    (seed) => ({ seeds: [seed], cluster: 'shpo' }),
    /alone in the cluster 'shpo' .*another 'cluster'/,
  ],
  ['keys that the others lack', (seed) => ({ seeds: [seed], keys: [KEY] }), /alone .*the peer does not encrypt/],
  ['no seeds', () => ({}), /alone .*set the option 'seeds'/],
])('errors name the cause with %s', async (_, options, cause) => {
  const users = await start({ name: 'users' })
  await users.provide('users', { get: () => 1 })
  const web = await start({ name: 'web', ...options(users.address) })
  for (const message of await failures(web)) expect(message).toMatch(cause)
})

it('errors do not say that the node is alone if it knows another node', async () => {
  const other = await start({ name: 'other' })
  const web = await start({ name: 'web', seeds: [other.address] })
  for (const message of await failures(web)) expect(message).not.toContain('alone')
})

it('emits one process warning if there is no fault listener', async () => {
  const network = createTestNetwork()
  await network.node({ name: 'a', seeds: ['nobody'] })
  await network.advance(20_000)
  const joinWarnings = (): Error[] =>
    warnings.filter((warning) => 'code' in warning && warning.code === 'SHOAL_JOIN_FAILED')
  await until('the warning', () => joinWarnings().length > 0)
  expect(joinWarnings()).toEqual([expect.objectContaining({ message: expect.stringContaining('is alone') })])
  await network.close()
})
