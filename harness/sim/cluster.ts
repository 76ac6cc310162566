/**
 * A simulated cluster, fully determined by one random seed. It can start, crash, stall and partition nodes, and shows
 * what each node sees. Scenarios and fault schedules decide when those things happen.
 */
import { formatHostPort, type HostPort } from '../../src/base/address.ts'
import { type Random, randomInt, seededRandom } from '../../src/base/random.ts'
import { type Profile, resolveSwimConfig, type SwimConfig } from '../../src/membership/core/config.ts'
import { Envelope } from '../../src/membership/net/envelope.ts'
import { EventQueue } from '../../src/testing/event-queue.ts'
import { type RealisticService, realisticServices } from '../realistic-services.ts'
import type { ClusterSnapshot, NodeSnapshot, Observation, Observer } from './observation.ts'
import { type CpuCosts, Processors } from './processors.ts'
import { SimNode } from './sim-node.ts'
import { type RunCounts, Tally } from './tally.ts'
import { type Conditions, type Gate, VirtualNetwork } from './virtual-network.ts'

export interface ClusterOptions {
  readonly nodes: number
  readonly seed: number
  readonly profile?: Profile
  readonly tuning?: Partial<SwimConfig>
  /** Returns a node's limit on queued broadcasts, or `undefined` for the limit of the profile. */
  readonly queueMaxOf?: (index: number) => number | undefined
  /** Disables shoal's extensions of memberlist's failure detector on every node. */
  readonly memberlistOnly?: boolean
  /** The indices of the nodes that model plain memberlist programs. They have no extensions and provide no services. */
  readonly foreign?: readonly number[]
  readonly conditions?: Partial<Conditions>
  /** Also observes member changes that emit no event. This is affordable only in small clusters. */
  readonly everyChange?: boolean
  readonly statsIntervalMs?: number
  /** The indices of the seed nodes. The default is the first node. A function models a DNS name. */
  readonly seeds?: readonly number[] | (() => readonly number[])
  /** Returns a node's cluster label. Nodes with different labels belong to different clusters. */
  readonly labelOf?: (index: number) => string
  /** The interval of the registry's anti-entropy check. */
  readonly recheckIntervalMs?: number
  /** Makes all nodes share one machine, on which their work costs this much CPU time. */
  readonly prices?: CpuCosts
}

/** The state of a node that survives restarts. The name never changes, and the address changes only through `move`. */
interface Slot {
  readonly name: string
  address: HostPort
  /** The node's services, by name. */
  readonly provided: Map<string, Provided>
  readonly envelope: Envelope
  /** How far the node's wall clock is ahead of the other clocks. */
  wallStepMs: number
  node: SimNode | undefined
  phase: NodeSnapshot['phase']
  lives: number
}

interface Provided {
  readonly definition: string | RealisticService
  revision: number
}

/** The realistic records of one process take about 18 kB on every node, so only a small cluster has them on all nodes. */
const ALL_REALISTIC_UP_TO = 100
const REALISTIC_IN_LARGE_CLUSTER = 20
const PORT = 7_946
/** The default is no label, because labels are tested elsewhere and would slow the simulation down. */
const LABEL = ''
/** Simulated wall clocks start at 2026-01-01. */
const EPOCH_MS = 1_767_225_600_000
const DEFAULT_CONDITIONS: Conditions = { lossRate: 0, latencyMs: 0.5, jitterMs: 1, duplicateRate: 0 }
const STATS_INTERVAL_MS = 1_000
/** memberlist gossips only on its interval, and transmits each update eight times in a cluster of 10 to 99 nodes. */
const MEMBERLIST = { burstPacketsPerSecond: 0, retransmitMult: 8 / 3 }

export class Cluster {
  readonly clock: EventQueue = new EventQueue()
  readonly network: VirtualNetwork
  readonly config: SwimConfig
  /** The random source for scenarios and fault schedules. */
  readonly random: Random
  /** The names of the nodes that reported unresponsive seeds, with one entry per report. */
  readonly failedJoins: string[] = []
  readonly #seed: number
  readonly #options: ClusterOptions
  readonly #slots: Slot[] = []
  readonly #processors: Processors | undefined
  readonly #tally = new Tally()
  readonly #observers = new Set<Observer>()
  #moves = 0

  constructor(options: ClusterOptions) {
    this.#options = options
    this.#processors = options.prices === undefined ? undefined : new Processors(this.clock, options.prices)
    const labelOf = options.labelOf ?? (() => LABEL)
    const envelopes = new Map<string, Envelope>()
    for (let i = 0; i < options.nodes; i++) {
      const label = labelOf(i)
      const envelope = envelopes.get(label) ?? new Envelope(label)
      envelopes.set(label, envelope)
      this.#slots.push(newSlot(i, envelope))
    }
    const overhead = Math.max(...Array.from(envelopes.values(), (envelope) => envelope.overhead))
    const profile = resolveSwimConfig(options.profile ?? 'lan', options.tuning)
    this.config = { ...profile, packetBytesMax: profile.packetBytesMax - overhead }
    this.#seed = options.seed
    this.random = seededRandom(options.seed)
    this.network = new VirtualNetwork({
      clock: this.clock,
      random: seededRandom(options.seed ^ 0x5eed_0001),
      conditions: { ...DEFAULT_CONDITIONS, ...options.conditions },
      onPacket: () => {}, // The nodes report their own packets.
    })
    this.#sampleStats()
  }

  get seed(): number {
    return this.#seed
  }

  get size(): number {
    return this.#slots.length
  }

  get now(): number {
    return this.clock.now
  }

  /** Two runs with the same hash had the same trace. */
  get traceHash(): string {
    return this.#tally.hash
  }

  get counts(): RunCounts {
    const overflowed = this.#slots.reduce(
      (sum, { node }) => sum + (node?.overflowed ?? 0),
      this.#tally.counts.overflowed,
    )
    return { ...this.#tally.counts, ...this.network.counts, overflowed }
  }

  /** Passes every observation to `observe`, until the returned function is called. */
  watch(observe: Observer): () => void {
    this.#observers.add(observe)
    return () => this.#observers.delete(observe)
  }

  nameOf(index: number): string {
    return this.#slot(index).name
  }

  addressOf(index: number): string {
    return formatHostPort(this.#slot(index).address)
  }

  node(index: number): SimNode {
    const { node, name } = this.#slot(index)
    if (node === undefined) throw new Error(`${name} does not run`)
    return node
  }

  isRunning(index: number): boolean {
    return this.#slot(index).node !== undefined
  }

  /** Returns the indices of the running nodes. */
  running(): number[] {
    return this.#slots.flatMap((slot, index) => (slot.node === undefined ? [] : [index]))
  }

  /** Returns the number of service instances on running nodes. */
  providedCount(): number {
    return this.#slots.reduce((sum, { node, provided }) => sum + (node === undefined ? 0 : provided.size), 0)
  }

  /**
   * Starts the first node, which is the default seed, at once, and every other node at a random time within `withinMs`.
   * With `prices`, each process spends CPU time on loading first.
   */
  startAll(withinMs: number): void {
    const launch = (index: number): void =>
      this.#processors === undefined ? this.start(index) : this.#processors.boot(() => this.start(index))
    for (let i = 0; i < this.size; i++) this.clock.after(i === 0 ? 0 : withinMs * this.random(), () => launch(i))
  }

  /** Starts or restarts a node. A restarted node provides the same services as before. */
  start(index: number): void {
    const slot = this.#slot(index)
    if (slot.node !== undefined) return
    slot.lives++
    slot.phase = 'running'
    const lives = slot.lives
    const isForeign = this.#options.foreign?.includes(index) ?? false
    const config = { ...this.config, queueMax: this.#options.queueMaxOf?.(index) ?? this.config.queueMax }
    slot.node = new SimNode({
      name: slot.name,
      life: lives,
      address: slot.address,
      seeds: () => this.#seedsOf(index, lives),
      config: isForeign ? { ...config, ...MEMBERLIST } : config,
      memberlistOnly: isForeign || this.#options.memberlistOnly,
      isForeign,
      envelope: slot.envelope,
      clock: this.clock,
      network: this.network,
      processors: this.#processors,
      random: seededRandom((this.#seed * 1_000_003 + index * 1_009 + slot.lives) | 0),
      wallOffsetMs: () => EPOCH_MS + slot.wallStepMs,
      everyChange: this.#options.everyChange ?? false,
      recheckIntervalMs: this.#options.recheckIntervalMs,
      observe: (observation) => this.#observe(observation),
      onNotice: (notice) => {
        if (notice.kind === 'seeds-silent') this.failedJoins.push(slot.name)
        if (notice.kind === 'name-settled' && notice.outcome === 'lost') this.#stopAfterLostName(index, notice.accepted)
      },
      onGone: () => this.#markStopped(slot, 'left'),
    })
    slot.node.start()
    for (const [service, { definition, revision }] of slot.provided) {
      slot.node.provide(definition)
      if (revision > 0) slot.node.touch(service, revision)
    }
  }

  crash(index: number, hostDown: boolean = true): void {
    const slot = this.#slot(index)
    if (slot.node === undefined) return
    this.#observe({ type: 'crash', at: this.now, node: slot.name, boot: slot.node.boot, life: slot.lives })
    this.#tally.counts[hostDown ? 'silentCrashes' : 'refusingCrashes']++
    slot.node.crash(hostDown)
    this.#markStopped(slot, 'crashed')
  }

  leave(index: number): void {
    this.#slot(index).node?.leave()
  }

  stall(index: number, ms: number, bufferPackets?: number): void {
    const { node } = this.#slot(index)
    if (node === undefined) return
    this.#tally.counts.stalls++
    node.stall(bufferPackets === undefined ? { ms } : { ms, bufferPackets })
  }

  /** Suspends the node's host. Everything sent to it meanwhile is lost. */
  sleep(index: number, ms: number, sleeps: 'clock-jumps' | 'clock-stands'): void {
    const { node } = this.#slot(index)
    if (node === undefined) return
    this.#tally.counts.sleeps++
    node.stall({ ms, sleeps })
  }

  /** Moves the node's wall clock forward or back. */
  stepClock(index: number, ms: number): void {
    this.#tally.counts[ms < 0 ? 'clockStepsBack' : 'clockStepsAhead']++
    this.#slot(index).wallStepMs += ms
  }

  /** Gives a stopped node another address for its next start. The default is an unused address. */
  move(index: number, address?: string): void {
    const slot = this.#slot(index)
    if (slot.node !== undefined) throw new Error(`${slot.name} runs, it cannot move`)
    if (slot.lives > 0) this.#tally.counts.moves++
    this.#moves++
    const host = address?.slice(0, address.lastIndexOf(':')) ?? `10.128.${this.#moves >> 8}.${this.#moves & 255}`
    slot.address = { host, port: PORT }
  }

  /** Delays every packet to the node by `ms`, until the returned function is called. */
  slowDown(index: number, ms: number): () => void {
    const { node } = this.#slot(index)
    if (node !== undefined) this.#tally.counts.slowLinks++
    node?.slowDown(ms)
    return () => node?.slowDown(0)
  }

  setTag(index: number, name: string, value: string): void {
    const { node } = this.#slot(index)
    if (node === undefined) return
    this.#tally.counts.metaUpdates++
    node.setTag(name, value)
  }

  /** Puts a firewall, proxy or full backlog in front of the node, until the returned function is called. */
  gate(index: number, gate: Gate): () => void {
    this.#tally.counts.gates++
    return this.network.gate(this.addressOf(index), gate)
  }

  /** Makes the node's outgoing connections fail with EMFILE, until the returned function is called. */
  exhaust(index: number): () => void {
    return this.network.exhaust(this.addressOf(index))
  }

  countSpike(): void {
    this.#tally.counts.latencySpikes++
  }

  /** Delivers a forged packet from an address outside the cluster. */
  inject(index: number, bytes: Uint8Array): void {
    this.#tally.counts.forged++
    this.network.send({ host: '10.255.255.1', port: PORT }, this.#slot(index).address, bytes)
  }

  /** Partitions these nodes from all others, until the returned function is called. */
  partition(side: readonly number[]): () => void {
    this.#tally.counts.partitions++
    const [inside, outside] = this.#sides(side)
    const restores = [this.network.cut(inside, outside), this.network.cut(outside, inside)]
    return () => {
      for (const heal of restores) heal()
    }
  }

  /**
   * Partitions in one direction. If `inbound` is true these nodes receive nothing, and otherwise nothing they send
   * arrives.
   */
  cutOneWay(side: readonly number[], inbound: boolean): () => void {
    this.#tally.counts.oneWayCuts++
    const [inside, outside] = this.#sides(side)
    return inbound ? this.network.cut(outside, inside) : this.network.cut(inside, outside)
  }

  /** Drops all traffic from one node to another. The opposite direction still works. */
  cutLink(from: number, to: number): () => void {
    this.#tally.counts.oneWayCuts++
    return this.network.cut([this.addressOf(from)], [this.addressOf(to)])
  }

  /** A name alone stands for a minimal service with two methods. */
  provide(index: number, definition: string | RealisticService): void {
    const slot = this.#slot(index)
    const service = typeof definition === 'string' ? definition : definition.service
    if (slot.provided.has(service)) return
    slot.provided.set(service, { definition, revision: 0 })
    slot.node?.provide(definition)
  }

  /**
   * Provides the services of a realistic process, and returns their names. They depend only on the seed, the index and
   * `count`, whose default is between 1 and 15.
   */
  provideRealistic(index: number, count?: number): string[] {
    const services = realisticServices(seededRandom((this.#seed * 7_919 + index * 104_729) ^ 0x5eed_0002), count)
    for (const service of services) this.provide(index, service)
    return services.map(({ service }) => service)
  }

  /** Gives realistic services to the first `nodes` nodes. If these are more than 100, only 20 of them get services. */
  provideRealisticMix(nodes: number = this.size): void {
    const providers = nodes <= ALL_REALISTIC_UP_TO ? nodes : REALISTIC_IN_LARGE_CLUSTER
    for (let i = 0; i < providers; i++) this.provideRealistic(Math.floor((i * nodes) / providers))
  }

  /** Publishes a new revision of a service. */
  touch(index: number, service: string): void {
    const slot = this.#slot(index)
    const provided = slot.provided.get(service)
    if (provided === undefined) return
    provided.revision++
    slot.node?.touch(service, provided.revision)
  }

  withdraw(index: number, service: string): void {
    const slot = this.#slot(index)
    if (slot.provided.delete(service)) slot.node?.withdraw(service)
  }

  run(ms: number): void {
    this.clock.runUntil(this.now + ms)
  }

  /**
   * Runs until the condition holds, checking it every `stepMs`. Returns the elapsed time, or undefined after `limitMs`.
   */
  runUntil(isTrue: () => boolean, limitMs: number, stepMs: number = 10): number | undefined {
    const startedAt = this.now
    while (!isTrue()) {
      if (this.now - startedAt >= limitMs) return undefined
      this.run(stepMs)
    }
    return this.now - startedAt
  }

  snapshot(): ClusterSnapshot {
    return { at: this.now, nodes: this.#slots.filter((slot) => slot.lives > 0).map(snapshotOf) }
  }

  /** Returns one of these indices at random. */
  pick(indices: readonly number[]): number {
    return indices[randomInt(this.random, indices.length)] ?? 0
  }

  #slot(index: number): Slot {
    const slot = this.#slots[index]
    if (slot === undefined) throw new Error(`there is no node ${index}`)
    return slot
  }

  /**
   * By default the first node is the seed of all others. After a restart it gets seeds of its own, as an operator would
   * do.
   */
  #seedsOf(index: number, lives: number): string[] {
    const seeds = typeof this.#options.seeds === 'function' ? this.#options.seeds() : this.#options.seeds
    if (seeds !== undefined) return seeds.filter((seed) => seed !== index).map((seed) => this.addressOf(seed))
    if (index > 0) return [this.addressOf(0)]
    return lives === 1 ? [] : [1, 2, 3, 4].filter((other) => other < this.size).map((other) => this.addressOf(other))
  }

  #sides(side: readonly number[]): [string[], string[]] {
    const inside = new Set(side)
    const addresses = this.#slots.map((_slot, index) => ({ index, address: this.addressOf(index) }))
    const of = (within: boolean): string[] =>
      addresses.filter(({ index }) => inside.has(index) === within).map(({ address }) => address)
    return [of(true), of(false)]
  }

  #markStopped(slot: Slot, phase: 'crashed' | 'left'): void {
    this.#tally.counts.overflowed += slot.node?.overflowed ?? 0
    slot.node = undefined
    slot.phase = phase
  }

  #observe(observation: Observation): void {
    this.#tally.observe(observation)
    for (const observe of this.#observers) observe(observation)
  }

  /**
   * Stops a node that lost a name conflict, as a real node does: it leaves if any member had accepted it, and otherwise
   * exits.
   */
  #stopAfterLostName(index: number, accepted: boolean): void {
    const { lives } = this.#slot(index)
    this.clock.after(0, () => {
      if (this.#slot(index).lives !== lives) return
      if (accepted) this.leave(index)
      else this.crash(index, false)
    })
  }

  #sampleStats(): void {
    for (const { name, node } of this.#slots) {
      if (node !== undefined) this.#observe({ type: 'stats', at: this.now, node: name, stats: node.stats() })
    }
    this.clock.after(this.#options.statsIntervalMs ?? STATS_INTERVAL_MS, () => this.#sampleStats())
  }
}

function newSlot(index: number, envelope: Envelope): Slot {
  const address = { host: `10.${index >> 16}.${(index >> 8) & 255}.${index & 255}`, port: PORT }
  const name = `n${String(index).padStart(3, '0')}`
  const provided = new Map<string, Provided>()
  return { name, address, provided, envelope, wallStepMs: 0, node: undefined, phase: 'crashed', lives: 0 }
}

function snapshotOf({ name, node, phase, provided }: Slot): NodeSnapshot {
  return {
    name,
    boot: node?.boot ?? '',
    phase,
    provided: Array.from(provided, ([service, { revision }]) => (revision === 0 ? service : `${service}#${revision}`)),
    members: node?.members() ?? [],
    services: node?.services() ?? new Map(),
    stats: node?.stats(),
  }
}
