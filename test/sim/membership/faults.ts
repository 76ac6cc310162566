/**
 * The chaos scenario's schedule of faults, drawn from the cluster's seed. Every fault ends before the schedule does.
 * Partitions and stalls are shorter than the minimum suspicion timeout, so the failure detector alone can recover from
 * them.
 */

import type { Cluster } from '../../../harness/sim/cluster.ts'
import type { Conditions } from '../../../harness/sim/virtual-network.ts'
import { randomInt, shuffle } from '../../../src/base/random.ts'
import { suspicionLimits } from '../../../src/membership/state/suspicion.ts'

export interface ChaosOptions {
  readonly durationMs: number
  readonly conditions: Partial<Conditions>
  /** The number of faults of each kind. Any node but the first, which is the seed, may stay away permanently. */
  readonly crashes: number
  readonly leaves: number
  readonly stalls: number
  readonly partitions: number
  readonly oneWayCuts: number
  readonly serviceChanges: number
}

/** The fraction of crashed nodes that restart. */
const RESTART_SHARE = 0.75
/** The longest downtime. Restarts range from immediate to long after every node has detected the crash. */
const DOWN_MS_MAX = 12_000
const SERVICES = 10

/** Schedules all faults and runs the cluster until they have ended and the network is healthy again. */
export function runChaos(cluster: Cluster, options: ChaosOptions): void {
  const before = { ...cluster.network.conditions }
  Object.assign(cluster.network.conditions, options.conditions)
  const healers: (() => void)[] = []
  const { random } = cluster
  const shortestMs = Math.min(suspicionLimits(cluster.config, cluster.size).minMs, options.durationMs)
  const soon = (run: () => void): void => cluster.clock.after(random() * options.durationMs * 0.8, run)
  const brief = (): number => shortestMs * (0.1 + 0.6 * random())
  const victims = shuffle([...Array(cluster.size).keys()].slice(1), random)
  const during = (heal: () => void): void => {
    healers.push(heal)
    cluster.clock.after(brief(), heal)
  }
  times(options.leaves, () => {
    const index = victims.pop()
    if (index !== undefined) soon(() => cluster.leave(index))
  })
  times(options.crashes, (i) => scheduleCrash(cluster, i === 0 ? 0 : victims.pop(), options.durationMs))
  times(options.stalls, () => soon(() => cluster.stall(cluster.pick(cluster.running()), brief())))
  times(options.partitions, () => soon(() => during(cluster.partition(randomSide(cluster)))))
  times(options.oneWayCuts, () =>
    soon(() => during(cluster.cutOneWay([cluster.pick(cluster.running())], random() < 0.5))),
  )
  times(options.serviceChanges, () => soon(() => changeService(cluster)))
  cluster.run(options.durationMs)
  for (const heal of healers) heal()
  Object.assign(cluster.network.conditions, before)
}

/** Schedules one crash. The seed always restarts, because no other node could rejoin without it. */
function scheduleCrash(cluster: Cluster, index: number | undefined, durationMs: number): void {
  const { random, clock } = cluster
  if (index === undefined) return
  const returns = index === 0 || random() < RESTART_SHARE
  const silently = random() < 0.5
  const downMs = Math.min(DOWN_MS_MAX, durationMs / 2) * random() ** 2
  clock.after(random() * durationMs * 0.4, () => {
    cluster.crash(index, silently)
    if (returns) clock.after(downMs, () => cluster.start(index))
  })
}

function randomSide(cluster: Cluster): number[] {
  const all = shuffle([...Array(cluster.size).keys()], cluster.random)
  return all.slice(0, 1 + randomInt(cluster.random, Math.max(1, cluster.size / 2)))
}

function changeService(cluster: Cluster): void {
  const index = cluster.pick(cluster.running())
  const service = serviceName(randomInt(cluster.random, SERVICES))
  if (cluster.random() < 0.5) cluster.withdraw(index, service)
  else cluster.provide(index, service)
}

/** Gives the nodes realistic services, and each node two small services that the fault schedules change. */
export function provideAll(cluster: Cluster): void {
  cluster.provideRealisticMix()
  for (let i = 0; i < cluster.size; i++) {
    cluster.provide(i, serviceName(i % SERVICES))
    cluster.provide(i, serviceName((i * 3 + 1) % SERVICES))
  }
}

function serviceName(number: number): string {
  return `service-${number}`
}

function times(count: number, run: (i: number) => void): void {
  for (let i = 0; i < count; i++) run(i)
}
