/** Records that exceed a gossip packet, in clusters with released versions and Serf agents, on real sockets. */
import { afterEach, describe, expect, it } from 'vitest'
import type { NodeOptions, ShoalNode } from '../../src/index.ts'
import * as current from '../../src/index.ts'
import { SerfCluster, serfMissing } from '../support/membership/serf.ts'
import { importRelease, isInHistory, type Shoal, WIRE_RELEASES } from '../support/package/released-versions.ts'
import { lastMethodOf, provideAll, servicesOfRole } from '../support/registry/realistic-provider.ts'
import { until } from '../support/until.ts'

const SERVICES = 15

let nodes: ShoalNode[] = []
let agents: SerfCluster | undefined
afterEach(async () => {
  await Promise.all(nodes.map((node) => node.close()))
  await agents?.stop()
  nodes = []
  agents = undefined
})

/** Starts one node of each version. Then each node in turn provides its services, which all others must list and call. */
async function provideAndCall(versions: readonly Shoal[], options: NodeOptions): Promise<void> {
  for (const [index, shoal] of versions.entries()) {
    const seeds = options.seeds ?? nodes.map(({ address }) => address)
    nodes.push(await shoal.createNode({ bind: '127.0.0.1:0', ...options, name: `node-${index}`, seeds }))
  }
  await until('all nodes are members', () => nodes.every((node) => node.members().length >= nodes.length))
  for (const [role, owner] of nodes.entries()) {
    const services = servicesOfRole(role, SERVICES)
    await provideAll(owner, services, versions[role])
    for (const node of nodes) {
      const listsAll = (): boolean => services.every(({ service }) => node.getNodes(service).includes(owner.name))
      await until(`${node.name} lists the services of ${owner.name}`, listsAll)
      expect(await node.callCb(...lastMethodOf(services), [], { timeout: 60_000 })).toBe(owner.name)
    }
  }
  for (const node of nodes)
    expect(node.inspect().registry.drops, node.name).toMatchObject({ malformed: 0, misplaced: 0 })
}

describe('large records', () => {
  for (const release of WIRE_RELEASES) {
    it.skipIf(!isInHistory(release))(
      `pass in both directions between this version and release ${release}`,
      async () => {
        const released = await importRelease(release)
        await provideAndCall([current, released, current, released], { cluster: 'mixed' })
      },
    )
  }

  it.skipIf(serfMissing() !== undefined)('pass between nodes, and do not reach Serf agents', async () => {
    const cluster = await SerfCluster.start(['127.0.9.1', '127.0.9.2'])
    agents = cluster
    const seeds = cluster.agents.map(({ address }) => address)
    await provideAndCall([current, current, current], { cluster: '', delegateProtocol: 'serf', seeds })
    for (const agent of cluster.agents) {
      await until(`${agent.name} has seen all nodes`, () => nodes.every(({ name }) => agent.eventsOf(name).length > 0))
      for (const { name } of nodes) expect(agent.eventsOf(name)).toEqual(['join'])
    }
    expect(cluster.protocolErrors()).toEqual([])
  })
})
