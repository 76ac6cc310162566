/** The registry in virtual time: a thousand services, lost gossip, large metadata, and the cost of rechecks. */
import { describe, expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { idleCost, lostUpdate, statusSpread } from '../../../harness/sim/registry-measurements.ts'
import { cases, itInFullSuite } from '../../support/suite-size.ts'

itInFullSuite('with 1,000 services on 50 nodes, 99 % of status changes reach every node within a second', () => {
  const times = statusSpread({ nodes: 50, servicesPerNode: 20, changes: 20, lossRate: 0, seed: 1 })
  expect(times).toHaveLength(20 * 49)
  expect(times[Math.ceil(0.99 * times.length) - 1]).toBeLessThanOrEqual(1_000)
  expect(times.at(-1)).toBeLessThan(11_000)
})

describe('an update whose gossip was lost entirely', () => {
  it.each(cases([10], [1, 19]))('on %i of 20 nodes is repaired within the recheck interval plus a second', (deaf) => {
    expect(lostUpdate({ nodes: 20, unreachedNodes: deaf, recheckIntervalMs: 10_000, seed: 1 })).toBeLessThanOrEqual(
      11_000,
    )
  })

  it('stays lost for a minute if rechecks are switched off', () => {
    expect(lostUpdate({ nodes: 10, unreachedNodes: 9, recheckIntervalMs: 0, seed: 1 })).toBeUndefined()
  })
})

describe('rechecks in an idle cluster', () => {
  it('cost a node under ten bytes a second, whatever the number of services', () => {
    for (const servicesPerNode of [2, 20]) {
      const cost = idleCost({ nodes: 10, servicesPerNode, seed: 1 })
      const without = idleCost({ nodes: 10, servicesPerNode, seed: 1, recheckIntervalMs: 0 })
      expect(cost.streams).toBe(0)
      expect(cost.packetBytes - without.packetBytes).toBeGreaterThan(1)
      expect(cost.packetBytes - without.packetBytes).toBeLessThan(10)
    }
  })
})

describe('large metadata', () => {
  it('reaches every node, and is not fetched again after a partition heals', () => {
    const cluster = new Cluster({ nodes: 10, seed: 3, conditions: { lossRate: 0.05 } })
    cluster.provide(0, 'big')
    cluster.startAll(500)
    cluster.run(20_000)
    const node = cluster.nameOf(0)
    cluster.node(0).setMeta('big', { version: 1, text: 'x'.repeat(1_000_000) })
    const hasAll = (): boolean =>
      cluster.running().every((index) => cluster.node(index).instance('big', node)?.meta['version'] === 1)
    expect(cluster.runUntil(hasAll, 11_000)).toBeDefined()
    const heal = cluster.partition([0])
    const isGone = (): boolean =>
      cluster.running().every((index) => index === 0 || !cluster.node(index).lists('big', node))
    expect(cluster.runUntil(isGone, 60_000)).toBeDefined()
    heal()
    const before = cluster.counts.streamBytes
    expect(cluster.runUntil(hasAll, 60_000)).toBeDefined()
    expect(cluster.counts.streamBytes - before).toBeLessThan(1_000_000) // No node fetched the metadata again.
  })
})
