/** Restarts of every kind, and the reaping of departed members, with the real state machines in virtual time. */
import { describe, expect, it } from 'vitest'
import { itInFullSuite, seeds } from '../../support/suite-size.ts'
import { NamedCluster, type NamedProcess } from './named-cluster.ts'

const SEEDS = seeds(5)
const HOUR_MS = 3_600_000

function agrees(cluster: NamedCluster): (observer: NamedProcess) => boolean {
  const running = cluster.running()
  return ({ node }) => running.every(({ name, node: { boot } }) => node.seesAlive(name, boot))
}

describe.each([0, 0.2])('a node that restarts at its address with %f of the packets lost', (lossRate) => {
  function restarted(
    seed: number,
    downMs: number,
    clockMs: number,
  ): { cluster: NamedCluster; again: NamedProcess; ms: number | undefined } {
    const cluster = new NamedCluster(seed)
    const nodes = cluster.startNodes(6)
    cluster.network.conditions.lossRate = lossRate
    cluster.crash(nodes[2]!, false)
    cluster.run(downMs)
    const again = cluster.start('n2', { host: 3, seeds: [nodes[0]!], clockMs })
    return { cluster, again, ms: cluster.runUntil(agrees(cluster), 40_000) }
  }

  it.each([
    ['within the same second', 50, 0],
    ['before its failure was detected', 1_500, 0],
    ['after it was declared dead', 30_000, 0],
    ['before its failure was detected, with its clock set back an hour', 1_500, -HOUR_MS],
    ['after it was declared dead, with its clock set back an hour', 30_000, -HOUR_MS],
  ])('%s is known with its new boot ID within seconds and stays alive', (_what, downMs, clockMs) => {
    for (const seed of SEEDS) {
      const { cluster, again, ms } = restarted(seed, downMs, clockMs)
      expect(ms, `seed ${seed}`).toBeDefined()
      expect(ms!, `seed ${seed}`).toBeLessThan(lossRate === 0 ? 2_000 : 20_000)
      cluster.network.conditions.lossRate = 0
      cluster.run(40_000)
      expect(cluster.running().every(agrees(cluster)), `seed ${seed}`).toBe(true)
      expect(again.ended).toBe(false)
    }
  })
})

it('no member stays dead on any node when all nodes restart within seconds, some after being declared dead', () => {
  for (const seed of SEEDS) {
    const cluster = new NamedCluster(seed)
    const nodes = cluster.startNodes(20)
    cluster.network.conditions.lossRate = 0.2
    for (const process of nodes) {
      cluster.clock.after(3_000 * cluster.random(), () => cluster.crash(process, false))
      const seeds = nodes.slice(0, 4).filter((other) => other !== process)
      cluster.clock.after(3_000 + 17_000 * cluster.random(), () => {
        cluster.start(process.name, { host: process === nodes[0] ? 1 : Number(process.name.slice(1)) + 1, seeds })
      })
    }
    cluster.run(20_000)
    expect(cluster.running()).toHaveLength(20)
    cluster.network.conditions.lossRate = 0
    expect(cluster.runUntil(agrees(cluster), 60_000, 100), `seed ${seed}`).toBeDefined()
    cluster.run(60_000)
    for (const { node } of cluster.running()) {
      expect(
        node.members().filter(({ state }) => state !== 'alive'),
        `seed ${seed}`,
      ).toEqual([])
    }
  }
})

itInFullSuite(
  'every node reaps a dead or departed member once, and does not learn it again from nodes that still list it',
  () => {
    const cluster = new NamedCluster(3, {
      probeIntervalMs: 20_000,
      probeTimeoutMs: 5_000,
      pushPullIntervalMs: 600_000,
      gossipIntervalMs: 5_000,
      gossipToTheDeadMs: 600_000,
      reapAfterMs: 4 * HOUR_MS,
    })
    const nodes = cluster.startNodes(5)
    const [first] = nodes as [NamedProcess]
    for (const { node } of nodes) node.forgetSeeds() // Seed retries would only cost processor time in this test.
    cluster.run(300_000)
    const heal = cluster.partition(nodes.slice(0, 1)) // The partition makes the nodes notice the departures at different times.
    cluster.crash(nodes[3]!)
    cluster.run(1_000)
    nodes[4]!.node.leave()
    cluster.run(HOUR_MS)
    heal()
    cluster.run(2 * HOUR_MS)
    const late = cluster.start('late', { host: 99, seeds: [first] })
    cluster.run(3 * HOUR_MS)
    for (const observer of nodes.slice(0, 3)) {
      const names = observer.node.members().map(({ name }) => name)
      expect(names.sort()).toEqual(['late', 'n0', 'n1', 'n2'])
      expect(cluster.events(observer, 'n3').filter((event) => event === 'reap')).toEqual(['reap'])
      for (const gone of ['n3', 'n4']) expect(cluster.events(observer, gone).at(-1)).toBe('reap')
      expect(cluster.events(observer, 'n4').filter((event) => event === 'reap')).toEqual(['reap'])
    }
    expect([...cluster.events(late, 'n3'), ...cluster.events(late, 'n4')]).toEqual([])
  },
)
