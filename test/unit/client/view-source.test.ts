/** How a client finds a node, and what it downloads from that node. */
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { seededRandom } from '../../../src/base/random.ts'
import type { Runtime } from '../../../src/base/runtime.ts'
import { startClient } from '../../../src/client/create-client.ts'
import { defineService, method, type Seeds } from '../../../src/index.ts'
import { GossipClient } from '../../../src/membership/net/gossip-client.ts'
import { startNode } from '../../../src/node/create-node.ts'
import type { ShoalNode } from '../../../src/node/shoal-node.ts'
import { decodeMessage } from '../../../src/registry/records/codec.ts'
import { MemoryHost } from '../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../src/testing/virtual-time.ts'
import { fakeLookup } from '../../support/network/fake-lookup.ts'
import { newRegistry } from '../../support/registry/registry-cluster.ts'

const SEED = '127.7.0.1:7946'
let time: VirtualTime
let runtimeAt: (address: string) => Runtime & { readonly sockets: MemoryHost }
let nodes: ShoalNode[]

async function run<T>(work: Promise<T>): Promise<T> {
  let isSettled = false
  work.finally(() => (isSettled = true)).catch(() => {})
  expect(await time.until(() => isSettled, 60_000)).toBe(true)
  return work
}

async function addNode(name: string): Promise<ShoalNode> {
  const host = `127.7.0.${nodes.length + 1}`
  const options = { cluster: 'test', name, bind: `${host}:7946`, seeds: [SEED], rpc: { advertise: host } }
  const node = await run(startNode(options, runtimeAt(host)))
  nodes.push(node)
  return node
}

beforeEach(async () => {
  time = new VirtualTime()
  nodes = []
  const hosts = new Map<string, MemoryHost>()
  const links = new SimulatedLinks({ latencyMs: 1, jitterMs: 0, loss: 0 }, seededRandom(1))
  const network = new MemoryNetwork(time.clock, links)
  runtimeAt = (address) => {
    const sockets = new MemoryHost(network, hosts, address)
    return { clock: time.clock, random: seededRandom(hosts.size), sockets }
  }
  await addNode('seed')
  await addNode('other')
  await time.advance(1_000)
})

afterEach(async () => {
  await run(Promise.all(nodes.map((node) => node.close())))
  time.close()
})

test('a seed that never resolves does not delay a seed that answers', async () => {
  const seeds = [() => new Promise<string[]>(() => {}), SEED]
  const startedAt = time.now()
  const client = await run(startClient({ cluster: 'test', seeds }, runtimeAt('127.7.1.1'), {}))
  expect(time.now() - startedAt).toBeLessThan(20)
  await run(client.close())
})

/** Starts a client, and then closes all nodes. Returns a function that makes the client search for a node. */
async function startLostClient(seeds: Seeds): Promise<() => Promise<void>> {
  const client = await run(startClient({ cluster: 'test', seeds }, runtimeAt('127.7.1.1'), {}))
  onTestFinished(() => client.close())
  await run(Promise.all(nodes.map((node) => node.close())))
  return () => expect(run(client.waitForServices(['mail']))).rejects.toThrow('lost contact with all nodes')
}

test('the searches of a client share a pending host lookup, but another client starts its own', async () => {
  const seeds = ['seed.test:7946']
  const lookup = fakeLookup(() => ['127.7.0.1'])
  const search = await startLostClient(seeds)
  lookup.mockClear().mockImplementationOnce(() => new Promise(() => {}))
  await search()
  await search()
  expect(lookup).toHaveBeenCalledTimes(1)

  nodes = []
  await addNode('next-seed')
  await run((await run(startClient({ cluster: 'test', seeds }, runtimeAt('127.7.1.2'), {}))).close())
})

test('the next search of a client calls a seed function again if its last call hangs', async () => {
  const seeds = vi.fn(() => new Promise<string[]>(() => {})).mockResolvedValueOnce([SEED])
  const search = await startLostClient(seeds)
  await search()
  seeds.mockClear()
  await search()
  expect(seeds).toHaveBeenCalled()
})

test('a client does not download the members that departed long ago, but the CLI does', async () => {
  await run((await addNode('departed-long-ago')).shutdown())
  await time.advance(11 * 60_000)
  const runtime = runtimeAt('127.7.1.1')
  const { connect } = runtime.sockets
  let received = ''
  runtime.sockets.connect = (options) => connect(options).on('data', (chunk) => (received += chunk))
  await run((await run(startClient({ cluster: 'test', seeds: [SEED] }, runtime, {}))).close())
  expect(received).toContain('other')
  expect(received).not.toContain('departed-long-ago')
  await run(new GossipClient('test', undefined, runtime).fetchState({ host: '127.7.0.1', port: 7946 }, 1_000))
  expect(received).toContain('departed-long-ago')
})

test('a client receives the description that two replicas share only once', async () => {
  const Billing = defineService('billing', { version: '1.0.0' }, { findInvoice: method() })
  for (const node of nodes) await run(node.provide(Billing, { findInvoice: () => undefined }))
  await time.advance(1_000)
  const gossip = new GossipClient('test', undefined, runtimeAt('127.7.0.99'))
  const digest = newRegistry('client').localState(undefined)
  const { state } = await run(gossip.fetchState({ host: '127.7.0.1', port: 7_946 }, 1_000, digest))
  expect(decodeMessage(state)).toMatchObject({ sets: [{ records: [{}] }, { records: [{}] }] })
  expect(new TextDecoder().decode(state).match(/findInvoice/g)).toHaveLength(1)
})
