/**
 * Several processes with one name: restarts at another address, duplicates, and clocks that were set back. The real
 * state machines run in virtual time.
 */
import { describe, expect, it } from 'vitest'
import { seeds } from '../../support/suite-size.ts'
import { NamedCluster, type NamedProcess } from './named-cluster.ts'

const SEEDS = seeds(8)
const LOSSES = [0, 0.2]

/** Returns a check that an observer sees exactly the running processes as alive, each with its address and boot ID. */
function agrees(cluster: NamedCluster): (observer: NamedProcess) => boolean {
  return ({ node }) =>
    cluster
      .running()
      .every(
        (process) => node.seesAlive(process.name, process.node.boot) && node.addressOf(process.name) === process.at,
      ) && node.liveCount === cluster.running().length
}

describe.each(LOSSES)('with %f of the packets lost', (lossRate) => {
  function startCluster(seed: number, count: number): { cluster: NamedCluster; nodes: NamedProcess[] } {
    const cluster = new NamedCluster(seed)
    const nodes = cluster.startNodes(count)
    cluster.network.conditions.lossRate = lossRate
    return { cluster, nodes }
  }

  it('a crashed node that restarts at another address is known to every node within seconds', () => {
    const took: number[] = []
    for (const seed of SEEDS) {
      const { cluster, nodes } = startCluster(seed, 8)
      cluster.crash(nodes[3]!, seed % 2 === 0)
      const again = cluster.start('n3', { host: 99, seeds: [nodes[0]!] })
      const ms = cluster.runUntil(agrees(cluster), 60_000)
      expect(ms, `seed ${seed}`).toBeDefined()
      // With packet loss, the others may declare the old process dead before the new one claims the name.
      if (lossRate === 0) expect(again.outcomes(), `seed ${seed}`).toContain('freed')
      took.push(ms!)
      cluster.run(20_000)
      expect(again.ended, `seed ${seed}`).toBe(false)
    }
    took.sort((one, other) => one - other)
    expect(took[took.length >> 1]).toBeLessThan(4_000)
    expect(took.at(-1)).toBeLessThan(lossRate === 0 ? 4_000 : 15_000)
  })

  it.each([0, 3_000, 20_000])(
    'a node that restarts at another address is known as quickly after it has been dead for %i ms',
    (deadMs) => {
      for (const seed of SEEDS) {
        const { cluster, nodes } = startCluster(seed, 8)
        cluster.crash(nodes[3]!)
        expect(cluster.runUntil(({ node }) => node.stateOf('n3') === 'dead', 60_000)).toBeDefined()
        cluster.run(deadMs)
        const again = cluster.start('n3', { host: 99, seeds: [nodes[0]!] })
        const ms = cluster.runUntil(agrees(cluster), 90_000)
        expect(ms, `seed ${seed}`).toBeDefined()
        expect(ms!, `seed ${seed}`).toBeLessThan(lossRate === 0 ? 4_000 : 15_000)
        cluster.run(20_000)
        expect(again.ended).toBe(false)
      }
    },
  )

  it('a new node with the name of a running node exits, even if its clock is an hour behind', () => {
    for (const seed of SEEDS) {
      for (const clockMs of [0, -3_600_000]) {
        const { cluster, nodes } = startCluster(seed, 6)
        const before = cluster.observations.length
        const twin = cluster.start('n2', { host: 99, seeds: [nodes[0]!], clockMs })
        cluster.run(30_000)
        expect([twin.ended, nodes[2]!.ended], `seed ${seed} clock ${clockMs}`).toEqual([true, false])
        cluster.network.conditions.lossRate = 0
        expect(cluster.runUntil(agrees(cluster), 60_000), `seed ${seed}`).toBeDefined()
        const told = cluster.observations.slice(before).filter((one) => one.type === 'member' && one.event === 'leave')
        expect(told, `seed ${seed}: nobody may take the incumbent for gone`).toEqual([])
      }
    }
  })

  it('exactly one of two nodes survives when both start at the same moment with the same name', () => {
    for (const seed of SEEDS) {
      for (const seedsOf of [
        [0, 0],
        [0, 1],
      ] as const) {
        const { cluster, nodes } = startCluster(seed, 5)
        const twins = seedsOf.map((index, i) => cluster.start('twin', { host: 90 + i, seeds: [nodes[index]!] }))
        cluster.run(40_000)
        cluster.network.conditions.lossRate = 0
        expect(
          twins.filter(({ ended }) => !ended),
          `seed ${seed} ${seedsOf}`,
        ).toHaveLength(1)
        expect(cluster.runUntil(agrees(cluster), 90_000), `seed ${seed} ${seedsOf}`).toBeDefined()
      }
    }
  })

  it('the older of two nodes with the same name keeps the name when a partition heals', () => {
    for (const seed of SEEDS) {
      const { cluster, nodes } = startCluster(seed, 8)
      const older = nodes[1]!
      const heal = cluster.partition(nodes.slice(0, 4))
      cluster.run(30_000)
      const newer = cluster.start('n1', { host: 99, seeds: [nodes[5]!] })
      const healNewer = cluster.partition([...nodes.slice(4), newer])
      expect(
        cluster.runUntil(
          (process) => !nodes.slice(4).includes(process) || process.node.seesAlive('n1', newer.node.boot),
          120_000,
        ),
        `seed ${seed}`,
      ).toBeDefined()
      heal()
      healNewer()
      cluster.run(60_000)
      cluster.network.conditions.lossRate = 0
      expect([older.ended, newer.ended], `seed ${seed}`).toEqual([false, true])
      expect(newer.outcomes().at(-1), `seed ${seed}`).toBe('lost')
      expect(cluster.runUntil(agrees(cluster), 90_000), `seed ${seed}`).toBeDefined()
    }
  })
})

it('exactly one of two nodes with the same name exits when one is the seed of the other', () => {
  for (const seed of SEEDS) {
    const cluster = new NamedCluster(seed)
    const one = cluster.start('twin', { host: 1 })
    const other = cluster.start('twin', { host: 2, seeds: [one] })
    cluster.run(40_000)
    expect([one.ended, other.ended].filter(Boolean), `seed ${seed}`).toHaveLength(1)
  }
})

it('a new node gives up its name when only indirect pings reach the current owner', () => {
  for (const seed of SEEDS) {
    const cluster = new NamedCluster(seed)
    const nodes = cluster.startNodes(8)
    cluster.network.cut([nodes[3]!.at], ['10.0.0.99:7946'])
    cluster.network.cut(['10.0.0.99:7946'], [nodes[3]!.at])
    const newcomer = cluster.start('n3', { host: 99, seeds: [nodes[0]!] })
    cluster.run(30_000)
    expect([newcomer.ended, nodes[3]!.ended], `seed ${seed}`).toEqual([true, false])
    expect(newcomer.outcomes(), `seed ${seed}`).toEqual(['lost'])
    expect(cluster.runUntil(agrees(cluster), 60_000), `seed ${seed}`).toBeDefined()
  }
})

it('a node whose name was taken while it was partitioned keeps the name when the partition heals', () => {
  for (const seed of SEEDS) {
    const cluster = new NamedCluster(seed)
    const nodes = cluster.startNodes(8)
    const heal = cluster.partition([nodes[3]!])
    const newcomer = cluster.start('n3', { host: 99, seeds: [nodes[0]!] })
    const healNewcomer = cluster.partition([nodes[3]!])
    cluster.run(3_000)
    expect(newcomer.outcomes(), `seed ${seed}`).toEqual(['freed'])
    heal()
    healNewcomer()
    cluster.run(60_000)
    expect([newcomer.ended, nodes[3]!.ended], `seed ${seed}`).toEqual([true, false])
    expect(cluster.runUntil(agrees(cluster), 60_000), `seed ${seed}`).toBeDefined()
  }
})
