/**
 * Rare sequences of restarts, stalls and delayed messages, each with seeds that are chosen to produce it. Any change to
 * the protocol can alter the course of a seed, so the rules that a single state machine can break also have tests in
 * `test/unit/membership/events.test.ts`.
 */
import { describe, expect, it } from 'vitest'
import { Cluster } from '../../../harness/sim/cluster.ts'
import { cases, itInFullSuite, seeds } from '../../support/suite-size.ts'
import { provideAll } from './faults.ts'
import { replayCommand, type SimulationOptions, simulate } from './simulate.ts'
import { registryAgrees } from './snapshot-checkers.ts'

function replay(seed: number, options: Partial<SimulationOptions> = {}): void {
  const run = { scenario: 'swarm', nodes: 8, loss: 0.2, seed, ...options }
  expect(simulate(run).violations, replayCommand(run)).toEqual([])
}

// A node restarts at another address and leaves. A delayed broadcast with its former address must not move the member
// from left back to alive at the same incarnation.
it.each(cases([8], [23, 101]))(
  'a delayed record with a former address does not revive a member that left (seed %i)',
  (seed) => replay(seed),
)

// A verification round that a long stall interrupts must not conclude from what it observed before the stall.
it.each(cases([], [5693, 6360]))('a node suspects no member because of its own stall (seed %i)', (seed) => replay(seed))

// A refused connection must not declare a member dead a second time after an isolated node has already done so.
it.each(cases([], [5272, 6973, 9555]))('a dead member is not declared dead again (seed %i)', (seed) => replay(seed))

// The number of retransmissions depends on the known cluster size, and a node that starts together with its seeds knows
// few members. Without a repair, its services would be missing on some nodes until the next push/pull, up to 30 s
// later.
it('the services of nodes that restart together with their seeds are known everywhere within 10 s', () => {
  for (const seed of seeds(20)) {
    const cluster = new Cluster({ nodes: 8, seed, seeds: [0, 1] })
    provideAll(cluster)
    cluster.startAll(500)
    cluster.run(10_000)
    const restarted = [0, 1, 4, 5, 6, 7]
    for (const index of restarted) cluster.crash(index, false)
    cluster.run(2_000)
    for (const index of restarted) cluster.start(index)
    const agreed = (): boolean => registryAgrees(cluster.snapshot()).length === 0
    expect(cluster.runUntil(agreed, 10_000, 50), `seed ${seed}`).toBeDefined()
  }
})

// No member notices the quick restart, so none tries to reconnect, and the node cannot join through its seeds. It must
// therefore sync with the unknown members that ping it, instead of waiting for their next push/pull.
describe('a node that is restarted at once while its seeds are down', () => {
  it('discovers the members that ping it within 10 s', () => {
    for (const seed of seeds(20)) {
      const cluster = new Cluster({ nodes: 6, seed, seeds: [0, 1] })
      cluster.startAll(500)
      cluster.run(5_000 + 10_000 * cluster.random())
      cluster.crash(0)
      cluster.crash(1, false)
      cluster.run(100)
      cluster.start(1)
      const isFound = (): boolean => [2, 3, 4, 5].every((index) => cluster.node(1).seesAlive(cluster.nameOf(index)))
      expect(cluster.runUntil(isFound, 10_000, 50), `seed ${seed}`).toBeDefined()
    }
  })

  itInFullSuite('converges with the cluster (seed 14029)', () => replay(14_029))
})
