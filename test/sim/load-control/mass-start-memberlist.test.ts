/** Plain memberlist nodes take part in a mass start, during which shoal nodes gossip less than usual. */
import { expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { cases } from '../../support/suite-size.ts'

const NODES = 40
const FOREIGN = [3, 9, 15, 21, 27, 33]

it.each(cases<[number, number]>([[1, 10_000]], [[1 / 4, 20_000]]))(
  'at processor speed %d, memberlist nodes learn of every member within %d ms, and then of a death and a leave',
  (speed, withinMs) => {
    const prices = { cores: 2, messageMs: 0.1 / speed, kilobyteMs: 0.25 / speed, bootMs: 100 / speed }
    const cluster = new Cluster({ nodes: NODES, seed: 1, prices, foreign: FOREIGN })
    const declaredDead: string[] = []
    cluster.watch((seen) => seen.type === 'member' && seen.event === 'dead' && declaredDead.push(seen.member))
    for (let i = 0; i < NODES; i++) if (!FOREIGN.includes(i)) cluster.provide(i, `service-${i}`)
    cluster.startAll(500)
    const knowAll = (): boolean =>
      cluster.running().length === NODES && FOREIGN.every((index) => cluster.node(index).liveCount === NODES)
    expect(cluster.runUntil(knowAll, withinMs)).toBeDefined()
    expect(declaredDead).toEqual([])
    cluster.crash(10, false)
    cluster.leave(20)
    const stateAt = (index: number): unknown[] =>
      [10, 20].map((gone) => cluster.node(index).stateOf(cluster.nameOf(gone)))
    expect(
      cluster.runUntil(() => FOREIGN.every((index) => String(stateAt(index)) === 'dead,left'), 1_000 / speed),
    ).toBeDefined()
  },
)
