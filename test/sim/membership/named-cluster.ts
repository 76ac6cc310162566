/**
 * A simulated cluster whose processes can have any name, address and clock offset, for tests of restarts and name
 * conflicts. The test starts, kills and partitions the processes itself, and then inspects their member lists.
 */

import type { Observation } from '../../../harness/sim/observation.ts'
import { SimNode } from '../../../harness/sim/sim-node.ts'
import { type Conditions, VirtualNetwork } from '../../../harness/sim/virtual-network.ts'
import { formatHostPort, type HostPort } from '../../../src/base/address.ts'
import { type Random, seededRandom } from '../../../src/base/random.ts'
import { resolveSwimConfig, type SwimConfig } from '../../../src/membership/core/config.ts'
import type { Notice } from '../../../src/membership/core/effects.ts'
import { Envelope } from '../../../src/membership/net/envelope.ts'
import { EventQueue } from '../../../src/testing/event-queue.ts'

const EPOCH_MS = 1_767_225_600_000
const CALM: Conditions = { lossRate: 0, latencyMs: 0.5, jitterMs: 1, duplicateRate: 0 }

export interface ProcessOptions {
  /** The last byte of the process's IPv4 address. */
  readonly host: number
  readonly seeds?: readonly NamedProcess[]
  /** How far the process's wall clock is ahead of the others. */
  readonly clockMs?: number
}

/** One simulated process, from its start to its exit. */
export class NamedProcess {
  readonly name: string
  readonly address: HostPort
  readonly node: SimNode
  readonly notices: Notice[] = []
  ended = false

  constructor(name: string, address: HostPort, create: (life: NamedProcess) => SimNode) {
    this.name = name
    this.address = address
    this.node = create(this)
  }

  get at(): string {
    return formatHostPort(this.address)
  }

  outcomes(): string[] {
    return this.notices.flatMap((notice) => (notice.kind === 'name-settled' ? [notice.outcome] : []))
  }
}

export class NamedCluster {
  readonly clock: EventQueue = new EventQueue()
  readonly network: VirtualNetwork
  readonly config: SwimConfig
  readonly random: Random
  readonly observations: Observation[] = []
  readonly all: NamedProcess[] = []
  readonly #seed: number
  readonly #envelope = new Envelope('')

  constructor(seed: number, tuning: Partial<SwimConfig> = {}) {
    this.#seed = seed
    this.random = seededRandom(seed)
    this.config = resolveSwimConfig('lan', tuning)
    const random = seededRandom(seed ^ 0x5eed_0001)
    this.network = new VirtualNetwork({ clock: this.clock, random, conditions: CALM, onPacket: () => {} })
  }

  /** Starts a process. Like a real node, the process leaves if it loses its name. */
  start(name: string, { host, seeds = [], clockMs = 0 }: ProcessOptions): NamedProcess {
    const address = { host: `10.0.0.${host}`, port: 7_946 }
    const life = new NamedProcess(name, address, (self) => this.#create(self, seeds, EPOCH_MS + clockMs))
    this.all.push(life)
    life.node.start()
    return life
  }

  /** Starts `count` nodes that use the first as their seed, and runs until they have converged. */
  startNodes(count: number): NamedProcess[] {
    const lives = [this.start('n0', { host: 1 })]
    const [first] = lives as [NamedProcess]
    for (let i = 1; i < count; i++) lives.push(this.start(`n${i}`, { host: i + 1, seeds: [first] }))
    this.run(3_000)
    return lives
  }

  crash(life: NamedProcess, silently: boolean = true): void {
    life.ended = true
    life.node.crash(silently)
  }

  running(): NamedProcess[] {
    return this.all.filter(({ ended }) => !ended)
  }

  run(ms: number): void {
    this.clock.runUntil(this.clock.now + ms)
  }

  /**
   * Runs until the condition holds for every running process. Returns the elapsed virtual time, or `undefined` after
   * `limitMs`.
   */
  runUntil(isTrue: (life: NamedProcess) => boolean, limitMs: number, stepMs: number = 10): number | undefined {
    const startedAt = this.clock.now
    while (!this.running().every(isTrue)) {
      if (this.clock.now - startedAt >= limitMs) return undefined
      this.run(stepMs)
    }
    return this.clock.now - startedAt
  }

  /** Partitions the given processes from all others, and returns a function that heals the partition. */
  partition(side: readonly NamedProcess[]): () => void {
    const inside = new Set(side.map(({ at }) => at))
    const outside = this.all.map(({ at }) => at).filter((at) => !inside.has(at))
    const healers = [this.network.cut(inside, outside), this.network.cut(outside, inside)]
    return () => {
      for (const heal of healers) heal()
    }
  }

  /** Returns the events that the observer emitted about a member, in order. */
  events(observer: NamedProcess, member: string): string[] {
    return this.observations.flatMap((seen) => {
      if (seen.type !== 'member' || seen.observer !== observer.name || seen.observerBoot !== observer.node.boot)
        return []
      return seen.member === member ? [seen.event] : []
    })
  }

  #create(life: NamedProcess, seeds: readonly NamedProcess[], wallOffsetMs: number): SimNode {
    return new SimNode({
      name: life.name,
      address: life.address,
      seeds: () => seeds.map(({ at }) => at),
      config: this.config,
      envelope: this.#envelope,
      clock: this.clock,
      network: this.network,
      random: seededRandom((this.#seed * 1_000_003 + this.all.length * 1_009 + 7) | 0),
      wallOffsetMs: () => wallOffsetMs,
      life: this.all.length,
      observe: (observation) => {
        if (observation.type !== 'packet') this.observations.push(observation)
      },
      onNotice: (notice) => {
        life.notices.push(notice)
        if (notice.kind === 'name-settled' && notice.outcome === 'lost') this.#giveUpName(life, notice.accepted)
      },
      onGone: () => {
        life.ended = true
      },
    })
  }

  /** A node that the cluster had accepted leaves. A node that was never accepted exits without a message. */
  #giveUpName(life: NamedProcess, accepted: boolean): void {
    this.clock.after(0, () => {
      if (accepted) life.node.leave()
      else this.crash(life, false)
    })
  }
}
