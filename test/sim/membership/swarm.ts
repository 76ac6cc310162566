/**
 * Swarm testing: each seed enables a random subset of the fault kinds, so that rare combinations occur and no kind
 * always masks another. This file draws the plan and schedules its faults. Every fault has ended when `runSwarm`
 * returns.
 */

import type { Cluster, ClusterOptions } from '../../../harness/sim/cluster.ts'
import { type Random, randomInt, seededRandom, shuffle } from '../../../src/base/random.ts'
import { FORGED_MEMBERS_MAX, FORGED_QUEUE_MAX, forgedPacket } from './forgery.ts'

/** The fraction of seeds that enable each kind of fault. */
const FAULTS = {
  loss: 0.5,
  duplication: 0.4,
  reordering: 0.4,
  spike: 0.3,
  slowLink: 0.3,
  partition: 0.4,
  oneWay: 0.4,
  crash: 0.5,
  restart: 0.5,
  massRestart: 0.15,
  move: 0.3,
  clock: 0.3,
  pause: 0.4,
  squeeze: 0.25,
  sleep: 0.3,
  leave: 0.4,
  return: 0.4,
  meta: 0.4,
  services: 0.6,
  /** Dead members are reaped within the run. */
  reap: 0.2,
  forgery: 0.1,
  gate: 0.3,
  quickRestart: 0.3,
} as const

export type Fault = keyof typeof FAULTS

const ALL = Object.keys(FAULTS) as readonly Fault[]
const DURATION_MS = 30_000
/** The latest start of a fault. No fault lasts beyond `DURATION_MS`. */
const LAST_START_MS = 25_000
const SERVICES = 6
const REAP_MS = 12_000
/** Long enough for old broadcasts to reach the new owner of a name, and short enough to elapse within the run. */
const RECLAIM_MS = 8_000

export interface SwarmPlan {
  readonly faults: ReadonlySet<Fault>
  readonly options: Pick<ClusterOptions, 'tuning' | 'everyChange' | 'statsIntervalMs' | 'seeds'>
}

/** Returns the faults and options of a run. The result depends only on the seed. */
export function swarmPlan(seed: number): SwarmPlan {
  const random = seededRandom(seed ^ 0x0005_7a12)
  const faults = new Set(ALL.filter((fault) => random() < FAULTS[fault]))
  const tuning = {
    deadNodeReclaimMs: RECLAIM_MS,
    ...(faults.has('reap') ? { reapAfterMs: REAP_MS } : {}),
    ...(faults.has('forgery') ? { memberMax: FORGED_MEMBERS_MAX, queueMax: FORGED_QUEUE_MAX } : {}),
  }
  return { faults, options: { tuning, everyChange: true, statsIntervalMs: 250, seeds: [0, 1] } }
}

/** Runs the faults. Afterwards both seed nodes are running, and some of the other nodes may stay down. */
export function runSwarm(cluster: Cluster, faults: ReadonlySet<Fault>): void {
  const schedule = new Schedule(cluster, faults)
  for (const fault of ALL) if (faults.has(fault)) INJECTORS[fault](schedule)
  cluster.run(DURATION_MS)
  schedule.end()
}

class Schedule {
  readonly cluster: Cluster
  readonly faults: ReadonlySet<Fault>
  readonly random: Random
  readonly #endsAt: number
  readonly #calm: Cluster['network']['conditions']
  readonly #healers: (() => void)[] = []

  constructor(cluster: Cluster, faults: ReadonlySet<Fault>) {
    this.cluster = cluster
    this.faults = faults
    this.random = cluster.random
    this.#endsAt = cluster.now + DURATION_MS
    this.#calm = { ...cluster.network.conditions }
  }

  get conditions(): Cluster['network']['conditions'] {
    return this.cluster.network.conditions
  }

  between(least: number, most: number): number {
    return least + (most - least) * this.random()
  }

  pick<T>(items: readonly T[]): T {
    return items[randomInt(this.random, items.length)] as T
  }

  /** Calls `run` at between `countMin` and `countMax` random times. */
  sometimes(countMin: number, countMax: number, run: () => void): void {
    const count = countMin + randomInt(this.random, countMax - countMin + 1)
    for (let i = 0; i < count; i++) this.cluster.clock.after(this.random() * LAST_START_MS, run)
  }

  /** Returns a random duration that ends before the run does. */
  randomDuration(leastMs: number, mostMs: number): number {
    return Math.min(this.between(leastMs, mostMs), Math.max(0, this.#endsAt - 100 - this.cluster.now))
  }

  /** Calls `heal` after a random duration, or at the end of the run at the latest. */
  until(heal: () => void, leastMs: number, mostMs: number): void {
    this.#healers.push(heal)
    this.cluster.clock.after(this.randomDuration(leastMs, mostMs), heal)
  }

  randomNode(): number {
    const running = this.cluster.running()
    return running.length === 0 ? 0 : this.cluster.pick(running)
  }

  randomSubset(): number[] {
    const all = shuffle([...Array(this.cluster.size).keys()], this.random)
    return all.slice(0, 1 + randomInt(this.random, this.cluster.size - 1))
  }

  /** Restarts a node as soon as its current process has exited. */
  startWhenGone(index: number, prepare: () => void = () => {}): void {
    const { cluster } = this
    if (cluster.isRunning(index)) cluster.clock.after(50, () => this.startWhenGone(index, prepare))
    else {
      prepare()
      cluster.start(index)
    }
  }

  crashAndReturn(index: number, downMs: number, prepare: () => void = () => {}): void {
    this.cluster.crash(index, this.random() < 0.5)
    this.cluster.clock.after(downMs, () => this.startWhenGone(index, prepare))
  }

  end(): void {
    const { cluster, random } = this
    for (const heal of this.#healers) heal()
    Object.assign(this.conditions, this.#calm)
    for (let i = 0; i < cluster.size; i++) if (!cluster.isRunning(i) && (i < 2 || random() < 0.5)) cluster.start(i)
  }
}

const INJECTORS: Readonly<Record<Fault, (schedule: Schedule) => void>> = {
  loss: (s) => {
    s.conditions.lossRate = s.pick([0.02, 0.1, 0.2, 0.3, 0.4])
  },
  duplication: (s) => {
    s.conditions.duplicateRate = s.between(0.02, 0.2)
  },
  reordering: (s) => {
    s.conditions.jitterMs = s.between(20, 400)
  },
  spike: (s) =>
    s.sometimes(1, 3, () => {
      const { latencyMs } = s.conditions
      s.cluster.countSpike()
      s.conditions.latencyMs = s.between(200, 900)
      s.until(() => Object.assign(s.conditions, { latencyMs }), 500, 4_000)
    }),
  slowLink: (s) =>
    s.sometimes(1, 2, () => s.until(s.cluster.slowDown(s.randomNode(), s.between(50, 700)), 1_000, 10_000)),
  partition: (s) => s.sometimes(1, 2, () => s.until(s.cluster.partition(s.randomSubset()), 1_000, 20_000)),
  oneWay: (s) => s.sometimes(1, 3, () => s.until(cutSomething(s), 1_000, 20_000)),
  crash: (s) => s.sometimes(1, 3, () => s.cluster.crash(s.randomNode(), s.random() < 0.5)),
  restart: (s) =>
    s.sometimes(1, 3, () => s.crashAndReturn(s.randomNode(), s.randomDuration(0, s.pick([100, 2_000, 15_000])))),
  massRestart: (s) =>
    s.sometimes(1, 1, () => {
      for (const index of s.cluster.running())
        s.cluster.clock.after(s.randomDuration(0, 3_000), () => s.crashAndReturn(index, s.randomDuration(0, 2_000)))
    }),
  move: (s) =>
    s.sometimes(1, 2, () => {
      const index = s.randomNode()
      const move = (): void => s.cluster.move(index)
      if (s.random() < 0.5) s.crashAndReturn(index, s.randomDuration(0, 15_000), move)
      else {
        s.cluster.leave(index)
        s.startWhenGone(index, move)
      }
    }),
  clock: (s) =>
    s.sometimes(1, 2, () => {
      const index = s.randomNode()
      const stepMs = s.pick([-3_600_000, -30_000, -1_500, -400, 400, 30_000, 3_600_000])
      s.crashAndReturn(index, s.randomDuration(0, s.pick([100, 8_000])), () => s.cluster.stepClock(index, stepMs))
    }),
  pause: (s) =>
    s.sometimes(1, 3, () => s.cluster.stall(s.randomNode(), s.randomDuration(100, s.pick([1_000, 12_000])))),
  squeeze: (s) =>
    s.sometimes(1, 2, () => s.cluster.stall(s.randomNode(), s.randomDuration(500, 6_000), 1 + randomInt(s.random, 16))),
  sleep: (s) =>
    s.sometimes(1, 2, () => {
      const kind = s.pick(['clock-jumps', 'clock-stands'] as const)
      const sleepers = s.random() < 0.3 ? s.cluster.running() : [s.randomNode()]
      const ms = s.randomDuration(500, 20_000)
      for (const index of sleepers) s.cluster.sleep(index, Math.max(0, ms - 50 * s.random()), kind)
    }),
  leave: (s) => s.sometimes(1, 2, () => s.cluster.leave(s.randomNode())),
  return: (s) =>
    s.sometimes(1, 2, () => {
      const index = s.randomNode()
      s.cluster.leave(index)
      s.cluster.clock.after(s.randomDuration(0, 5_000), () => s.startWhenGone(index))
    }),
  meta: (s) =>
    s.sometimes(2, 8, () =>
      s.cluster.setTag(s.randomNode(), s.pick(['zone', 'load']), String(randomInt(s.random, 100))),
    ),
  services: (s) => s.sometimes(4, 16, () => changeService(s)),
  reap: () => {}, // This kind only changes an option.
  forgery: (s) => s.sometimes(50, 250, () => forge(s)),
  gate: (s) =>
    s.sometimes(1, 3, () =>
      s.until(s.cluster.gate(s.randomNode(), s.pick(['firewall', 'full', 'proxy'])), 500, 10_000),
    ),
  quickRestart: (s) => s.sometimes(1, 3, () => s.crashAndReturn(s.randomNode(), 50)),
}

function cutSomething({ cluster, random }: Schedule): () => void {
  return random() < 0.5
    ? cluster.cutOneWay([randomInt(random, cluster.size)], random() < 0.5)
    : cluster.cutLink(randomInt(random, cluster.size), randomInt(random, cluster.size))
}

function changeService(schedule: Schedule): void {
  const { cluster, random } = schedule
  const index = schedule.randomNode()
  const service = `service-${randomInt(random, SERVICES)}`
  const kind = random()
  if (kind < 0.35) cluster.provide(index, service)
  else if (kind < 0.65) cluster.withdraw(index, service)
  else cluster.touch(index, service)
}

function forge(schedule: Schedule): void {
  const { cluster, random } = schedule
  const witness = schedule.randomNode()
  const members = cluster.isRunning(witness) ? cluster.node(witness).members() : []
  cluster.inject(randomInt(random, cluster.size), forgedPacket({ random, members }))
}
