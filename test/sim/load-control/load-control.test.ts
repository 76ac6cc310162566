/** Load control must throttle a cluster only when that helps, and must repair what it leaves out. */
import { expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { itInFullSuite, seeds } from '../../support/suite-size.ts'

/** The CPU costs of processes on two cores that run at the fraction `speed` of the normal speed. */
function costsAt(speed: number) {
  return { cores: 2, messageMs: 0.1 / speed, kilobyteMs: 0.25 / speed, bootMs: 100 / speed }
}

function hasConverged(cluster: Cluster): boolean {
  const running = cluster.running()
  return running.length === cluster.size && running.every((index) => cluster.node(index).aliveCount === cluster.size)
}

it.each(seeds(2))('twenty simultaneous tag changes reach every node of a slow cluster within 8 s (seed %d)', (seed) => {
  const nodes = 40
  const cluster = new Cluster({ nodes, seed, prices: costsAt(1 / 10), statsIntervalMs: Number.POSITIVE_INFINITY })
  cluster.startAll(500)
  expect(cluster.runUntil(() => hasConverged(cluster), 100_000, 200)).toBeDefined()
  cluster.run(70_000) // the extra push/pulls that follow a start would also repair the gaps
  let updates = 0
  cluster.watch((seen) => seen.type === 'member' && seen.event === 'update' && updates++)
  for (let index = 1; index <= 20; index++) cluster.setTag(index, 'role', 'x')
  expect(cluster.runUntil(() => updates === 20 * nodes, 90_000, 100)).toBeLessThan(8_000)
})

itInFullSuite('30 fast nodes with 20 % packet loss start in less than 8 s on average', () => {
  const nodes = 30
  const times = seeds(6).map((seed) => {
    const options = { conditions: { lossRate: 0.2 }, prices: costsAt(1), statsIntervalMs: Number.POSITIVE_INFINITY }
    const cluster = new Cluster({ nodes, seed, ...options })
    for (let index = 0; index < nodes; index++) cluster.provide(index, `service-${index}`)
    cluster.startAll(500)
    cluster.runUntil(() => cluster.running().length === nodes, 100_000, 20)
    const listsAll = (): boolean => cluster.running().every((index) => cluster.node(index).listedCount === nodes)
    return cluster.runUntil(() => hasConverged(cluster) && listsAll(), 90_000, 100) ?? Number.POSITIVE_INFINITY
  })
  expect(times.reduce((sum, ms) => sum + ms) / times.length).toBeLessThan(8_000)
})
