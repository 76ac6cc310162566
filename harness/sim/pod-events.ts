/**
 * Simulates a start, a scale-up, a rolling deploy or the replacement of a node pool in Kubernetes. Every pod has a CPU
 * limit and realistic services, and the pods do not compete for cores.
 */
import { unreachable } from '../../src/base/errors.ts'
import { Cluster } from './cluster.ts'
import { hasConverged, LIMIT_MS, type MassEventResult, measureEvent } from './mass-start.ts'
import { type CallCounts, PodCalls } from './pod-calls.ts'

export const POD_EVENTS = ['start', 'scale-up', 'pool replacement'] as const
export type PodEvent = (typeof POD_EVENTS)[number]

/** The seeds are either the address of the first pod, or a DNS name that lists every pod, even before it listens. */
export const DISCOVERIES = ['address', 'dns'] as const
export type Discovery = (typeof DISCOVERIES)[number]

export interface PodEventRun {
  readonly event: PodEvent
  /** The number of pods after the event. A scale-up begins with a tenth of them. */
  readonly nodes: number
  /** The CPU limit of each pod, where 100 is the `100m` of a manifest. */
  readonly millicores: number
  readonly discovery: Discovery
  readonly seed: number
}

export interface Rollout extends Pick<PodEventRun, 'nodes' | 'millicores' | 'seed'> {
  /** The number of pods that provide each of the called services. */
  readonly replicas: number
  /** The number of pods that are replaced in total, and at a time. The first pod always stays. */
  readonly replaced: number
  readonly surge: number
  /** The time from a new pod's readiness until its predecessor is stopped, like `minReadySeconds`. */
  readonly minReadyMs: number
}

/** Measured in real processes. `CpuCosts` describes each cost. */
const COSTS = {
  messageMs: 0.1,
  kilobyteMs: 0.25,
  streamMessageMs: 0.4,
  streamKilobyteMs: 0.15,
  streamWriteKilobyteMs: 0.07,
  instanceMs: 0.09,
  firstJoinMs: 350,
}
/** The CPU time that a pod needs to load its code before it listens. It varies by a tenth in both directions. */
const LOAD_MS = 300
/** The containers of one batch start within this time. */
const STARTS_MS = 2_000
const LEAVES_MS = 1_000
const READINESS_POLL_MS = 100
const SCALE_FACTOR = 10
const POOL_BATCHES = 4
const POOL_BATCH_INTERVAL_MS = 30_000
/** The existing pods have started at this interval, and so long ago that they no longer count as starting. */
const EXISTING_INTERVAL_MS = 30
const EXISTING_AGE_MS = 65_000

/** The convergence time counts from the moment at which the last pod listens. */
export function runPodEvent(run: PodEventRun): MassEventResult {
  return new Deployment(run).measure()
}

/** Replaces pods while all ready pods call each other. */
export function runRollout(rollout: Rollout): MassEventResult & CallCounts {
  return new Deployment({ ...rollout, event: 'pool replacement', discovery: 'dns' }).measureRollout(rollout)
}

class Deployment {
  readonly #run: PodEventRun
  readonly #cluster: Cluster
  readonly #prices
  readonly #inDns = new Set<number>()
  readonly #stopped = new Set<string>()
  #pendingStarts = 0

  constructor(run: PodEventRun) {
    const { event, nodes, millicores, discovery, seed } = run
    this.#run = run
    this.#prices = { cores: Number.POSITIVE_INFINITY, millicores, messageMs: 0, kilobyteMs: 0, bootMs: 0 }
    this.#cluster = new Cluster({
      nodes: event === 'pool replacement' ? 2 * nodes - 1 : nodes,
      seed,
      prices: this.#prices,
      statsIntervalMs: Number.POSITIVE_INFINITY,
      seeds: () => (discovery === 'dns' ? [...this.#inDns] : [0]),
    })
    for (let i = 0; i < this.#cluster.size; i++) this.#cluster.provideRealistic(i)
  }

  measure(): MassEventResult {
    const { event, nodes } = this.#run
    const existing = existingPodsOf(this.#run)
    if (existing > 0) this.#startExisting(existing)
    // The existing pods have started free of cost.
    Object.assign(this.#prices, COSTS)
    const act = (): void => {
      if (event === 'pool replacement') this.#replacePool()
      else for (let i = existing; i < nodes; i++) this.#launch(i, 0)
      while (this.#pendingStarts > 0) this.#cluster.run(1)
    }
    return measureEvent(this.#cluster, { act, count: nodes, stopped: this.#stopped })
  }

  measureRollout({ nodes, millicores, replicas, replaced, surge, minReadyMs }: Rollout): MassEventResult & CallCounts {
    const cluster = this.#cluster
    const services = Array.from({ length: Math.ceil(nodes / replicas) }, (_, i) => `workload-${i}`)
    const serviceOf = (old: number): string => services[old % services.length] as string
    const calls = new PodCalls(cluster, services, millicores)
    for (let i = 0; i < nodes; i++) cluster.provide(i, serviceOf(i))
    this.#startExisting(nodes)
    Object.assign(this.#prices, COSTS)
    for (let i = 0; i < nodes; i++) calls.add(i)
    const waiting = cluster.running().slice(1, 1 + replaced)
    const replaceNext = (): void => {
      const old = waiting.shift()
      if (old === undefined) return
      const successor = nodes + old - 1
      cluster.provide(successor, serviceOf(old))
      this.#launch(successor, 0)
      this.#whenReady(successor, () => {
        calls.add(successor)
        cluster.clock.after(minReadyMs, () => {
          calls.remove(old)
          this.#evict(old, 0)
          replaceNext()
        })
      })
    }
    const act = (): void => {
      for (let i = 0; i < surge; i++) replaceNext()
      if (cluster.runUntil(() => this.#stopped.size === replaced, LIMIT_MS * Math.ceil(replaced / surge)) === undefined)
        throw new Error(`the rolling deploy stalled after ${this.#stopped.size} of ${replaced} pods`)
    }
    const result = measureEvent(cluster, { act, count: nodes, stopped: this.#stopped })
    return { ...result, ...calls.counts }
  }

  /** A pod is ready once it has joined and its event loop has answered the readiness probe. */
  #whenReady(index: number, onReady: () => void): void {
    const cluster = this.#cluster
    if (cluster.isRunning(index) && cluster.node(index).hasJoined) cluster.node(index).work(0, onReady)
    else cluster.clock.after(READINESS_POLL_MS, () => this.#whenReady(index, onReady))
  }

  #startExisting(count: number): void {
    const cluster = this.#cluster
    for (let i = 0; i < count; i++) {
      this.#inDns.add(i)
      cluster.start(i)
      cluster.run(EXISTING_INTERVAL_MS)
    }
    cluster.run(EXISTING_AGE_MS)
    if (cluster.runUntil(() => hasConverged(cluster, count), LIMIT_MS) === undefined)
      throw new Error(`the ${count} existing pods did not converge before the event`)
  }

  /** Replaces the pods in batches. The first pod stays, because its address may be the only seed. */
  #replacePool(): void {
    const replaced = this.#run.nodes - 1
    for (let i = 0; i < replaced; i++) {
      const batchDelayMs = POOL_BATCH_INTERVAL_MS * Math.floor((POOL_BATCHES * i) / replaced)
      this.#evict(1 + i, batchDelayMs)
      this.#launch(this.#run.nodes + i, batchDelayMs)
    }
  }

  #launch(index: number, batchDelayMs: number): void {
    const cluster = this.#cluster
    // The first pod listens before all others, because it may be their seed.
    const draw = (): number => (index === 0 ? 0 : cluster.random())
    const createdMs = batchDelayMs + STARTS_MS * draw()
    const loadMs = LOAD_MS * Math.max(1, 1_000 / this.#run.millicores) * (0.9 + 0.2 * draw())
    this.#pendingStarts++
    cluster.clock.after(createdMs, () => this.#inDns.add(index))
    cluster.clock.after(createdMs + loadMs, () => {
      this.#pendingStarts--
      cluster.start(index)
    })
  }

  #evict(index: number, batchDelayMs: number): void {
    const cluster = this.#cluster
    cluster.clock.after(batchDelayMs + LEAVES_MS * cluster.random(), () => {
      this.#stopped.add(cluster.nameOf(index))
      this.#inDns.delete(index)
      cluster.leave(index)
    })
  }
}

function existingPodsOf({ event, nodes }: PodEventRun): number {
  switch (event) {
    case 'start':
      return 0
    case 'scale-up':
      return Math.ceil(nodes / SCALE_FACTOR)
    case 'pool replacement':
      return nodes
    default:
      return unreachable(event)
  }
}
