/**
 * Failures that users of memberlist and Serf have reported, each as a scenario with a whole cluster and the behaviour
 * that shoal must show.
 */
import { describe, expect, it } from 'vitest'
import { Cluster, type ClusterOptions } from '../../../harness/sim/cluster.ts'
import { suspicionLimits } from '../../../src/membership/state/suspicion.ts'
import { cases, itInFullSuite, seeds } from '../../support/suite-size.ts'
import { tablesBounded } from '../membership/checkers.ts'
import { detectionBoundMs } from '../membership/detection.ts'
import { registryAgrees, viewsAgree } from '../membership/snapshot-checkers.ts'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS

function assembled(options: Omit<ClusterOptions, 'seed'>, seed: number = 1): Cluster {
  const cluster = new Cluster({ ...options, seed })
  cluster.startAll(500)
  cluster.run(500)
  expect(untilAgreed(cluster)).toBeDefined()
  cluster.run(1_000)
  return cluster
}

function untilAgreed(cluster: Cluster, limitMs: number = MINUTE_MS): number | undefined {
  const isWhole = (index: number): boolean => cluster.node(index).liveCount === cluster.running().length
  return cluster.runUntil(
    () => cluster.running().every(isWhole) && viewsAgree(cluster.snapshot()).length === 0,
    limitMs,
    50,
  )
}

/** Returns a list that records, from now on, each time that an observer declares a running member dead. */
function falseDeaths(cluster: Cluster): { readonly member: string; readonly observer: string; readonly at: number }[] {
  const found: { member: string; observer: string; at: number }[] = []
  const indexOf = new Map([...Array(cluster.size).keys()].map((index) => [cluster.nameOf(index), index]))
  cluster.watch((observation) => {
    if (observation.type !== 'member' || observation.event !== 'dead') return
    const { member, observer, at } = observation
    if (cluster.isRunning(indexOf.get(member) ?? 0)) found.push({ member, observer, at })
  })
  return found
}

/**
 * Makes a node lose the fraction `rate` of its outgoing or incoming traffic, both packets and streams, in bursts of
 * about 25 ms.
 */
function lossyOneWay(cluster: Cluster, index: number, rate: number, deaf: boolean): () => void {
  let isOver = false
  const slot = (): void => {
    if (isOver) return
    if (cluster.random() < rate) cluster.clock.after(25, cluster.cutOneWay([index], deaf))
    cluster.clock.after(25, slot)
  }
  slot()
  return () => {
    isOver = true
  }
}

describe('partitions', () => {
  it('an isolated node without seeds rejoins by itself, long after every node has declared it dead', () => {
    const cluster = assembled({ nodes: 8 })
    for (const index of cluster.running()) cluster.node(index).forgetSeeds()
    const heal = cluster.partition([3])
    cluster.run(5 * MINUTE_MS)
    expect(cluster.node(0).stateOf(cluster.nameOf(3))).toBe('dead')
    heal()
    expect(untilAgreed(cluster)).toBeLessThan(10_000)
  })

  it('a broken link between two nodes causes no suspicion while a third node reaches both', () => {
    for (const nodes of cases([3, 5], [20])) {
      const cluster = assembled({ nodes })
      const before = cluster.counts.suspects
      cluster.cutLink(0, 1)
      cluster.cutLink(1, 0)
      cluster.run(2 * MINUTE_MS)
      expect(cluster.counts.suspects - before).toBe(0)
    }
  })
})

describe('restarts', () => {
  it('the cluster converges within 2 s after all nodes restart within 5 s with their clocks an hour behind', () => {
    for (const seed of seeds(5)) {
      const cluster = assembled({ nodes: 20 }, seed)
      for (const index of cluster.running()) {
        cluster.clock.after(5_000 * cluster.random(), () => {
          cluster.crash(index, false)
          cluster.stepClock(index, -HOUR_MS)
          cluster.clock.after(1_000, () => cluster.start(index))
        })
      }
      cluster.run(6_000)
      expect(untilAgreed(cluster)).toBeLessThanOrEqual(2_000)
    }
  })

  it('a node that left can rejoin at another address immediately, and a crashed node can once its name is free', () => {
    const cluster = assembled({ nodes: 8 })
    cluster.leave(4)
    cluster.run(2_500)
    cluster.move(4)
    cluster.start(4)
    expect(untilAgreed(cluster)).toBeLessThan(1_000)
    cluster.crash(5)
    cluster.move(5)
    cluster.clock.after(1_000, () => cluster.start(5))
    cluster.run(1_000)
    const { config, size } = cluster
    const freeMs = detectionBoundMs(config, size) + config.deadNodeReclaimMs
    expect(untilAgreed(cluster, 5 * MINUTE_MS)).toBeLessThan(freeMs + config.pushPullIntervalMs)
  })

  it('two clusters stay separate when a node of one takes over an address of the other', () => {
    const colour = (index: number): string => (index < 4 ? 'blue' : 'green')
    const cluster = new Cluster({ nodes: 8, seed: 1, labelOf: colour, seeds: [0, 4] })
    cluster.startAll(200)
    cluster.run(5_000)
    const address = cluster.addressOf(3)
    cluster.crash(3)
    cluster.crash(7)
    cluster.move(7, address)
    cluster.start(7)
    cluster.run(5 * MINUTE_MS)
    for (const index of cluster.running()) {
      const known = cluster
        .node(index)
        .members()
        .map(({ name }) => Number(name.slice(1)))
      expect(known.filter((other) => colour(other) !== colour(index))).toEqual([])
      expect(known.length).toBeGreaterThanOrEqual(3)
    }
  })
})

describe('slow nodes and one-way packet loss', () => {
  it.each([2_000, 8_000, 32_000])('a node that stalls for %i ms declares no member dead when it resumes', (ms) => {
    for (const seed of seeds(3)) {
      const cluster = assembled({ nodes: 10 }, seed)
      const deaths = falseDeaths(cluster)
      cluster.stall(4, ms)
      cluster.run(ms + 30_000)
      expect(deaths.filter(({ observer }) => observer === cluster.nameOf(4))).toEqual([])
      expect(deaths.filter(({ member }) => member !== cluster.nameOf(4))).toEqual([])
      expect(untilAgreed(cluster)).toBeDefined()
    }
  })

  it('a machine that sleeps declares no member dead when it wakes, whether or not its clock kept running', () => {
    for (const kind of ['clock-jumps', 'clock-stands'] as const) {
      const cluster = assembled({ nodes: 10 })
      const deaths = falseDeaths(cluster)
      cluster.sleep(4, 3 * MINUTE_MS, kind)
      cluster.run(3 * MINUTE_MS + 1_000)
      expect(deaths.filter(({ observer }) => observer === cluster.nameOf(4))).toEqual([])
      expect(untilAgreed(cluster)).toBeLessThan(15_000)
    }
  })

  it.each([
    ['receives nothing', true, 1, 0],
    ['loses 80 % of what it receives', true, 0.8, 0],
    // The node's suspicions are lost, so nobody refutes them. Its verdict may get through and is then refuted
    // immediately. The limit allows all other nodes to see two members dead for that moment.
    ['loses 80 % of what it sends', false, 0.8, 2 * 18],
  ] as const)('a node that repeatedly %s for 20 s causes almost no false deaths', (_, deaf, rate, viewsMax) => {
    const cluster = assembled({ nodes: 20 })
    const deaths = falseDeaths(cluster)
    for (const _round of cases([1], [2, 3, 4, 5])) {
      const heal = rate === 1 ? cluster.cutOneWay([7], deaf) : lossyOneWay(cluster, 7, rate, deaf)
      cluster.run(20_000)
      heal()
      cluster.run(20_000)
    }
    const healthy = deaths.filter(({ member, observer }) => ![member, observer].includes(cluster.nameOf(7)))
    expect(healthy.length).toBeLessThanOrEqual(viewsMax)
    expect(untilAgreed(cluster)).toBeDefined()
  })
})

describe('message storms', () => {
  itInFullSuite('20 nodes with 25 % packet loss have no false death and no message storm in ten minutes', () => {
    const cluster = assembled({ nodes: 20 })
    cluster.network.conditions.lossRate = 0.25
    const deaths = falseDeaths(cluster)
    const { bytes } = cluster.counts
    cluster.run(10 * MINUTE_MS)
    expect(deaths).toEqual([])
    const bytesPerSecond = (cluster.counts.bytes - bytes) / 20 / 600
    expect(bytesPerSecond).toBeLessThan(3_000)
  })

  itInFullSuite(
    'queues stay bounded while every node changes its tags five times a second, and empty afterwards',
    () => {
      const cluster = assembled({ nodes: 30 })
      const bounded = tablesBounded({ members: 30, queued: 2 * 30 + 16 })
      cluster.watch((observation) => bounded.observe(observation))
      for (const index of cluster.running()) {
        for (let i = 0; i < 50; i++) {
          cluster.clock.after(200 * i + 200 * cluster.random(), () => cluster.setTag(index, 'load', String(i)))
        }
      }
      cluster.run(5_000)
      cluster.provide(3, 'meanwhile')
      const { config } = cluster
      const tookMs = cluster.runUntil(
        () => cluster.running().every((index) => cluster.node(index).lists('meanwhile', cluster.nameOf(3))),
        10_000,
        20,
      )
      expect(tookMs).toBeLessThan(2_000) // Membership broadcasts must not starve user messages.
      cluster.run(10_000 + suspicionLimits(config, 30).minMs)
      expect(bounded.violations).toEqual([])
      for (const index of cluster.running()) {
        const { queued } = cluster.node(index).stats().swim
        expect(queued).toMatchObject({ rumours: 0, userMessages: 0 })
      }
    },
  )

  it('the queues of a single node do not grow with its updates', () => {
    const cluster = new Cluster({ nodes: 1, seed: 1 })
    cluster.start(0)
    for (let i = 0; i < 1_000; i++) {
      cluster.setTag(0, 'load', String(i))
      cluster.provide(0, `service-${i % 7}`)
      cluster.touch(0, `service-${i % 7}`)
    }
    cluster.run(MINUTE_MS)
    const { rumours, userMessages, dropped } = cluster.node(0).stats().swim.queued
    expect({ rumours, userMessages, dropped }).toEqual({ rumours: 0, userMessages: 0, dropped: 0 })
  })

  it('every node eventually reaps a member that left', () => {
    const cluster = assembled({ nodes: 12, tuning: { reapAfterMs: 30_000 } })
    for (let i = 6; i < 12; i++) cluster.leave(i)
    cluster.run(20_000)
    expect(cluster.node(0).members()).toHaveLength(12)
    cluster.run(5 * MINUTE_MS)
    for (const index of cluster.running()) expect(cluster.node(index).members()).toHaveLength(6)
    expect(registryAgrees(cluster.snapshot())).toEqual([])
  })
})
