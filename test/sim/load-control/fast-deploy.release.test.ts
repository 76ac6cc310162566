/** A fast rolling deploy must not be taken for a mass start, in which new instances take seconds to become known. */
import { expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { cases } from '../../support/suite-size.ts'

const WAVE_INTERVAL_MS = 2_000
/** Nearly all nodes know within 100 ms. The last few need further gossip rounds when many nodes start at once. */
const KNOWN_WITHIN_MS = 1_200

/** Starts `nodes` nodes together, and lets them run for `idleMs`. The cluster has room for `spare` more. */
function startTogether(nodes: number, spare: number, idleMs: number): Cluster {
  const cluster = new Cluster({ nodes: nodes + spare, seed: 1, statsIntervalMs: Number.POSITIVE_INFINITY })
  for (let index = 0; index < nodes; index++) cluster.clock.after(5 * index, () => cluster.start(index))
  cluster.run(idleMs)
  return cluster
}

/** Starts `count` nodes at once, and returns the time until every node lists their services. */
function startWave(cluster: Cluster, first: number, count: number): number {
  const wave = Array.from({ length: count }, (_, i) => first + i)
  for (const index of wave) cluster.start(index)
  cluster.runUntil(() => wave.every((index) => cluster.node(index).hasJoined), 10_000, 1)
  const services = wave.map((index) => cluster.provideRealistic(index))
  const listsAll = (other: number): boolean =>
    wave.every((index, i) => services[i]?.every((service) => cluster.node(other).lists(service, cluster.nameOf(index))))
  return cluster.runUntil(() => cluster.running().every(listsAll), 10_000, 20) ?? Number.POSITIVE_INFINITY
}

it('nodes that start 10 s after a mass start are known at once', () => {
  expect(startWave(startTogether(42, 4, 10_000), 42, 4)).toBeLessThanOrEqual(500)
})

it.each(
  cases(
    [],
    [
      [42, 10, 3],
      [72, 18, 3],
    ],
  ),
)('a deploy that replaces %d nodes in waves of %d makes each wave known in about a second', (nodes, surge, waves) => {
  const cluster = startTogether(nodes, surge * waves, 40_000)
  const times = Array.from({ length: waves }, (_, wave) => {
    const ms = startWave(cluster, nodes + wave * surge, surge)
    for (let i = 1; i <= surge; i++) cluster.leave(wave * surge + i)
    cluster.run(Math.max(0, WAVE_INTERVAL_MS - ms))
    return ms
  })
  expect(Math.max(...times), times.join(' ')).toBeLessThanOrEqual(KNOWN_WITHIN_MS)
})
