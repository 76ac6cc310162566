/** A partition that lasts until departures are omitted from push/pull, while new members replace the dead ones. */
import { expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { seeds } from '../../support/suite-size.ts'

it.each(seeds(3))('a long partition heals although one side has released records of the other, seed %i', (seed) => {
  // Nodes 1 to 17 are partitioned from the rest. Meanwhile node 18 leaves, and nodes 21 to 23 start.
  const nodes = 24
  const tuning = { probeIntervalMs: 5_000, gossipIntervalMs: 2_000, pushPullIntervalMs: 120_000 }
  const cluster = new Cluster({ nodes, seed, tuning })
  const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i)
  const listedBy = (index: number): string[] => [...(cluster.node(index).services().get('jobs') ?? [])].sort()
  for (const index of range(0, nodes)) cluster.provide(index, 'jobs')
  for (const index of range(0, 21)) cluster.start(index)
  cluster.run(60_000)
  const heal = cluster.partition(range(1, 18))
  cluster.run(60_000)
  cluster.leave(18)
  cluster.run(300_000)
  for (const index of range(21, nodes)) cluster.start(index)
  for (const index of cluster.running()) cluster.node(index).forgetSeeds()
  cluster.run(720_000)
  expect(listedBy(0)).toHaveLength(6)
  heal()
  const expected = cluster
    .running()
    .map((index) => cluster.nameOf(index))
    .sort()
  expect(expected).toHaveLength(nodes - 1)
  const isHealed = (): boolean => cluster.running().every((index) => `${listedBy(index)}` === `${expected}`)
  expect(cluster.runUntil(isHealed, 300_000, 1_000)).toBeDefined()
})
