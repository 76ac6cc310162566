/**
 * The named scenarios of the simulator. Each lists the faults and transitions that it must produce, so that a sweep
 * fails if one of them never occurred. The invariants are defined by the checkers.
 */

import type { Cluster, ClusterOptions } from '../../../harness/sim/cluster.ts'
import type { Checker } from '../../../harness/sim/findings.ts'
import type { RunClass } from '../../../harness/sim/tally.ts'
import { TRANSITIONS } from '../../../harness/sim/transitions.ts'
import { pushPullIntervalMs } from '../../../src/membership/core/scaling.ts'
import { suspicionLimits } from '../../../src/membership/state/suspicion.ts'
import { leavesAreNotDeaths, nobodySuspected, noFalseDeaths } from './checkers.ts'
import { crashesDetected, detectionBoundMs } from './detection.ts'
import { provideAll, runChaos } from './faults.ts'
import { nothingPending, registryAgrees, viewsAgree } from './snapshot-checkers.ts'
import { runSwarm, swarmPlan } from './swarm.ts'

export interface Run {
  readonly cluster: Cluster
  /** The fraction of packets that is lost while the scenario's faults last. */
  readonly lossRate: number
  /** Reports a violation that the scenario itself found. */
  readonly fail: (violation: string) => void
  /** Records a duration in virtual milliseconds. */
  readonly note: (name: string, ms: number) => void
}

export interface Scenario {
  /** Each of these must occur at least once in a sweep of the scenario. */
  readonly required: readonly RunClass[]
  /** The cluster options for a seed. */
  readonly options?: (seed: number) => Partial<ClusterOptions>
  /** Whether the run with this seed forges packets, in which case fewer invariants are checked. */
  readonly isForged?: (seed: number) => boolean
  readonly run: (run: Run) => void
}

const JOIN_WITHIN_MS = 1_000
/** A reconnect is attempted every few seconds, and one push/pull round repairs what the reconnect missed. */
const HEAL_LIMIT_MS = 30_000
const QUIET_MS = 10_000
/** Time after the start until late processes are suspected normally. During a mass start they are not. */
const SETTLED_MS = 10_000
const SPLIT_MS = 300_000
const SPLIT_HEALED_MS = 10_000

export const SCENARIOS: Readonly<Record<string, Scenario>> = {
  swarm: {
    required: [
      ...TRANSITIONS,
      'lost',
      'cut',
      'duplicated',
      'overtaken',
      'silentCrashes',
      'refusingCrashes',
      'restarts',
      'moves',
      'leaves',
      'returns',
      'stalls',
      'overflowed',
      'sleeps',
      'clockStepsBack',
      'clockStepsAhead',
      'raisedBoots',
      'slowLinks',
      'latencySpikes',
      'gates',
      'partitions',
      'oneWayCuts',
      'metaUpdates',
      'forged',
      'refutations',
      'streamFailures',
      'servicesUp',
      'servicesDown',
      'servicesUpdated',
    ],
    options: (seed) => swarmPlan(seed).options,
    isForged: (seed) => swarmPlan(seed).faults.has('forgery'),
    run: swarm,
  },
  chaos: {
    required: [
      'lost',
      'cut',
      'duplicated',
      'overtaken',
      'crashes',
      'restarts',
      'leaves',
      'stalls',
      'partitions',
      'oneWayCuts',
      'suspects',
      'refutations',
      'deaths',
      'streams',
      'streamFailures',
      'servicesUp',
      'servicesDown',
    ],
    run: chaos,
  },
  calm: { required: ['packets', 'streams', 'leaves', 'boots', 'servicesUp', 'servicesDown'], run: calm },
  crash: { required: ['crashes', 'suspects', 'deaths', 'undelivered', 'streamFailures', 'servicesDown'], run: crash },
  partition: { required: ['partitions', 'cut', 'suspects', 'refutations'], run: partition },
  'long-partition': { required: ['partitions', 'cut', 'suspects', 'deaths', 'refutations'], run: longPartition },
  split: { required: ['partitions', 'cut', 'suspects', 'deaths', 'refutations'], run: split },
  stall: { required: ['stalls', 'suspects', 'refutations'], run: stall },
  'one-way': { required: ['oneWayCuts', 'cut'], run: oneWay },
  'mass-restart': { required: ['crashes', 'restarts', 'servicesUp', 'servicesDown'], run: massRestart },
  lossy: { required: ['lost', 'crashes', 'suspects', 'refutations', 'deaths', 'streamFailures'], run: lossy },
  leave: { required: ['leaves', 'servicesDown'], run: leave },
}

/** Whether all nodes agree on the members and services. The full comparison runs only after the cheap counts match. */
function isSettled(cluster: Cluster, strictLeft: boolean): boolean {
  const running = cluster.running()
  const services = cluster.providedCount()
  const hasFullCounts = (index: number): boolean =>
    cluster.node(index).liveCount === running.length && cluster.node(index).listedCount === services
  return running.every(hasFullCounts) && disagreements(cluster, strictLeft).length === 0
}

function disagreements(cluster: Cluster, strictLeft: boolean): string[] {
  const snapshot = cluster.snapshot()
  return [...viewsAgree(snapshot, strictLeft), ...registryAgrees(snapshot)]
}

/**
 * The longest time to converge: pending suspicions expire, and then two push/pull rounds repair whatever gossip missed.
 */
function repairBoundMs({ config, size }: Cluster): number {
  return 2 * pushPullIntervalMs(config.pushPullIntervalMs, size) + suspicionLimits(config, size).maxMs + 5_000
}

function settle({ cluster, fail, note }: Run, name: string, strictLeft: boolean = true): void {
  const limitMs = repairBoundMs(cluster)
  const tookMs = cluster.runUntil(() => isSettled(cluster, strictLeft), limitMs, 100)
  if (tookMs !== undefined) note(name, tookMs)
  else for (const disagreement of disagreements(cluster, strictLeft).slice(0, 5)) fail(`no agreement: ${disagreement}`)
}

function withCheckers(run: Run, checkers: readonly Checker[], steps: () => void): void {
  const ends = checkers.map((checker) => run.cluster.watch((observation) => checker.observe(observation)))
  steps()
  for (const end of ends) end()
  for (const { name, violations } of checkers) for (const violation of violations) run.fail(`${name}: ${violation}`)
}

function startCluster(run: Run): void {
  provideAll(run.cluster)
  withCheckers(run, [nobodySuspected()], () => {
    run.cluster.startAll(JOIN_WITHIN_MS)
    run.cluster.run(JOIN_WITHIN_MS)
    settle(run, 'join')
  })
}

/** Checks that a cluster without faults raises no suspicion and that its broadcasts stop. */
function expectIdle(run: Run, strictLeft: boolean = true): void {
  withCheckers(run, [nobodySuspected()], () => run.cluster.run(QUIET_MS))
  // The repair of an outdated record may have begun just now.
  run.cluster.runUntil(() => nothingPending(run.cluster.snapshot()).length === 0, 5_000, 250)
  for (const disagreement of disagreements(run.cluster, strictLeft)) run.fail(`after the quiet: ${disagreement}`)
  for (const disagreement of nothingPending(run.cluster.snapshot())) run.fail(`after the quiet: ${disagreement}`)
}

function chaos(run: Run): void {
  const { cluster, lossRate } = run
  const tenth = Math.ceil(cluster.size / 10)
  startCluster(run)
  runChaos(cluster, {
    durationMs: 8_000,
    conditions: { lossRate, latencyMs: 1, jitterMs: 20, duplicateRate: 0.02 },
    crashes: tenth + 1, // the seed's, which returns, and others, of which some do not
    leaves: Math.ceil(tenth / 3),
    stalls: tenth,
    partitions: 1,
    oneWayCuts: 2,
    serviceChanges: 2 * tenth,
  })
  settle(run, 'agree after chaos', false)
  awaitAfterEffects(run, false)
  expectIdle(run, false)
}

/**
 * Waits for the after-effects of faults. Probes that began during a fault can fail after it, and an old suspicion can
 * still be pending while the member lists already agree.
 */
function awaitAfterEffects(run: Run, strictLeft: boolean = true): void {
  const { cluster } = run
  cluster.run(cluster.config.awarenessMax * cluster.config.probeIntervalMs)
  const limitMs = suspicionLimits(cluster.config, cluster.size).maxMs
  cluster.runUntil(() => nothingPending(cluster.snapshot()).length === 0, limitMs, 250)
  settle(run, 'after-effects end', strictLeft)
}

/**
 * Injects a random subset of all faults and expects convergence afterwards. Forged packets can remove a member
 * permanently, so convergence is not required after them.
 */
function swarm(run: Run): void {
  const { cluster } = run
  const { faults } = swarmPlan(cluster.seed)
  startCluster(run)
  runSwarm(cluster, faults)
  if (faults.has('forgery')) {
    cluster.run(QUIET_MS)
    return
  }
  settle(run, 'agree after the swarm', false)
  awaitAfterEffects(run, false)
  expectIdle(run, false)
}

function calm(run: Run): void {
  const { cluster } = run
  startCluster(run)
  withCheckers(run, [nobodySuspected(), leavesAreNotDeaths()], () => {
    cluster.withdraw(0, 'service-0')
    cluster.leave(cluster.size - 1)
    cluster.run(3_000)
    cluster.start(cluster.size - 1)
    cluster.provide(0, 'service-late')
    settle(run, 'return')
    cluster.run(60_000)
  })
  expectIdle(run)
}

function crash(run: Run): void {
  const { cluster } = run
  const boundMs = detectionBoundMs(cluster.config, cluster.size)
  withCheckers(run, [crashesDetected(boundMs), noFalseDeaths()], () => {
    startCluster(run)
    cluster.crash(cluster.size - 1, cluster.random() < 0.5)
    settle(run, 'crash seen by all')
    cluster.run(boundMs)
  })
  expectIdle(run)
}

/**
 * A partition that lasts for one failed probe and one failed verification round, so members are suspected. It heals
 * before the second round.
 */
function partition(run: Run): void {
  const { cluster } = run
  startCluster(run)
  withCheckers(run, [noFalseDeaths()], () => {
    const half = [...Array(Math.floor(cluster.size / 2)).keys()]
    const heal = cluster.partition(half)
    cluster.run(2 * cluster.config.probeIntervalMs + cluster.config.probeTimeoutMs)
    heal()
    settle(run, 'heal')
    awaitAfterEffects(run)
  })
  expectIdle(run)
}

/**
 * A partition so long that each half has declared the other dead and stopped gossiping to it. Only reconnect attempts
 * can merge the halves.
 */
function longPartition(run: Run): void {
  const { cluster } = run
  startCluster(run)
  for (const index of cluster.running()) cluster.node(index).forgetSeeds() // Seed retries would merge the halves too.
  const heal = cluster.partition([...Array(Math.floor(cluster.size / 2)).keys()])
  cluster.run(suspicionLimits(cluster.config, cluster.size).maxMs + cluster.config.gossipToTheDeadMs + 60_000)
  heal()
  const tookMs = cluster.runUntil(() => isSettled(cluster, true), HEAL_LIMIT_MS, 100)
  if (tookMs === undefined) run.fail(`the halves did not agree again within ${HEAL_LIMIT_MS} ms`)
  else run.note('heal', tookMs)
  awaitAfterEffects(run)
  expectIdle(run)
}

/** A partition of five minutes, without seeds. The member lists must agree soon after it heals. */
function split(run: Run): void {
  const { cluster, fail, note } = run
  startCluster(run)
  for (const index of cluster.running()) cluster.node(index).forgetSeeds()
  const heal = cluster.partition([...Array(Math.floor(cluster.size / 2)).keys()])
  cluster.run(SPLIT_MS)
  heal()
  const tookMs = cluster.runUntil(() => isSettled(cluster, true), 3 * SPLIT_HEALED_MS, 50)
  if (tookMs === undefined) fail(`the halves did not agree again within ${3 * SPLIT_HEALED_MS} ms`)
  else if (tookMs > SPLIT_HEALED_MS) fail(`the halves agreed again only after ${tookMs} ms`)
  if (tookMs !== undefined) note('heal', tookMs)
}

function stall(run: Run): void {
  const { cluster } = run
  startCluster(run)
  cluster.run(SETTLED_MS)
  withCheckers(run, [noFalseDeaths()], () => {
    const stalled = cluster.pick(cluster.running())
    const ms = suspicionLimits(cluster.config, cluster.size).minMs * 0.9
    const stopWatching = cluster.watch((observation) => {
      if (observation.type !== 'member' || observation.observer !== cluster.nameOf(stalled)) return
      if (observation.event === 'dead')
        run.fail(`the stalled ${observation.observer} declared ${observation.member} dead`)
    })
    cluster.stall(stalled, ms)
    cluster.run(ms)
    settle(run, 'recovery')
    awaitAfterEffects(run)
    stopWatching()
  })
  expectIdle(run)
}

/** The link between two nodes fails in one direction. Indirect pings must keep both alive. */
function oneWay(run: Run): void {
  const { cluster } = run
  startCluster(run)
  withCheckers(run, [noFalseDeaths()], () => {
    const heal = cluster.cutLink(0, cluster.size - 1)
    cluster.run(30_000)
    heal()
    settle(run, 'heal')
    awaitAfterEffects(run)
  })
  expectIdle(run)
}

/** Every process crashes and restarts within ten seconds, as in a hurried rolling deployment. */
function massRestart(run: Run): void {
  const { cluster } = run
  startCluster(run)
  for (let i = 0; i < cluster.size; i++) {
    cluster.clock.after(8_000 * cluster.random(), () => {
      cluster.crash(i, false)
      cluster.clock.after(2_000 * cluster.random(), () => cluster.start(i))
    })
  }
  cluster.run(10_000)
  settle(run, 'agree after restarts')
  awaitAfterEffects(run)
  expectIdle(run)
}

/** Packet loss, with three crashes while it lasts. */
function lossy(run: Run): void {
  const { cluster, lossRate } = run
  startCluster(run)
  cluster.network.conditions.lossRate = lossRate
  for (let i = 0; i < 3; i++) cluster.crash(cluster.size - 1 - i, true)
  cluster.run(20_000)
  cluster.network.conditions.lossRate = 0
  settle(run, 'agree after loss')
  awaitAfterEffects(run)
  expectIdle(run)
}

function leave(run: Run): void {
  const { cluster } = run
  startCluster(run)
  withCheckers(run, [nobodySuspected(), leavesAreNotDeaths()], () => {
    for (let i = 1; i < cluster.size; i += 3) cluster.leave(i)
    cluster.run(100)
    settle(run, 'leave seen by all')
  })
  awaitAfterEffects(run)
  expectIdle(run)
}
