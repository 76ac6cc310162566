import { expect, it } from 'vitest'
import { realisticService } from '../../../harness/realistic-services.ts'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { itInFullSuite } from '../../support/suite-size.ts'

/** More than a node reaches directly, so that updates must be relayed. */
const NODES = 42
const LIMIT_MS = 60_000

function idleCluster(spare: number): Cluster {
  const cluster = new Cluster({ nodes: NODES + spare, seed: 1, statsIntervalMs: Number.POSITIVE_INFINITY })
  for (let i = 0; i < NODES; i++) cluster.clock.after(20 * i, () => cluster.start(i))
  cluster.run(35_000)
  return cluster
}

function join(cluster: Cluster, index: number): void {
  cluster.start(index)
  cluster.runUntil(() => cluster.node(index).hasJoined, LIMIT_MS, 1)
}

function timeUntilListed(cluster: Cluster, index: number, services: readonly string[]): number | undefined {
  const listsAll = (other: number): boolean =>
    services.every((service) => cluster.node(other).lists(service, cluster.nameOf(index)))
  return cluster.runUntil(() => cluster.running().every(listsAll), LIMIT_MS)
}

it('a joining node gossips only its own announcement, and not the member list of its seed', () => {
  const cluster = idleCluster(1)
  join(cluster, NODES)
  expect(cluster.node(NODES).liveCount).toBe(NODES + 1)
  expect(cluster.node(NODES).stats().swim.queued.rumours).toBe(1)
})

it('all nodes list the services of a new node within 100 ms, whatever the size of its records', () => {
  const methodCounts = [2, 24, 40, 48, 56, 80]
  const cluster = idleCluster(methodCounts.length)
  for (const [i, methodCount] of methodCounts.entries()) {
    join(cluster, NODES + i)
    cluster.provide(NODES + i, realisticService('Order', methodCount))
    expect(timeUntilListed(cluster, NODES + i, ['Order']), `${methodCount} methods`).toBeLessThanOrEqual(100)
    cluster.run(1_000)
  }
})

itInFullSuite('all nodes list every new node of a rolling update within 100 ms', () => {
  const [starts, intervalMs] = [20, 700]
  const cluster = idleCluster(starts)
  const times = Array.from({ length: starts }, (_, i) => {
    const nextAt = cluster.now + intervalMs
    join(cluster, NODES + i)
    const ms = timeUntilListed(cluster, NODES + i, cluster.provideRealistic(NODES + i))
    cluster.run(Math.max(0, nextAt - cluster.now))
    return ms ?? LIMIT_MS
  })
  expect(Math.max(...times), times.join(' ')).toBeLessThanOrEqual(100)
})

it('two clusters merge when a new node joins a seed of each', () => {
  const seeds: number[] = []
  const cluster = new Cluster({ nodes: 21, seed: 1, seeds })
  for (const seed of [0, 10]) {
    seeds.splice(0, 1, seed)
    for (let i = seed; i < seed + 10; i++) cluster.start(i)
    cluster.run(1_000)
    for (let i = seed; i < seed + 10; i++) cluster.node(i).forgetSeeds()
  }
  cluster.run(70_000)
  expect(cluster.node(0).liveCount).toBe(10)
  seeds.push(0)
  cluster.start(20)
  const isMerged = (): boolean => cluster.running().every((index) => cluster.node(index).liveCount === 21)
  expect(cluster.runUntil(isMerged, LIMIT_MS)).toBeLessThanOrEqual(1_000)
})
