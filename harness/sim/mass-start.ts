/**
 * Simulates events after which many nodes on one machine have updates at the same time: a mass start, resuming after a
 * suspension, a healed partition, or half of the nodes leaving. Each message costs simulated processor time.
 */
import { Cluster } from './cluster.ts'

export const MASS_EVENTS = ['start', 'stopped for 30 s', 'partition of 60 s ends', 'half leave'] as const
export type MassEvent = (typeof MASS_EVENTS)[number]

export interface MassEventRun {
  readonly event: MassEvent
  readonly nodes: number
  /** The relative speed of the processors, where 1 is the speed of a small virtual machine. */
  readonly speed: number
  readonly seed: number
  /** Adds the services of `Cluster.provideRealisticMix` to the minimal service that every node provides. */
  readonly isRealistic?: boolean
}

export interface MassEventResult {
  /**
   * Time from the event until every running node knows all the others, or `undefined` if the limit was reached first.
   */
  readonly settledMs: number | undefined
  /** Packets that each node sent from the event until 5 s after convergence. */
  readonly packets: number
  /** Processor time that each node used in the same period. */
  readonly processorMs: number
  /** How often a running, reachable member was declared dead. */
  readonly falseDeaths: number
}

const NODES_PER_CORE = 50
const CORES_MIN = 2
/** Costs measured in a real start of 100 processes: per message, per kilobyte of messages, and for starting Node.js. */
const MESSAGE_MS = 0.1
const KILOBYTE_MS = 0.25
/** Reading and writing a member list of 120 kB takes 12 ms, averaged over the first ten exchanges of a process. */
const STREAM_KILOBYTE_MS = 0.05
const BOOT_MS = 100
const STARTS_MS = 500
const REST_MS = 60_000
export const LIMIT_MS = 200_000
const STOPPED_MS = 30_000
/** The time that it takes to signal all processes, one after the other. */
const SIGNALS_MS = 100
const PARTITION_MS = 60_000
const LEAVES_MS = 1_000
const AFTERWARDS_MS = 5_000
const POLL_MS = 20

export function runMassEvent({ event, nodes, speed, seed, isRealistic }: MassEventRun): MassEventResult {
  const cores = Math.max(CORES_MIN, Math.ceil(nodes / NODES_PER_CORE))
  // The start is free of cost unless it is the event that is measured.
  const prices = { cores, messageMs: 0, kilobyteMs: 0, bootMs: 0 }
  const cluster = new Cluster({ nodes, seed, prices, statsIntervalMs: Number.POSITIVE_INFINITY })
  for (let i = 0; i < nodes; i++) cluster.provide(i, `service-${i}`)
  if (isRealistic) cluster.provideRealisticMix()
  const startAll = (): void => {
    cluster.startAll(STARTS_MS)
    cluster.runUntil(() => cluster.running().length === nodes, LIMIT_MS, POLL_MS)
  }
  if (event !== 'start') {
    startAll()
    cluster.runUntil(() => hasConverged(cluster, nodes), LIMIT_MS, POLL_MS)
  }
  const streamKilobyteMs = (event === 'start' ? KILOBYTE_MS : STREAM_KILOBYTE_MS) / speed
  Object.assign(prices, {
    messageMs: MESSAGE_MS / speed,
    kilobyteMs: KILOBYTE_MS / speed,
    streamKilobyteMs,
    bootMs: BOOT_MS / speed,
  })
  if (event === 'start') return measureEvent(cluster, { act: startAll, count: nodes })
  cluster.run(REST_MS)
  const half = cluster.running().slice(nodes / 2)
  if (event === 'half leave') {
    const leave = (index: number): void => cluster.clock.after(LEAVES_MS * cluster.random(), () => cluster.leave(index))
    return measureEvent(cluster, { act: () => half.forEach(leave), count: nodes - half.length })
  }
  if (event === 'stopped for 30 s') {
    const stop = (index: number): void =>
      cluster.clock.after(SIGNALS_MS * cluster.random(), () => cluster.stall(index, STOPPED_MS))
    cluster.running().forEach(stop)
    cluster.run(STOPPED_MS)
    return measureEvent(cluster, { act: () => cluster.run(SIGNALS_MS), count: nodes })
  }
  const heal = cluster.partition(half)
  cluster.run(PARTITION_MS)
  return measureEvent(cluster, { act: heal, count: nodes })
}

interface Event {
  readonly act: () => void
  /** The number of nodes that run after the event. */
  readonly count: number
  /** The names of the nodes whose death is not false, because they were stopped. */
  readonly stopped?: ReadonlySet<string>
}

/** Runs `act`, and measures the time from its end until the cluster has converged. */
export function measureEvent(cluster: Cluster, { act, count, stopped }: Event): MassEventResult {
  const { packets } = cluster.counts
  const usedMs = new Map(cluster.running().map((index) => [index, cluster.node(index).usedMs]))
  let falseDeaths = 0
  cluster.watch((seen) => {
    if (seen.type === 'member' && seen.event === 'dead' && !stopped?.has(seen.member)) falseDeaths++
  })
  act()
  const settledMs = cluster.runUntil(() => hasConverged(cluster, count), LIMIT_MS, POLL_MS)
  cluster.run(AFTERWARDS_MS)
  const processorMs = cluster.running().map((index) => cluster.node(index).usedMs - (usedMs.get(index) ?? 0))
  return {
    settledMs,
    packets: (cluster.counts.packets - packets) / cluster.size,
    processorMs: processorMs.reduce((sum, each) => sum + each, 0) / processorMs.length,
    falseDeaths,
  }
}

/** Whether exactly `count` nodes run, and each of them sees all the others as alive and lists their services. */
export function hasConverged(cluster: Cluster, count: number): boolean {
  const nodes = cluster.running().map((index) => cluster.node(index))
  if (nodes.length !== count || nodes.some(({ aliveCount }) => aliveCount !== count)) return false
  const provided = cluster.providedCount()
  return nodes.every(({ listedCount }) => listedCount === provided)
}
