/** Measures how records that exceed a gossip packet spread through a simulated cluster, and what that costs. */
import { describe, expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { cases, itInFullSuite, longerForRelease } from '../../support/suite-size.ts'

const OWNER = 1
const SERVICES = 15
/** The 15 largest realistic services take less than this on the wire. */
const RECORD_BYTES_MAX = 9_000

/** Returns a cluster without periodic push/pull and hash checks, so that only gossip and fetches spread a change. */
function quietCluster(nodes: number): Cluster {
  const tuning = { pushPullIntervalMs: 1e9 }
  const cluster = new Cluster({ nodes, seed: 1, tuning, recheckIntervalMs: 0, statsIntervalMs: 1e9 })
  cluster.startAll(1_000)
  cluster.run(40_000)
  return cluster
}

/** Provides the services at the owner, and returns the virtual time until every node lists them. */
function spread(cluster: Cluster): number | undefined {
  const services = cluster.provideRealistic(OWNER, SERVICES)
  let waiting = cluster.running()
  return cluster.runUntil(() => {
    waiting = waiting.filter(
      (index) => !services.every((each) => cluster.node(index).lists(each, cluster.nameOf(OWNER))),
    )
    return waiting.length === 0
  }, 20_000)
}

describe.each(cases([50], [longerForRelease(150, 1_000)]))('large records among %i nodes', (nodes) => {
  it('spread within 500 ms, are sent to each node about once, and are served mostly by other nodes', () => {
    const cluster = quietCluster(nodes)
    const owner = cluster.node(OWNER)
    const accept = owner.accept.bind(owner)
    let served = 0
    owner.accept = (...request) => {
      served++
      accept(...request)
    }
    const before = cluster.counts
    expect(spread(cluster)).toBeLessThanOrEqual(500)
    expect(cluster.counts.streamBytes - before.streamBytes).toBeLessThan(nodes * RECORD_BYTES_MAX)
    expect(served).toBeLessThan(Math.min(nodes - 1, 64))
  })
})

describe('large records', () => {
  const NODES = 50

  itInFullSuite('reach every node with 20 % packet loss', () => {
    const cluster = quietCluster(NODES)
    cluster.network.conditions.lossRate = 0.2
    expect(spread(cluster)).toBeLessThanOrEqual(5_000)
  })

  it('reach the nodes that cannot reach their owner', () => {
    const cluster = quietCluster(NODES)
    for (let index = NODES / 2; index < NODES; index++) cluster.cutLink(index, OWNER)
    expect(spread(cluster)).toBeLessThanOrEqual(2_000)
  })
})
