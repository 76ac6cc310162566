/**
 * Runs the convergence scenarios on a simulated cluster of a given size and packet loss rate. The simulation uses the
 * real protocol code in virtual time, and each run is determined by its seed.
 */

import {
  type RealisticService,
  realisticService,
  realisticServices,
  SERVICES_PER_PROCESS_MAX,
} from '../../harness/realistic-services.ts'
import { Cluster } from '../../harness/sim/cluster.ts'
import type { Observation } from '../../harness/sim/observation.ts'
import type { HostPort } from '../../src/base/address.ts'
import { EMPTY_BYTES } from '../../src/base/bytes.ts'
import { seededRandom, shuffle } from '../../src/base/random.ts'
import { Envelope } from '../../src/membership/net/envelope.ts'
import { encodePushPull } from '../../src/membership/wire/encode.ts'
import type { PushNodeState } from '../../src/membership/wire/messages.ts'
import type { Times } from '../lib/propagation.ts'

export interface GrowthRun {
  readonly nodes: number
  readonly lossRate: number
  readonly seed: number
  /**
   * `lives` is the number of nodes that join, change their services and leave. `kills` is the number of crash rounds.
   */
  readonly lifeCycles: number
  readonly kills: number
  /**
   * Whether to measure crashes, a stall and a long idle period. Disabled where packet loss causes a storm of
   * suspicions.
   */
  readonly failureDetection: boolean
  /**
   * Whether to measure a partition into halves. Too slow for large clusters, because every node gossips about half the
   * cluster.
   */
  readonly partition: boolean
  /**
   * Whether to measure all nodes joining through one seed within two seconds. That takes minutes for a thousand nodes.
   */
  readonly coldStart: boolean
}

export interface GrowthMetrics {
  /** One entry per repeat of each event, in order. */
  readonly spreads: readonly { readonly event: string; readonly times: Times }[]
  /** The UDP and TCP bytes that all nodes together send because of one new process. Measured only without loss. */
  readonly joinBytes: readonly { readonly services: string; readonly bytes: number }[]
  /** What one node sends per second while the cluster is idle. */
  readonly quiet: { readonly packets: number; readonly bytes: number }
  /**
   * Live, reachable members that were declared dead during `nodeHours` of simulated time. A member counts at most once
   * per minute.
   */
  readonly falseDeaths: number
  readonly nodeHours: number
  readonly cpuSeconds: number
  readonly rssBytes: number
}

/** Above this size, the gossip about the initial joins takes minutes to finish. */
const LARGE_FROM = 200
const LARGE_QUEUE = 16
const STARTS_MS = 2_000
const STALL_MS = 10_000
/** Nodes are more patient with members that booted less than this long ago. */
const WARM_UP_MS = 60_000
const START_LIMIT_MS = 300_000
const UPDATE_LIMIT_MS = 120_000
const REST_LIMIT_MS = 60_000
const QUIET_MS = { usual: 20_000, large: 5_000, storm: 500 } as const
/** Every node reports the same false death, so reports within this time count once. */
const SAME_DEATH_MS = 60_000
/** The traffic of a join is counted for this long. Its gossip takes about a second. */
const JOIN_COST_MS = 3_000
/** The services of new processes: a small record, a message that nearly fills a packet, and two that exceed a packet. */
const NEW_PROCESSES: Readonly<Record<string, readonly RealisticService[]>> = {
  '1 service': [realisticService('Cart')],
  '4 services': ['Cart', 'Coupon', 'Review', 'Stock'].map((noun) => realisticService(noun)),
  '80 methods': [realisticService('Order', 80)],
  '15 services': realisticServices(seededRandom(1), SERVICES_PER_PROCESS_MAX),
}

export function runGrowth(run: GrowthRun): GrowthMetrics {
  return new Growth(run).measure()
}

class Growth {
  readonly #run: GrowthRun
  #cluster: Cluster
  /** The seeds of joining nodes. The simulator reads this list at each join attempt. */
  #seeds: number[] = [0]
  readonly #spreads: { event: string; times: Times }[] = []
  /** The members that crashed or left, whose deaths are not false. */
  readonly #gone = new Set<string>()
  readonly #lastFalseDeathAt = new Map<string, number>()
  #isPartitioned = false
  #exposedMs = 0
  #falseDeaths = 0

  constructor(run: GrowthRun) {
    this.#run = run
    this.#cluster = this.#makeCluster(0)
  }

  #makeCluster(spare: number, queueMax?: number): Cluster {
    const { nodes, seed } = this.#run
    const queueMaxOf = (index: number): number | undefined => (index < nodes ? queueMax : undefined)
    const cluster = new Cluster({ nodes: nodes + spare, seed, queueMaxOf, seeds: this.#seeds })
    cluster.watch((seen) => this.#watchDeaths(seen))
    return cluster
  }

  measure(): GrowthMetrics {
    const { nodes, lossRate, lifeCycles, kills, failureDetection, partition, coldStart } = this.#run
    const before = process.cpuUsage()
    if (coldStart) this.#coldStart(nodes)
    this.#assemble()
    const quiet = this.#measureIdleTraffic()
    for (let i = 0; i < lifeCycles; i++) this.#lifeCycle(nodes + i)
    const joinBytes = (lossRate === 0 ? Object.entries(NEW_PROCESSES) : []).map(([services, definitions], i) => ({
      services,
      bytes: this.#newProcess(nodes + lifeCycles + i, services, definitions),
    }))
    if (failureDetection) {
      for (let i = 0; i < kills; i++) {
        this.#kill(nodes - 1 - 2 * i, 'kill -9: dead', false)
        this.#kill(nodes - 2 - 2 * i, 'host unreachable: dead', true)
      }
      this.#stall(nodes - 1 - 2 * kills)
    }
    if (partition) this.#partition()
    // The short queues of a large cluster cannot hold this many deaths.
    if (failureDetection && nodes <= LARGE_FROM) this.#loseThirdOfHosts()
    const { user, system } = process.cpuUsage(before)
    return {
      spreads: this.#spreads,
      joinBytes,
      quiet,
      falseDeaths: this.#falseDeaths,
      nodeHours: (nodes * this.#exposedMs) / 3_600_000,
      cpuSeconds: (user + system) / 1e6,
      rssBytes: process.memoryUsage.rss(),
    }
  }

  #coldStart(nodes: number): void {
    this.#cluster.provideRealisticMix(nodes)
    this.#withPacketLoss(() => {
      this.#startAll(nodes)
      const isConverged = (index: number): boolean => this.#sees(index, nodes)
      this.#record('cold start: sees all', this.#until(isConverged, START_LIMIT_MS, 20))
    })
  }

  /** Enables packet loss only while `during` runs, so that each event starts in an idle, converged cluster. */
  #withPacketLoss(during: () => void): void {
    const cluster = this.#cluster
    const startedAt = cluster.now
    cluster.network.conditions.lossRate = this.#run.lossRate
    during()
    cluster.network.conditions.lossRate = 0
    this.#exposedMs += cluster.now - startedAt
  }

  /**
   * Builds the cluster for the events. Joining a thousand nodes one by one costs minutes of CPU time. Each node of a
   * large cluster therefore gets the full member list in one push/pull, and a broadcast queue that is just large enough
   * for one event. The nodes that join later have the default queue.
   */
  #assemble(): void {
    const { nodes, lifeCycles } = this.#run
    const isLarge = nodes > LARGE_FROM
    this.#seeds = isLarge ? [] : [0]
    this.#cluster = this.#makeCluster(lifeCycles + Object.keys(NEW_PROCESSES).length, isLarge ? LARGE_QUEUE : undefined)
    this.#startAll(nodes)
    if (isLarge) this.#introduceAll()
    this.#seeds.splice(0, 1, 0)
    const isConverged = (): boolean => this.#cluster.running().every((index) => this.#sees(index, nodes))
    if (this.#cluster.runUntil(isConverged, START_LIMIT_MS, 100) === undefined)
      throw new Error('the nodes do not see each other')
    this.#provideInitialServices()
  }

  #provideInitialServices(): void {
    const cluster = this.#cluster
    this.#runUntilIdle()
    cluster.provideRealisticMix(this.#run.nodes)
    const count = cluster.providedCount()
    const isListed = (): boolean => cluster.running().every((index) => cluster.node(index).listedCount === count)
    if (cluster.runUntil(isListed, START_LIMIT_MS, 500) === undefined)
      throw new Error('the nodes do not list all services')
  }

  #introduceAll(): void {
    const cluster = this.#cluster
    const envelope = new Envelope('')
    const from: HostPort = { host: '10.255.255.1', port: 7_946 }
    const records: PushNodeState[] = []
    const ask = encodePushPull({ type: 'pushPull', join: false, nodes: [], userState: EMPTY_BYTES })
    for (const index of cluster.running()) {
      cluster.node(index).accept(ask, from, (reply) => {
        const decoded = envelope.streamDecoder('dialled').push(reply ?? EMPTY_BYTES)
        const name = cluster.nameOf(index)
        if (decoded.done && 'message' in decoded && decoded.message.type === 'pushPull')
          records.push(...decoded.message.nodes.filter((record) => record.name === name))
      })
    }
    const list = encodePushPull({ type: 'pushPull', join: false, nodes: records, userState: EMPTY_BYTES })
    for (const index of cluster.running()) cluster.node(index).accept(list, from, () => {})
  }

  #startAll(nodes: number): void {
    const cluster = this.#cluster
    for (let i = 0; i < nodes; i++)
      cluster.clock.after(i === 0 ? 0 : STARTS_MS * cluster.random(), () => cluster.start(i))
    cluster.run(STARTS_MS)
  }

  #sees(index: number, nodes: number): boolean {
    return this.#cluster.node(index).liveCount === nodes
  }

  #measureIdleTraffic(): GrowthMetrics['quiet'] {
    this.#runUntilIdle()
    const { nodes, failureDetection } = this.#run
    const ms = failureDetection ? (nodes > LARGE_FROM ? QUIET_MS.large : QUIET_MS.usual) : QUIET_MS.storm
    const { packets, bytes } = this.#cluster.counts
    this.#withPacketLoss(() => this.#cluster.run(ms))
    const after = this.#cluster.counts
    const nodeSeconds = (nodes * ms) / 1_000
    return { packets: (after.packets - packets) / nodeSeconds, bytes: (after.bytes - bytes) / nodeSeconds }
  }

  #lifeCycle(index: number): void {
    const cluster = this.#cluster
    const name = cluster.nameOf(index)
    const [newService, initialService] = [`late-${index}`, `brought-${index}`]
    cluster.provide(index, initialService)
    cluster.provideRealistic(index)
    this.#measureEvent(
      'join',
      (seen) => isMember(seen, 'join', name),
      () => cluster.start(index),
      index,
    )
    const isService =
      (event: string, service: string) =>
      (seen: Observation): string | undefined =>
        seen.type === 'service' && seen.event === event && seen.service === service ? seen.observer : undefined
    this.#measureEvent('service provided', isService('up', newService), () => cluster.provide(index, newService), index)
    this.#measureEvent(
      'service meta changed',
      isService('update', newService),
      () => cluster.touch(index, newService),
      index,
    )
    this.#measureEvent(
      'service paused',
      isService('down', newService),
      () => cluster.node(index).setStatus(newService, 'paused'),
      index,
    )
    this.#measureEvent(
      'service withdrawn',
      isService('down', initialService),
      () => cluster.withdraw(index, initialService),
      index,
    )
    this.#gone.add(name)
    this.#measureEvent(
      'graceful leave',
      (seen) => isMember(seen, 'leave', name),
      () => cluster.leave(index),
      index,
    )
  }

  /**
   * Starts a process that provides its services as soon as it has joined, and records the time from `provide` until each
   * node lists them all. Returns the bytes that the cluster has sent for the process, beyond its idle traffic.
   */
  #newProcess(index: number, label: string, definitions: readonly RealisticService[]): number {
    const cluster = this.#cluster
    const name = cluster.nameOf(index)
    const sentBytes = (): number => cluster.counts.bytes
    this.#runUntilIdle()
    const [startedAt, before] = [cluster.now, sentBytes()]
    cluster.start(index)
    cluster.runUntil(() => cluster.node(index).hasJoined, START_LIMIT_MS, 1)
    const listed = new Map<string, number>()
    const completedAt = (seen: Observation): string | undefined => {
      if (seen.type !== 'service' || seen.event !== 'up' || seen.node !== name) return undefined
      listed.set(seen.observer, (listed.get(seen.observer) ?? 0) + 1)
      return listed.get(seen.observer) === definitions.length ? seen.observer : undefined
    }
    const provide = (): void => {
      for (const definition of definitions) cluster.provide(index, definition)
    }
    this.#measureEvent(`new process, ${label}`, completedAt, provide, index, false)
    cluster.run(Math.max(0, startedAt + JOIN_COST_MS - cluster.now))
    const after = sentBytes()
    // The periodic push/pulls between other nodes come in waves that are larger than a join, so they are left out.
    const streamBytes = cluster.network.streamBytesAt.get(cluster.addressOf(index)) ?? 0
    cluster.run(cluster.now - startedAt)
    const idleBytes = sentBytes() - after
    this.#gone.add(name)
    cluster.leave(index)
    cluster.runUntil(() => !cluster.isRunning(index), UPDATE_LIMIT_MS, 100)
    return after - before - idleBytes + streamBytes
  }

  /** With `silently`, the host is unreachable too, so that it does not even refuse connections. */
  #kill(index: number, event: string, silently: boolean): void {
    const cluster = this.#cluster
    const name = cluster.nameOf(index)
    this.#gone.add(name)
    const isDead = (seen: Observation): string | undefined => isMember(seen, 'dead', name)
    this.#measureEvent(event, isDead, () => cluster.crash(index, silently), index)
  }

  /** Makes a random third of the hosts unreachable at once, in a new cluster that earlier events have not disturbed. */
  #loseThirdOfHosts(): void {
    this.#gone.clear()
    this.#lastFalseDeathAt.clear()
    this.#assemble()
    const cluster = this.#cluster
    cluster.run(WARM_UP_MS)
    const lost = shuffle(cluster.running(), cluster.random).slice(0, Math.round(this.#run.nodes / 3))
    const names = lost.map((index) => cluster.nameOf(index))
    for (const name of names) this.#gone.add(name)
    const hasDeclaredAllDead = (index: number): boolean =>
      names.every((name) => (cluster.node(index).stateOf(name) ?? 'dead') === 'dead')
    this.#withPacketLoss(() => {
      for (const index of lost) cluster.crash(index, true)
      this.#record('a third of the hosts unreachable: dead', this.#until(hasDeclaredAllDead, UPDATE_LIMIT_MS, 20))
    })
  }

  /** Stalls a node's event loop. The node should be suspected, but not declared dead. */
  #stall(index: number): void {
    const cluster = this.#cluster
    const name = cluster.nameOf(index)
    let resumedAt = 0
    this.#measureEvent(
      'freeze: suspected',
      (seen) => isMember(seen, 'suspect', name),
      () => {
        resumedAt = cluster.now + STALL_MS
        cluster.stall(index, STALL_MS)
      },
      index,
    )
    cluster.run(Math.max(0, resumedAt - cluster.now - 1))
    this.#measureEvent(
      'resume: alive again',
      (seen) => isMember(seen, 'alive', name),
      () => {},
      index,
      false,
    )
  }

  #partition(): void {
    const cluster = this.#cluster
    this.#runUntilIdle()
    const half = (cluster.running().length / 2) | 0
    const left = cluster.running().slice(0, half)
    const total = cluster.running().length
    const isLeft = new Set(left)
    this.#isPartitioned = true
    const exposedMs = this.#exposedMs
    const heal = cluster.partition(left)
    const own = (index: number): number => (isLeft.has(index) ? half : total - half)
    const measure = (event: string, condition: (index: number) => boolean): void =>
      this.#withPacketLoss(() => this.#record(event, this.#until(condition, UPDATE_LIMIT_MS, 50)))
    measure('partition: other half dead', (index) => cluster.node(index).liveCount <= own(index))
    heal()
    measure('heal: other half alive', (index) => cluster.node(index).liveCount === total)
    this.#isPartitioned = false
    this.#exposedMs = exposedMs
  }

  /**
   * Runs `act`, and records when each other node observes the event. `observerOf` returns the name of the observer if
   * an observation is about this event.
   */
  #measureEvent(
    event: string,
    observerOf: (seen: Observation) => string | undefined,
    act: () => void,
    actor: number,
    rested = true,
  ): void {
    const cluster = this.#cluster
    if (rested) this.#runUntilIdle()
    const observers = cluster.running().filter((index) => index !== actor)
    const at = new Map<string, number>()
    const actAt = cluster.now
    const stop = cluster.watch((seen) => {
      const observer = observerOf(seen)
      if (observer !== undefined && !at.has(observer)) at.set(observer, seen.at - actAt)
    })
    const names = observers.map((index) => cluster.nameOf(index))
    this.#withPacketLoss(() => {
      act()
      cluster.runUntil(() => names.every((name) => at.has(name)), UPDATE_LIMIT_MS, 20)
    })
    stop()
    this.#record(
      event,
      names.map((name) => at.get(name)),
    )
  }

  /** Returns, for each running node, the time until the condition first held. */
  #until(condition: (index: number) => boolean, limitMs: number, stepMs: number): Times {
    const cluster = this.#cluster
    const startedAt = cluster.now
    const times: (number | undefined)[] = []
    let waiting = cluster.running()
    const poll = (): boolean => {
      const still = waiting.filter((index) => !condition(index))
      for (let i = still.length; i < waiting.length; i++) times.push(cluster.now - startedAt)
      waiting = still
      return waiting.length === 0
    }
    cluster.runUntil(poll, limitMs, stepMs)
    return [...times, ...waiting.map(() => undefined)]
  }

  /** Runs until all gossip queues are empty, or until the time limit. */
  #runUntilIdle(): void {
    const cluster = this.#cluster
    const isAtRest = (): boolean =>
      cluster.running().every((index) => {
        const { queued } = cluster.node(index).stats().swim
        return queued.rumours + queued.userMessages === 0
      })
    cluster.runUntil(isAtRest, REST_LIMIT_MS, 200)
  }

  #record(event: string, times: Times): void {
    this.#spreads.push({ event, times })
  }

  #watchDeaths(seen: Observation): void {
    if (seen.type !== 'member' || seen.event !== 'dead' || this.#isPartitioned || this.#gone.has(seen.member)) return
    const last = this.#lastFalseDeathAt.get(seen.member) ?? Number.NEGATIVE_INFINITY
    if (seen.at - last > SAME_DEATH_MS) this.#falseDeaths++
    this.#lastFalseDeathAt.set(seen.member, seen.at)
  }
}

function isMember(seen: Observation, event: string, name: string): string | undefined {
  return seen.type === 'member' && seen.event === event && seen.member === name ? seen.observer : undefined
}
