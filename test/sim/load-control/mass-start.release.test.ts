/**
 * Load control: many processes on one machine have updates at the same time, and every message costs processor time.
 */
import { expect, it } from 'vitest'
import { realisticService } from '../../../harness/realistic-services.ts'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { type MassEvent, runMassEvent } from '../../../harness/sim/mass-start.ts'
import type { SimNode } from '../../../harness/sim/sim-node.ts'
import { cases, IS_FULL_SUITE, itInFullSuite, seeds } from '../../support/suite-size.ts'

/** Starts a cluster whose processors run at the fraction `speed` of the normal speed. */
function massStart(nodes: number, speed: number, seed = 1): Cluster {
  const prices = { cores: 2, messageMs: 0.1 / speed, kilobyteMs: 0.25 / speed, bootMs: 100 / speed }
  const cluster = new Cluster({ nodes, seed, prices })
  for (let i = 0; i < nodes; i++) cluster.provide(i, `service-${i}`)
  cluster.startAll(500)
  return cluster
}

/** Whether each of the given nodes lists the service of each of the given nodes. */
function listAll(cluster: Cluster, indices: readonly number[]): boolean {
  const lists = (node: SimNode): boolean =>
    indices.every((index) => node.lists(`service-${index}`, cluster.nameOf(index)))
  return indices.every((index) => cluster.isRunning(index) && lists(cluster.node(index)))
}

function upTo(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index)
}

it('a mass start of 30 slow nodes converges without false deaths', () => {
  const { settledMs, falseDeaths } = runMassEvent({ event: 'start', nodes: 30, speed: 1 / 4, seed: 1 })
  expect(settledMs).toBeLessThan(10_000)
  expect(falseDeaths).toBe(0)
})

it('a large service of a process that joins just after a mass start is listed within 2 s', () => {
  const nodes = 20
  const cluster = new Cluster({
    nodes: nodes + 1,
    seed: 1,
    prices: { cores: 2, messageMs: 0.4, kilobyteMs: 1, bootMs: 0 },
  })
  cluster.provideRealisticMix(nodes)
  for (const index of upTo(nodes)) cluster.clock.after(25 * index, () => cluster.start(index))
  cluster.run(3_000)
  cluster.start(nodes)
  cluster.runUntil(() => cluster.node(nodes).hasJoined, 10_000)
  cluster.provide(nodes, realisticService('Order', 80))
  const isListed = (): boolean => upTo(nodes).every((each) => cluster.node(each).lists('Order', cluster.nameOf(nodes)))
  expect(cluster.runUntil(isListed, 20_000)).toBeLessThan(2_000)
})

itInFullSuite(
  'a mass start at a quarter of the processor speed needs no more packets and converges within 25 s',
  () => {
    const [fast, slow] = [1, 1 / 4].map((speed) => runMassEvent({ event: 'start', nodes: 100, speed, seed: 1 }))
    expect(fast?.settledMs).toBeLessThan(5_000)
    expect(slow?.settledMs).toBeLessThan(25_000)
    expect(slow?.packets).toBeLessThan(fast?.packets ?? 0)
    expect([fast?.falseDeaths, slow?.falseDeaths]).toEqual([0, 0])
  },
)

itInFullSuite('a mass start converges although its seed and oldest member is killed', () => {
  const cluster = massStart(100, 1)
  const others = upTo(100).slice(1)
  const areIn = (): boolean => others.every((index) => cluster.isRunning(index) && cluster.node(index).hasJoined)
  expect(cluster.runUntil(areIn, 20_000)).toBeDefined()
  cluster.crash(0, false)
  expect(cluster.runUntil(() => listAll(cluster, others), 60_000, 200)).toBeLessThan(10_000)
})

itInFullSuite('services that all nodes provide just after a mass start reach every node within 7 s', () => {
  const prices = { cores: 2, messageMs: 0.1, kilobyteMs: 0.25, bootMs: 100 }
  const cluster = new Cluster({ nodes: 100, seed: 1, prices })
  cluster.startAll(500)
  cluster.runUntil(() => cluster.running().length === 100, 20_000)
  cluster.run(3_000)
  for (const index of upTo(100))
    cluster.clock.after(1_000 * cluster.random(), () => cluster.provide(index, `service-${index}`))
  expect(cluster.runUntil(() => listAll(cluster, upTo(100)), 60_000, 200)).toBeLessThan(7_000)
})

itInFullSuite('nodes on an overloaded machine rarely suspect each other, converge, and then send few packets', () => {
  const nodes = 100
  const cluster = massStart(nodes, 1 / 4)
  cluster.run(90_000)
  const { packets } = cluster.counts
  cluster.run(20_000)
  expect(cluster.counts.suspects).toBeLessThan(nodes / 10)
  expect((cluster.counts.packets - packets) / nodes / 20).toBeLessThan(5) // packets per node and second
  for (const index of cluster.running()) expect(cluster.node(index).liveCount).toBe(nodes)
})

itInFullSuite(
  'nodes that started together spread out their periodic push/pull, so that it causes no suspicions',
  () => {
    const cluster = massStart(100, 1 / 4)
    expect(cluster.runUntil(() => listAll(cluster, upTo(100)), 120_000, 500)).toBeDefined()
    const { suspects } = cluster.counts
    cluster.run(200_000)
    expect(cluster.counts.suspects - suspects).toBe(0)
  },
)

itInFullSuite('a new service or tag reaches every node within 2 s on slow processors', () => {
  const cluster = massStart(100, 1 / 4)
  expect(cluster.runUntil(() => listAll(cluster, upTo(100)), 60_000, 200)).toBeDefined()
  cluster.run(10_000)
  let updates = 0
  cluster.watch((seen) => seen.type === 'member' && seen.event === 'update' && updates++)
  for (const index of [1, 2, 3]) {
    cluster.provide(index, 'late')
    const isListed = (): boolean => upTo(100).every((each) => cluster.node(each).lists('late', cluster.nameOf(index)))
    expect(cluster.runUntil(isListed, 10_000, 50)).toBeLessThan(2_000)
    cluster.setTag(index, 'role', 'late')
    expect(cluster.runUntil(() => updates === 100 * index, 10_000, 50)).toBeLessThan(2_000)
  }
})

itInFullSuite('nodes with idle processors converge within 2 s after a partition heals', () => {
  const cluster = new Cluster({ nodes: 100, seed: 1 })
  const see = (count: number): boolean => upTo(100).every((index) => cluster.node(index).liveCount === count)
  cluster.startAll(2_000)
  cluster.run(70_000)
  const heal = cluster.partition(upTo(50))
  expect(cluster.runUntil(() => see(50), 120_000, 50)).toBeDefined()
  heal()
  expect(cluster.runUntil(() => see(100), 10_000, 50)).toBeLessThan(2_000)
})

// The numbers are the limits in seconds with fast and with slow processors.
it.each(
  cases<[MassEvent, number, number]>(
    [['half leave', 3, 6]],
    [
      ['stopped for 30 s', 1, 2],
      ['partition of 60 s ends', 8, 15],
    ],
  ),
)(
  '%s: the cluster converges without false deaths, and slower nodes send at most half as many packets again',
  (event, fastWithin, slowWithin) => {
    const [fast, slow] = [1, 1 / 4].map((speed) =>
      runMassEvent({ event, nodes: IS_FULL_SUITE ? 40 : 12, speed, seed: 1 }),
    )
    expect(fast?.settledMs).toBeLessThan(1_000 * fastWithin)
    expect(slow?.settledMs).toBeLessThan(1_000 * slowWithin)
    expect([fast?.falseDeaths, slow?.falseDeaths]).toEqual([0, 0])
    expect(slow?.packets).toBeLessThan(1.5 * (fast?.packets ?? 0))
  },
)

/**
 * Removes a member that all nodes know, in the middle of a mass start. Returns the time until no node lists the member
 * as live.
 */
function departureSpreadMs(seed: number, depart: (cluster: Cluster, index: number) => void): number {
  const cluster = massStart(60, 1, seed)
  const all = upTo(cluster.size)
  const countListing = (index: number): number =>
    cluster.running().filter((each) => {
      const state = cluster.node(each).stateOf(cluster.nameOf(index))
      return state === 'alive' || state === 'suspect'
    }).length
  const knownToAll = (): number | undefined => all.slice(1).find((index) => countListing(index) === all.length)
  expect(cluster.runUntil(() => knownToAll() !== undefined, 20_000)).toBeGreaterThan(0)
  expect(listAll(cluster, all), 'the mass start must still be in progress').toBe(false)
  const index = knownToAll()!
  depart(cluster, index)
  const spreadMs = cluster.runUntil(() => countListing(index) === 0, 20_000)
  expect(spreadMs).toBeGreaterThan(0)
  return spreadMs!
}

itInFullSuite('a leave spreads within 2 s and a death within 3 s during a mass start', () => {
  for (const seed of seeds(2)) {
    const leaveMs = departureSpreadMs(seed, (cluster, index) => cluster.leave(index))
    const deathMs = departureSpreadMs(seed, (cluster, index) => cluster.crash(index, false))
    expect(leaveMs, `seed ${seed}`).toBeLessThan(2_000)
    expect(deathMs, `seed ${seed}`).toBeLessThan(3_000)
  }
})

/** Runs until every node has joined, and expects that this took longer than `lateMs` but needed at most one retry. */
function expectAllJoined(cluster: Cluster, lateMs: number): void {
  const nodes = (): SimNode[] => cluster.running().map((index) => cluster.node(index))
  const areIn = (): boolean => nodes().length === cluster.size && nodes().every(({ liveCount }) => liveCount > 1)
  expect(cluster.runUntil(areIn, 120_000, 100)).toBeGreaterThan(lateMs)
  expect(cluster.failedJoins).toEqual([])
  for (const { joinsSent } of nodes()) expect(joinsSent).toBeLessThanOrEqual(2)
}

itInFullSuite('100 slow nodes join through one equally slow seed without retrying more often', () => {
  const cluster = massStart(100, 1 / 4)
  expectAllJoined(cluster, 16_000)
  const bootMs = 400
  const used = cluster.running().map((index) => bootMs + cluster.node(index).usedMs)
  const meanMs = used.reduce((sum, ms) => sum + ms, 0) / used.length
  expect(used[0]! / meanMs).toBeLessThan(4)
})

it('nodes whose only seed is stalled while they start join when the seed resumes', () => {
  const cluster = new Cluster({ nodes: 30, seed: 1 })
  cluster.startAll(500)
  cluster.run(1)
  cluster.stall(0, 40_000)
  expectAllJoined(cluster, 39_000)
})

itInFullSuite('nodes that stall repeatedly after joining a resumed seed find each other within 8 s', () => {
  const nodes = 31
  const lateSeeds = seeds(100).filter((seed) => {
    const cluster = new Cluster({ nodes, seed })
    const stallRepeatedly = (index: number): void => {
      cluster.stall(index, 40 + 100 * cluster.random())
      cluster.clock.after(600 * cluster.random(), () => stallRepeatedly(index))
    }
    cluster.startAll(4_000)
    cluster.run(1)
    cluster.stall(0, 14_000)
    cluster.run(14_000)
    for (const index of upTo(nodes).slice(1)) cluster.clock.after(300 * cluster.random(), () => stallRepeatedly(index))
    const seeAll = (): boolean => upTo(nodes).every((index) => cluster.node(index).aliveCount === nodes)
    return cluster.runUntil(seeAll, 8_000, 100) === undefined
  })
  expect(lateSeeds).toEqual([])
})

itInFullSuite('existing members learn of every new node within 7 s when many nodes join a running cluster', () => {
  const prices = { cores: 2, messageMs: 0, kilobyteMs: 0, bootMs: 0 }
  const cluster = new Cluster({ nodes: 80, seed: 1, prices, seeds: [3, 4] })
  for (const index of upTo(80)) {
    cluster.provide(index, `service-${index}`)
    cluster.clock.after(index < 50 ? 100 * index : 70_000 + 1_000 * cluster.random(), () => cluster.start(index))
  }
  cluster.run(70_000)
  Object.assign(prices, { messageMs: 0.1, kilobyteMs: 0.25, streamKilobyteMs: 0.05 })
  expect(cluster.runUntil(() => listAll(cluster, upTo(80)), 60_000, 200)).toBeLessThan(7_000)
})

it('no existing member does much more work than the others in a scale-up, unless it is the seed', () => {
  const [existing, nodes] = [8, 48]
  const prices = { cores: nodes, messageMs: 0.1, kilobyteMs: 0.25, bootMs: 0 }
  const cluster = new Cluster({ nodes, seed: 1, prices, seeds: [existing - 1] })
  for (const index of upTo(nodes)) {
    cluster.provide(index, `service-${index}`)
    cluster.clock.after(index < existing ? 1_000 * index : 70_000 + 20 * index, () => cluster.start(index))
  }
  cluster.run(70_000)
  const before = upTo(existing - 1).map((index) => cluster.node(index).usedMs)
  expect(cluster.runUntil(() => listAll(cluster, upTo(nodes)), 10_000, 200)).toBeDefined()
  cluster.run(5_000)
  const usedMs = before.map((ms, index) => cluster.node(index).usedMs - ms).sort((a, b) => a - b)
  expect(usedMs.at(-1)! / usedMs[existing / 2 - 1]!).toBeLessThan(2)
})
