/** An isolated node suspects every other member. When it is reconnected, the others must not adopt its verdicts. */
import { describe, expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { itInFullSuite, seeds } from '../../support/suite-size.ts'

/** The `lan` profile at four times its speed, as in the tests with network namespaces. */
const QUICK = { probeIntervalMs: 250, probeTimeoutMs: 125, gossipIntervalMs: 50 }
const AFTERWARDS_MS = 10_000
const SEEDS = seeds(40, 2)

type Direction = 'can neither send nor receive' | 'cannot receive' | 'cannot send'

interface IsolationRun {
  readonly seed: number
  readonly nodes: number
  readonly cut: Direction
  readonly memberlistOnly?: boolean
  readonly lossRate?: number
}

/**
 * Isolates one node for 3 to 15 s, starting at a random point of its probe cycle. Returns how often another node
 * declared a healthy member dead.
 */
function countFalseDeaths({ seed, nodes, cut, memberlistOnly = false, lossRate = 0 }: IsolationRun): number {
  const cluster = new Cluster({ nodes, seed, tuning: QUICK, memberlistOnly })
  cluster.startAll(500)
  cluster.run(3_000 + 1_000 * cluster.random())
  cluster.network.conditions.lossRate = lossRate
  const index = cluster.pick(cluster.running())
  const away = cluster.nameOf(index)
  let views = 0
  cluster.watch((seen) => {
    if (seen.type === 'member' && seen.event === 'dead' && ![seen.observer, seen.member].includes(away)) views++
  })
  const heal =
    cut === 'can neither send nor receive'
      ? cluster.partition([index])
      : cluster.cutOneWay([index], cut === 'cannot receive')
  cluster.run(3_000 + 12_000 * cluster.random())
  heal()
  cluster.run(AFTERWARDS_MS)
  return views
}

function sum(run: Omit<IsolationRun, 'seed'>): number {
  let views = 0
  for (const seed of SEEDS) views += countFalseDeaths({ seed, ...run })
  return views
}

describe.each(['can neither send nor receive', 'cannot receive', 'cannot send'] as const)(
  'a node that for some seconds %s',
  (cut) => {
    it.each([3, 6])('causes no false death on other nodes when it returns to a cluster of %i', (nodes) =>
      expect(sum({ nodes, cut })).toBe(0),
    )
  },
)

it('an isolated node causes at most four false deaths when a quarter of the packets are lost too', () => {
  expect(sum({ nodes: 6, cut: 'can neither send nor receive', lossRate: 0.25 })).toBeLessThanOrEqual(4)
})

itInFullSuite("with memberlist's rules, an isolated node that returns causes false deaths on other nodes", () => {
  const without = { nodes: 6, cut: 'can neither send nor receive', memberlistOnly: true } as const
  expect(sum(without)).toBeGreaterThan(10)
})

it('the only survivor of a mass crash declares all others dead, and a node that joins later sees none of them alive', () => {
  for (const seed of seeds(10)) {
    const cluster = new Cluster({ nodes: 7, seed, tuning: QUICK })
    for (let i = 0; i < 6; i++) cluster.start(i)
    cluster.run(3_000)
    for (let i = 1; i < 6; i++) cluster.crash(i)
    const survivor = cluster.node(0)
    const gone = [1, 2, 3, 4, 5].map((index) => cluster.nameOf(index))
    expect(cluster.runUntil(() => gone.every((name) => survivor.stateOf(name) === 'dead'), 60_000)).toBeDefined()
    cluster.start(6)
    cluster.run(30_000)
    expect(survivor.seesAlive(cluster.nameOf(6))).toBe(true)
    const alive = [survivor, cluster.node(6)].map((node) => gone.filter((name) => node.seesAlive(name)))
    expect(alive, `seed ${seed}`).toEqual([[], []])
  }
})
