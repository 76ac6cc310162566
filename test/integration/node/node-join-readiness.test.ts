/**
 * A starting node is ready only once it has joined its cluster, which a rolling update waits for. Its seeds may refuse
 * it or be unresponsive.
 */
import { type AddressInfo, createServer } from 'node:net'
import { expect, it, type TestContext } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { JoinStatus } from '../../../src/membership/seeds/join-status.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { base64, KEY_A, KEY_B } from '../../support/membership/gossip-encryption.ts'
import { freePort } from '../../support/network/free-ports.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

function ownNodes({ onTestFinished }: TestContext): TestNodes {
  const nodes = new TestNodes()
  onTestFinished(() => nodes.close())
  return nodes
}

const [keysA, keysB] = [[base64(KEY_A)], [base64(KEY_B)]]
const NO_SEED_ANSWERED = 'no seed has answered yet'
const HEALTH = { bind: '127.0.0.1:0' }

it.concurrent.for([
  ['another cluster', { cluster: 'typo' }, {}, /another 'cluster'/],
  ['no cluster name', { cluster: '' }, {}, /another 'cluster'/],
  ['other keys', { keys: keysB }, { keys: keysA }, /the peer uses different keys/],
  ['keys where the seed has none', { keys: keysB }, {}, /the peer does not encrypt/],
  ['no keys where the seed has some', {}, { keys: keysA }, /the peer encrypts and this node has no keys/],
] as const)('a node with %s is not ready, and reports the reason', async ([, options, seedOptions, why], context) => {
  const nodes = ownNodes(context)
  const seed = await nodes.start('seed', seedOptions)
  const node = await nodes.start('node', { health: HEALTH, ...options })
  // The start waits only 3 s for the first join. A node that wrongly becomes ready also ends this wait.
  await until('the join has a result', () => node.health().cluster?.why !== NO_SEED_ANSWERED)
  const answer = await fetch(`http://${node.healthAddress}/ready`)
  expect(answer.status).toBe(503)
  expect(await answer.json()).toMatchObject({
    ready: false,
    cluster: { joined: false, why: expect.stringMatching(why) },
  })
  expect(node.health().cluster?.why).toContain(seed.address)
  expect(seed.health().ready).toBe(true)
})

it.concurrent('a seed address without a node behind it does not count as a refusal', async (context) => {
  const proxy = createServer((socket) => socket.on('error', () => {}).destroy()) // A proxy without a backend.
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve))
  context.onTestFinished(() => void proxy.close())
  const ports = [await freePort(), (proxy.address() as AddressInfo).port]
  const node = await ownNodes(context).start('first', { seeds: ports.map((port) => `127.0.0.1:${port}`) })
  expect(node.health().cluster?.why).toBe(NO_SEED_ANSWERED)
})

it.concurrent('nodes that start concurrently with each other as seeds all become ready', async (context) => {
  const nodes = ownNodes(context)
  const ports = await Promise.all([freePort(), freePort(), freePort()])
  const seeds = ports.map((port) => `127.0.0.1:${port}`)
  const all = await Promise.all(seeds.map((bind, index) => nodes.start(`n${index}`, { bind, seeds })))
  await until('all are ready', () => all.every((node) => node.health().ready))
})

it.concurrent('a node is ready if one seed refuses it and another accepts it', async (context) => {
  const [ours, others] = [ownNodes(context), ownNodes(context)]
  const seeds = [(await others.start('other')).address, (await ours.start('seed')).address]
  const node = await ours.start('node', { seeds })
  await until('it is ready', () => node.health().ready)
})

function statesOf(nodes: readonly ShoalNode[]): readonly boolean[] {
  return nodes.map((node) => node.health().ready)
}

it('a node is not ready for as long as a seed refuses it, and the seed stays ready', async () => {
  await using net = createTestNetwork()
  const old = await net.node({ name: 'old' })
  const lost = await net.node({ name: 'lost', cluster: 'typo', seeds: [old] })
  for (let minutes = 0; minutes < 10; minutes++) {
    expect(statesOf([old, lost])).toEqual([true, false])
    await net.advance(60_000)
  }
  await net.run(old.close())
  await net.advance(90_000)
  expect(statesOf([lost])).toEqual([true])
})

it('a member that loses all others stays ready', async () => {
  await using net = createTestNetwork()
  const a = await net.node({ name: 'a' })
  const b = await net.node({ name: 'b', seeds: [a] })
  net.partition([a], [b])
  for (let minutes = 0; minutes < 5; minutes++) {
    await net.advance(60_000)
    expect(statesOf([a, b])).toEqual([true, true])
  }
})

it('the first node of a cluster is ready once its seeds have had 5 s to start', async () => {
  await using net = createTestNetwork()
  const node = await net.node({ name: 'first', seeds: ['second', 'third'] })
  for (const afterMs of [0, 2_500, 2_400]) {
    await net.advance(afterMs)
    expect(node.health()).toMatchObject({ ready: false, cluster: { why: NO_SEED_ANSWERED } })
  }
  await net.advance(200)
  expect(node.health()).toEqual({ live: true, ready: true, services: {} })
})

it('a node whose only seed is replaced during its start is not ready until it has found the others', async () => {
  await using net = createTestNetwork()
  const old = await net.node({ name: 'seed' })
  const other = await net.node({ name: 'other' })
  await net.run(old.leave())
  await net.run(old.close())
  const node = await net.node({ name: 'node', seeds: ['seed'] })
  await net.advance(3_000)
  expect(statesOf([node, other])).toEqual([false, true])
  await net.node({ name: 'seed', seeds: [other] })
  await net.advance(500)
  expect(statesOf([node])).toEqual([true])
  expect(node.members().filter(({ state }) => state === 'alive')).toHaveLength(3)
})

it('a node that is partitioned from its seeds becomes ready after it has tried each of them', async () => {
  await using net = createTestNetwork()
  const seed = await net.node({ name: 'seed' })
  net.setLoss(1)
  const node = await net.node({ name: 'node', seeds: [seed] })
  expect(node.health().cluster?.why).toBe(NO_SEED_ANSWERED)
  await net.advance(12_000)
  expect(node.health()).toEqual({ live: true, ready: true, services: {} })
})

it('a minority of new nodes that know each other is not ready while more nodes refuse it', () => {
  const entry = new JoinStatus()
  expect(entry.whyOut(0, 0)).toBe(NO_SEED_ANSWERED)
  for (const host of ['10.0.0.1', '10.0.0.2', '10.0.0.3']) entry.handleRefusal({ host, port: 1 }, 'no', 0)
  entry.handleRound(2, 0)
  expect(entry.whyOut(2, 1)).toBe('10.0.0.1:1: no; 10.0.0.2:1: no; 10.0.0.3:1: no')
  entry.handleAnswer({ host: '10.0.0.2', port: 1 })
  entry.handleRound(2, 2)
  for (const host of ['10.0.0.1', '10.0.0.2', '10.0.0.3']) entry.handleRefusal({ host, port: 1 }, 'no', 3)
  expect(entry.whyOut(0, 4)).toBeUndefined() // Once a node has joined, later refusals do not make it unready.
})

it.for(['the network recovers', 'the seeds list only the node itself', 'the time is over'] as const)(
  'an isolated node with readyAloneAfter is not ready until %s',
  async (ending) => {
    await using net = createTestNetwork()
    const old = await net.node({ name: 'old' })
    const seeds = [old]
    net.setLoss(1)
    const node = await net.node({ name: 'new', seeds, readyAloneAfter: 120_000 })
    await net.advance(40_000)
    expect(node.health()).toMatchObject({ ready: false, cluster: { why: expect.stringContaining(old.address) } })
    if (ending === 'the network recovers') net.setLoss(0)
    else if (ending === 'the time is over') await net.advance(80_000)
    else seeds[0] = node
    await net.advance(30_000)
    expect(statesOf([node])).toEqual([true])
    net.setLoss(1)
    seeds[0] = old
    await net.advance(30_000)
    expect(statesOf([node])).toEqual([true])
  },
)

it('readyAloneAfter waits for a failed lookup, but not for a first node or for snapshot members', async () => {
  await using net = createTestNetwork()
  const first = await net.node({ name: 'first', seeds: ['first'], readyAloneAfter: 120_000 })
  expect(statesOf([first])).toEqual([true])
  const status = new JoinStatus()
  status.handleRound(0, 0, [{ seed: 'dns://pods', address: '', error: 'no DNS' }])
  expect(status.whyOut(0, 0)).toContain('no DNS')
  status.handleRound(0, 0, [{ seed: 'snapshot', address: '10.0.0.1:7946', error: 'no connection' }])
  expect(status.whyOut(0, 0)).toBeUndefined()
})

it('a node that waits for its seed function shows the error of that function only in a fault', async (context) => {
  const findSeeds = () => Promise.reject(new Error('cannot connect to postgres://shop:secret@db'))
  const node = await ownNodes(context).start('a', { seeds: findSeeds, readyAloneAfter: 600_000 })
  const faults: string[] = []
  node.on('fault', ({ message }) => faults.push(message))
  await until('the fault has the error', () => faults.join().includes('secret'), { within: 60_000 })
  await until('the join has a result', () => node.health().cluster?.why !== NO_SEED_ANSWERED)
  expect(node.health().cluster?.why).toBe(`${NO_SEED_ANSWERED}: function findSeeds: see the fault JOIN_FAILED`)
})
