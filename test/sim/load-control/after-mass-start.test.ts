/** A single start or freeze soon after a mass start must be noticed as quickly as at any other time. */
import { expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { seeds } from '../../support/suite-size.ts'

const FROZEN = 5

/** Starts `nodes` nodes within half a second. The cluster has room for `spare` more. */
function startTogether(nodes: number, spare: number, seed: number): Cluster {
  const cluster = new Cluster({ nodes: nodes + spare, seed, statsIntervalMs: Number.POSITIVE_INFINITY })
  for (let index = 0; index < nodes; index++)
    cluster.clock.after(index === 0 ? 0 : 500 * cluster.random(), () => cluster.start(index))
  return cluster
}

/** Returns the distinct states in which the first `observers` nodes list a member. */
function statesOf(cluster: Cluster, index: number, observers: number): (string | undefined)[] {
  const others = cluster.running().filter((other) => other !== index && other < observers)
  return [...new Set(others.map((other) => cluster.node(other).stateOf(cluster.nameOf(index))))]
}

it.each(seeds(2))(
  'a frozen process is suspected within 3 s although other processes start one by one (seed %d)',
  (seed) => {
    const cluster = startTogether(12, 3, seed)
    cluster.run(20_000)
    for (const index of [12, 13, 14]) cluster.clock.after(2_000 * (index - 12), () => cluster.start(index))
    cluster.run(100)
    cluster.stall(FROZEN, 20_000)
    cluster.run(3_000)
    expect(statesOf(cluster, FROZEN, 12)).toEqual(['suspect'])
  },
)

it('a process that stalls while many others start is not suspected', () => {
  const cluster = startTogether(12, 12, 1)
  cluster.run(20_000)
  for (let index = 12; index < 24; index++) cluster.start(index)
  cluster.run(100)
  cluster.stall(FROZEN, 4_000)
  cluster.run(6_000)
  expect(cluster.counts.suspects).toBe(0)
})

it('a process that stalls right after its own start is not suspected', () => {
  const cluster = startTogether(4, 1, 1)
  cluster.run(20_000)
  cluster.start(4)
  cluster.run(100)
  cluster.stall(4, 4_000)
  cluster.run(6_000)
  expect(cluster.counts.suspects).toBe(0)
})

it.each(seeds(2))('a joining node announces itself directly to each of 30 young members (seed %d)', (seed) => {
  const cluster = startTogether(30, 1, seed)
  cluster.run(6_000)
  // Members do not relay starts right after a slow mass start. Cutting their links has the same effect.
  for (let from = 0; from < 30; from++) for (let to = 0; to < 30; to++) if (from !== to) cluster.cutLink(from, to)
  cluster.start(30)
  cluster.run(20)
  expect(statesOf(cluster, 30, 30)).toEqual(['alive'])
})
