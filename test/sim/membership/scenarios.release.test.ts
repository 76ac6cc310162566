import { describe, expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { cases, IS_FULL_SUITE, itInFullSuite } from '../../support/suite-size.ts'
import { sweep } from './sweep.ts'

/** The full suite also requires that every fault of the scenario occurs, which takes several seeds. */
function expectInvariants(scenario: string, nodes: number, fullSeeds: number = 5): void {
  const { violations, missing } = sweep({
    scenario,
    nodes,
    loss: 0.2,
    firstSeed: 1,
    seeds: IS_FULL_SUITE ? fullSeeds : 1,
  })
  expect(violations).toEqual([])
  if (IS_FULL_SUITE) expect(missing).toEqual([])
}

describe('a single node', () => {
  it('runs for an hour and sends nothing', () => {
    const cluster = new Cluster({ nodes: 1, seed: 1 })
    cluster.provide(0, 'lonely')
    cluster.startAll(0)
    cluster.run(3_600_000)
    expect(cluster.counts.packets).toBe(0)
    expect(cluster.node(0).members()).toHaveLength(1)
    expect(cluster.node(0).lists('lonely', cluster.nameOf(0))).toBe(true)
  })
})

describe.each(cases([5], [3, 10]))('%i nodes', (nodes) => {
  it('no member is suspected in a healthy network during a leave, a rejoin and service changes', () =>
    expectInvariants('calm', nodes))
  it('a crash is known everywhere within the bound of the suspicion formulas', () => expectInvariants('crash', nodes))
  it('a short partition heals', () => expectInvariants('partition', nodes))
  it('two sides of a partition that declared each other dead merge again', () =>
    expectInvariants('long-partition', nodes))
  it('a stalled node declares no member dead and is not declared dead', () => expectInvariants('stall', nodes))
  it('a one-way link failure gets neither end declared dead', () => expectInvariants('one-way', nodes))
  it('the cluster converges after all nodes restart with the same names', () => expectInvariants('mass-restart', nodes))
  it('every node immediately sees that a member has left', () => expectInvariants('leave', nodes))
})

// `sweep.release.full.test.ts` runs this scenario with 100 nodes.
itInFullSuite('two halves of 30 nodes converge within 10 s after a partition of five minutes', () =>
  expectInvariants('split', 30, 1),
)

describe('10 nodes with random crashes, restarts and packet loss', () => {
  it('converge when the faults stop', () => expectInvariants('chaos', 10, 10))
})
