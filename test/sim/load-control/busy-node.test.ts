/** A node that is busy with its own work must not take a few starts for a mass start, in which it fetches no records. */
import { expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { cases } from '../../support/suite-size.ts'

const NODES = 12
const WAVES = 3
/** The records of this many services exceed a packet, so other nodes must fetch them. */
const SERVICES = 15

/** Blocks the event loop of a node for 100 ms, about six times a second. */
function keepBusy(cluster: Cluster, index: number): void {
  cluster.stall(index, 100)
  cluster.clock.after(110 + 100 * cluster.random(), () => keepBusy(cluster, index))
}

it.each(
  cases<{ who: string; busy: number[]; surge: number; ageMs: number }>(
    [{ who: 'the oldest node of a new cluster', busy: [0], surge: 3, ageMs: 15_000 }],
    [
      { who: 'the oldest node', busy: [0], surge: 2, ageMs: 70_000 },
      { who: 'each of seven nodes', busy: [0, 1, 2, 3, 4, 5, 6], surge: 5, ageMs: 70_000 },
    ],
  ),
)('$who lists new services within 1 s while it is busy, in waves of $surge starts', ({ busy, surge, ageMs }) => {
  const cluster = new Cluster({ nodes: NODES + WAVES * surge, seed: 1, statsIntervalMs: Number.POSITIVE_INFINITY })
  cluster.start(0)
  cluster.run(3_000)
  for (let index = 1; index < NODES; index++) cluster.start(index)
  cluster.run(ageMs)
  for (const index of busy) keepBusy(cluster, index)
  for (let first = NODES; first < cluster.size; first += surge) {
    cluster.run(3_000)
    const wave = Array.from({ length: surge }, (_, i) => first + i)
    for (const index of wave) cluster.start(index)
    cluster.runUntil(() => wave.every((index) => cluster.node(index).hasJoined), 10_000, 1)
    const instances = wave.flatMap((index) =>
      cluster.provideRealistic(index, SERVICES).map((service) => ({ service, node: cluster.nameOf(index) })),
    )
    const listsAll = (index: number): boolean =>
      instances.every(({ service, node }) => cluster.node(index).lists(service, node))
    expect(cluster.runUntil(() => busy.every(listsAll), 10_000, 20)).toBeLessThan(1_000)
    for (const index of wave) cluster.leave(index - surge)
  }
})
