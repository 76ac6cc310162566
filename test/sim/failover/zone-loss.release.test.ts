/** The loss of a whole zone: generated applications, and the failure detector by itself in larger clusters. */
import { describe, expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { cases, itInFullSuite, longerForRelease, seeds } from '../../support/suite-size.ts'
import { planZoneLoss, type ZoneLossPlan } from './zone-loss-plan.ts'
import { simulateZoneLoss } from './zone-loss-scenario.ts'
import { problemsOf } from './zone-loss-verdict.ts'

const SMALL: ZoneLossPlan = {
  ...planZoneLoss(8),
  nodes: 14,
  lost: 7,
  outageMs: Number.POSITIVE_INFINITY,
  quietMs: 8_000,
  callers: 2,
  callsPerSecond: 50,
  disturbances: {},
}

describe('an application that loses a zone', () => {
  it('answers every idempotent call, delivers every event and moves its worker', async () => {
    const result = await simulateZoneLoss(SMALL)
    expect(problemsOf({ plan: SMALL, result })).toEqual([])
    expect(result.callMs.filter((ms) => ms > 400).length).toBeGreaterThan(10)
    expect(result.withoutWorkerMs).toBeLessThan(8_000)
  })

  for (const seed of seeds(longerForRelease(1, 60), 0))
    it(`keeps its guarantees with seed ${seed}`, async () => {
      const plan = { ...planZoneLoss(seed), disturbances: {} }
      expect(problemsOf({ plan, result: await simulateZoneLoss(plan) })).toEqual([])
    })

  itInFullSuite('answers a call that meets two expiring connections just after a short partition', async () => {
    const plan = planZoneLoss(2027)
    expect(problemsOf({ plan, result: await simulateZoneLoss(plan) })).toEqual([])
  })

  itInFullSuite('counts no false death while the simulation closes its nodes under packet loss', async () => {
    expect((await simulateZoneLoss(planZoneLoss(1037))).falseDeaths).toEqual([])
  })

  itInFullSuite('is reported by the judge if the other nodes cannot reach each other either', async () => {
    const plan = { ...SMALL, nodes: 8, lost: 2, callsPerSecond: 2 }
    const result = await simulateZoneLoss({ ...plan, disturbances: { loss: 0.85 } })
    expect(problemsOf({ plan, result })).toEqual(
      expect.arrayContaining([
        expect.stringMatching(/^the nodes agreed after/),
        expect.stringMatching(/events were lost$/),
        expect.stringMatching(/^service-\d\.get/),
        expect.stringMatching(/declared .* dead/),
      ]),
    )
  })
})

function startCluster(nodes: number, lost: number, seed: number): { cluster: Cluster; zone: number[] } {
  const cluster = new Cluster({ nodes, seed })
  cluster.startAll(500)
  cluster.run(8_000)
  cluster.run(1_000 * cluster.random())
  const zone = new Set<number>()
  while (zone.size < lost) zone.add(cluster.pick(cluster.running()))
  return { cluster, zone: [...zone] }
}

describe('the failure detector', () => {
  it.each(
    cases<{ nodes: number; lost: number; how: string; withinMs: number }>(
      [
        { nodes: 40, lost: 20, how: 'lost', withinMs: 6_000 },
        { nodes: 40, lost: 30, how: 'killed', withinMs: 2_000 },
      ],
      [
        { nodes: 100, lost: 50, how: 'lost', withinMs: 6_000 },
        { nodes: 100, lost: 90, how: 'killed', withinMs: 2_000 },
      ],
    ),
  )('declares $lost $how of $nodes members dead everywhere within $withinMs ms', ({ nodes, lost, how, withinMs }) => {
    for (const seed of seeds(3)) {
      const { cluster, zone } = startCluster(nodes, lost, seed)
      for (const index of zone) cluster.crash(index, how === 'lost')
      cluster.run(withinMs)
      const counts = new Set(cluster.running().map((index) => cluster.node(index).liveCount))
      expect(counts, `seed ${seed}`).toEqual(new Set([nodes - lost]))
    }
  })

  it('declares each killed process dead within 200 ms in the seconds after a host was lost', () => {
    const { cluster, zone } = startCluster(24, 4, 1)
    for (const [turn, index] of zone.entries()) {
      cluster.crash(index, turn === 0)
      cluster.run(turn === 0 ? 5_000 : 200)
      expect(new Set(cluster.running().map((each) => cluster.node(each).liveCount))).toEqual(new Set([23 - turn]))
      cluster.run(3_000)
    }
  })

  it.each(cases<{ nodes: number; lost: number }>([{ nodes: 24, lost: 8 }], [{ nodes: 12, lost: 2 }]))(
    'declares none of the other members dead after a short partition of $lost of $nodes',
    ({ nodes, lost }) => {
      for (const seed of seeds(longerForRelease(10, 40))) {
        const { cluster, zone } = startCluster(nodes, lost, seed)
        const names = new Set(zone.map((index) => cluster.nameOf(index)))
        const deaths: string[] = []
        cluster.watch((seen) => {
          if (seen.type === 'member' && seen.event === 'dead' && !names.has(seen.observer) && !names.has(seen.member))
            deaths.push(`${seen.observer} declared ${seen.member} dead`)
        })
        const heal = cluster.partition(zone)
        cluster.run(2_500 + 2_000 * cluster.random())
        heal()
        cluster.run(6_000)
        expect(deaths, `seed ${seed}`).toEqual([])
      }
    },
  )
})
