/**
 * Most processes of a small cluster are killed or lose their hosts at once. The file also has the firewall faults that
 * look similar to a survivor.
 */
import { describe, expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { seeds } from '../../support/suite-size.ts'

const SEEDS = seeds(3)
const SETTLED_MS = 6_000

interface Scene {
  readonly cluster: Cluster
  /** Each time that a node declared a running process dead. */
  readonly falseDeaths: { readonly observer: string; readonly member: string }[]
}

function startCluster(nodes: number, seed: number): Scene {
  const cluster = new Cluster({ nodes, seed })
  cluster.startAll(500)
  cluster.run(SETTLED_MS + 1_000 * cluster.random())
  const falseDeaths: Scene['falseDeaths'] = []
  cluster.watch((seen) => {
    if (seen.type !== 'member' || seen.event !== 'dead') return
    const isRunning = cluster.running().some((index) => cluster.node(index).boot === seen.boot)
    if (isRunning) falseDeaths.push({ observer: seen.observer, member: seen.member })
  })
  return { cluster, falseDeaths }
}

/** Kills `count` random processes, `gapMs` apart. Their hosts keep refusing connections. */
function kill(cluster: Cluster, count: number, gapMs: number = 0): number[] {
  return Array.from({ length: count }, () => {
    const index = cluster.pick(cluster.running())
    cluster.crash(index, false)
    if (gapMs > 0) cluster.run(gapMs)
    return index
  })
}

function areDeadToAll(cluster: Cluster, killed: readonly number[]): boolean {
  const isDeadTo = (observer: number, index: number): boolean =>
    cluster.node(observer).stateOf(cluster.nameOf(index)) === 'dead'
  return cluster.running().every((observer) => killed.every((index) => isDeadTo(observer, index)))
}

function isWhole(cluster: Cluster): boolean {
  return cluster.running().every((index) => cluster.node(index).liveCount === cluster.size)
}

describe('when most processes are killed', () => {
  it.each([
    [2, 3],
    [3, 4],
    [5, 6],
    [8, 10],
    [15, 20],
  ])('the survivors declare %i of %i dead within 2 s, and no running process', (count, nodes) => {
    for (const seed of nodes > 10 ? [1] : SEEDS) {
      const { cluster, falseDeaths } = startCluster(nodes, seed)
      const killed = kill(cluster, count)
      cluster.run(2_000)
      expect(areDeadToAll(cluster, killed), `seed ${seed}`).toBe(true)
      cluster.run(5_000)
      expect(falseDeaths, `seed ${seed}`).toEqual([])
    }
  })

  it('the last survivor declares all others dead within 3 s if they exit 20 ms apart', () => {
    for (const seed of SEEDS) {
      const { cluster } = startCluster(10, seed)
      const killed = kill(cluster, 9, 20)
      cluster.run(3_000 - 9 * 20)
      expect(areDeadToAll(cluster, killed), `seed ${seed}`).toBe(true)
    }
  })

  it('a survivor whose event loop is blocked at that moment is not declared dead', () => {
    for (const seed of SEEDS) {
      const { cluster, falseDeaths } = startCluster(6, seed)
      const killed = kill(cluster, 4)
      cluster.stall(cluster.pick(cluster.running()), 10_000)
      cluster.run(13_000)
      expect(areDeadToAll(cluster, killed), `seed ${seed}`).toBe(true)
      expect(falseDeaths, `seed ${seed}`).toEqual([])
    }
  })

  it('a survivor whose TCP port is rejected by a firewall is not declared dead while it answers over UDP', () => {
    for (const seed of SEEDS) {
      const { cluster, falseDeaths } = startCluster(6, seed)
      const killed = kill(cluster, 4)
      cluster.gate(cluster.pick(cluster.running()), 'firewall')
      cluster.run(3_000)
      expect(areDeadToAll(cluster, killed), `seed ${seed}`).toBe(true)
      cluster.run(10_000)
      expect(falseDeaths, `seed ${seed}`).toEqual([])
    }
  })
})

describe('when most hosts are lost', () => {
  it.each([
    [6, 10, 15_000],
    [8, 10, 30_000],
    [4, 5, 65_000],
    [9, 10, 120_000],
  ])('the survivors declare %i of %i dead within %i ms', (count, nodes, limitMs) => {
    for (const seed of SEEDS) {
      const { cluster } = startCluster(nodes, seed)
      const lost = cluster.running().slice(0, count)
      for (const index of lost) cluster.crash(index)
      cluster.run(limitMs)
      expect(areDeadToAll(cluster, lost), `seed ${seed}`).toBe(true)
    }
  })
})

describe("when a firewall on one host rejects that node's connections", () => {
  const HOST = 2

  interface Firewall {
    readonly ms: number
    readonly resetsOpen: boolean
    readonly passesIncoming?: boolean
  }

  /** Runs the cluster behind the firewall, and returns the false deaths of the other nodes until the cluster has healed. */
  function falseDeathsBehind({ ms, resetsOpen, passesIncoming }: Firewall, seed: number): Scene['falseDeaths'] {
    const { cluster, falseDeaths } = startCluster(5, seed)
    const accept = cluster.network.rejectOutgoing(cluster.addressOf(HOST), resetsOpen)
    const heal = passesIncoming ? cluster.cutOneWay([HOST], false) : cluster.partition([HOST])
    cluster.run(ms)
    accept()
    heal()
    cluster.run(5_000)
    expect(isWhole(cluster), `seed ${seed}`).toBe(true)
    return falseDeaths.filter(({ member }) => member !== cluster.nameOf(HOST))
  }

  it('the node declares nobody dead if the firewall resets its open connections but lasts only 1.4 s', () => {
    for (const seed of SEEDS) expect(falseDeathsBehind({ ms: 1_400, resetsOpen: true }, seed)).toEqual([])
  })

  it('the node declares nobody dead within 4 s if its open connections stay open', () => {
    for (const seed of SEEDS) expect(falseDeathsBehind({ ms: 4_000, resetsOpen: false }, seed)).toEqual([])
  })

  it('the node declares nobody dead within 4 s if pings of the refusing members still arrive', () => {
    for (const seed of SEEDS)
      expect(falseDeathsBehind({ ms: 4_000, resetsOpen: true, passesIncoming: true }, seed)).toEqual([])
  })

  it('the node mistakes a longer firewall that resets everything for a mass failure, but no other node adopts its verdict', () => {
    for (const ms of [1_700, 2_000, 4_000])
      for (const seed of SEEDS) {
        const observers = falseDeathsBehind({ ms, resetsOpen: true }, seed).map(({ observer }) => observer)
        expect(new Set(observers), `${ms} ms, seed ${seed}`).toEqual(new Set(['n002']))
      }
  })
})
