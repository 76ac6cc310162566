/** Nodes that share a seed list merge into one cluster after any partition. Runs in virtual time. */
import { afterEach, expect, it } from 'vitest'
import type { ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const WITHIN_MS = 20_000

const networks: TestNetwork[] = []
function newNetwork(seed: number): TestNetwork {
  const net = createTestNetwork({ seed, latencyMs: 1 })
  networks.push(net)
  return net
}
afterEach(() => Promise.all(networks.splice(0).map((net) => net.close())))

async function untilOne(net: TestNetwork, nodes: readonly ShoalNode[]): Promise<void> {
  const namesSeenBy = (node: ShoalNode): string =>
    node
      .members()
      .filter(({ state }) => state === 'alive')
      .map(({ name }) => name)
      .sort()
      .join()
  const all = nodes
    .map(({ name }) => name)
    .sort()
    .join()
  expect(nodes.map(namesSeenBy)).not.toContain(all)
  await net.until(() => nodes.every((node) => namesSeenBy(node) === all), { timeout: WITHIN_MS })
}

it('two clusters that formed on opposite sides of a partition merge when it ends', async () => {
  const net = newNetwork(1)
  const seeds = ['a', 'b', 'c', 'd']
  const here = [await net.node({ name: 'a', seeds }), await net.node({ name: 'b', seeds })]
  net.partition(here)
  const there = [await net.node({ name: 'c', seeds }), await net.node({ name: 'd', seeds })]
  await net.advance(60_000)
  net.heal()
  await untilOne(net, [...here, ...there])
})

it('the sides of a partition merge even if all nodes on one side were replaced', async () => {
  const net = newNetwork(2)
  const seeds = ['a', 'b', 'c', 'd', 'e', 'f']
  const [a, b, c, d] = [
    await net.node({ name: 'a', seeds }),
    await net.node({ name: 'b', seeds }),
    await net.node({ name: 'c', seeds }),
    await net.node({ name: 'd', seeds }),
  ]
  await net.settled()
  net.partition([a, b])
  await net.advance(60_000)
  const fresh = [await net.node({ name: 'e', seeds }), await net.node({ name: 'f', seeds })]
  for (const old of [c, d]) {
    await net.run(old.leave())
    await net.run(old.close())
  }
  net.heal()
  await untilOne(net, [a, b, ...fresh])
})

it('the sides of a partition merge even after they have reaped each other', async () => {
  const net = newNetwork(3)
  const seeds = ['a', 'b', 'c', 'd']
  const nodes: ShoalNode[] = []
  for (const name of seeds) nodes.push(await net.node({ name, seeds, tuning: { reapAfterMs: 60_000 } }))
  await net.settled()
  net.partition(['a', 'b'])
  await net.advance(300_000)
  net.heal()
  await untilOne(net, nodes)
})

it('an isolated node rejoins even if every member that it knew was replaced', async () => {
  const net = newNetwork(4)
  const old = ['b', 'c', 'd', 'e']
  const seeds = ['f', ...old]
  const a = await net.node({ name: 'a', seeds })
  for (const name of old) await net.node({ name, seeds })
  await net.settled()
  net.partition([a])
  const f = await net.node({ name: 'f', seeds })
  for (const name of old) net.crash(name)
  await net.advance(30_000)
  net.heal()
  await untilOne(net, [a, f])
})
