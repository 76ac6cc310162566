/**
 * The `summary` suite, which runs by default. In one cluster of real processes it measures convergence, calls, failover
 * and the cost of an idle node. Every round takes one sample of each line, so that an interrupted run is still useful.
 */

import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { type Random, randomInt, seededRandom } from '../../src/base/random.ts'
import { machineMs } from '../lib/clock.ts'
import { ProcessCluster } from '../lib/cluster.ts'
import { SEQUENTIAL_WARMUP_CALLS } from '../lib/peer-measurements.ts'
import type { Times } from '../lib/propagation.ts'
import type { Latencies, SingleCall } from '../lib/protocol.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import type { Worker } from '../lib/worker-process.ts'
import { SUMMARY_COLUMN } from '../report/result.ts'
import * as scenario from '../scenarios/convergence.ts'

const SERVICE = 'echo'
const IN_FLIGHT = 64
const STEPS_PER_ROUND = 8
/** Only guards against a hang. With the `wan` profile, a suspicion takes tens of seconds to spread. */
const LIMIT_MS = 90_000
/** A call that takes this long has gone to the frozen process. Other calls take less than a millisecond. */
const DELAYED_MS = 300
/** Enough calls for the load balancer to choose every provider. */
const CALLS_PER_NODE = 30
/** Limits the sequential warm-up on a slow machine. A step takes about a second. */
const WARMUP_STEPS_MAX = 10
const CALLS = 'Calls: a small object, no encryption'
const FAILOVER = 'Failover of an idempotent call'
const IDLE = 'Cost of an idle process'
/** The lines for the events that `scenarios/convergence.ts` reports. */
const EVENT_LINES: Readonly<Record<string, string>> = {
  join: 'A node joins',
  'new process: services listed': 'A new process provides 1 to 15 services',
  'graceful leave': 'A node leaves',
}

const NOTES = [
  '\nAll processes share this machine, and loopback adds no latency and loses no packets.',
  'A kill is noticed quickly because the operating system closes the connections of the process.',
  'A frozen process gives no such signal, so a call that was sent to it moves on when a ping stays unanswered.',
  "The suite 'peers' measures calls with validation and encryption, and '--help' lists all suites.",
]

export const summarySuite: Suite = {
  name: 'summary',
  description: 'convergence, call latency and throughput, and failover, on one screen (about two minutes)',
  // No round starts after this time, and a round takes about 20 s.
  plan: ({ quick, repeats }) => ({ steps: 1 + repeats * STEPS_PER_ROUND, seconds: quick ? 45 : 115 }),
  run: runSummary,
}

async function runSummary(bench: Bench): Promise<void> {
  const { options, owner } = bench
  for (const line of NOTES) bench.note(line)
  const cluster = new ProcessCluster({ file: await bench.program('node'), owner, options })
  try {
    const rounds = await Rounds.start(bench, cluster)
    for (let i = 0; i < options.repeats && (i === 0 || !bench.isOverBudget()); i++) await rounds.run()
    const deaths = scenario.falseDeaths(cluster.workers, rounds.killed)
    if (deaths > 0) bench.miss(`${deaths} dead events for live processes`)
  } finally {
    await cluster.stop()
  }
}

/** The first process is the seed and the healthy callee, and the second is the caller. Any other may be a victim. */
class Rounds {
  readonly killed: Set<string> = new Set()
  readonly #bench: Bench
  readonly #cluster: ProcessCluster
  readonly #callee: Worker
  readonly #caller: Worker
  readonly #random: Random
  readonly #startedAt = new Map<Worker, number>()

  static async start(bench: Bench, cluster: ProcessCluster): Promise<Rounds> {
    const { nodes } = bench.options
    bench.step(`starting ${nodes} processes`)
    const callee = await cluster.add({ servicesOf: () => [SERVICE] })
    const caller = await cluster.add()
    const rounds = new Rounds(bench, cluster, callee.worker, caller.worker)
    await Promise.all(Array.from({ length: nodes - 2 }, () => rounds.#addProvider()))
    await rounds.#waitForProviders()
    await rounds.#warmUp()
    return rounds
  }

  private constructor(bench: Bench, cluster: ProcessCluster, callee: Worker, caller: Worker) {
    this.#bench = bench
    this.#cluster = cluster
    this.#callee = callee
    this.#caller = caller
    this.#random = seededRandom(bench.options.seed)
  }

  async run(): Promise<void> {
    const sink = this.#sink()
    await this.#waitForProviders()
    const newNode = await scenario.join(this.#cluster, 1, sink)
    await scenario.leave(this.#cluster, newNode, sink)
    await scenario.newServices(this.#cluster, this.#random, sink)
    await this.#measureCalls()
    await this.#kill()
    await this.#freeze()
    await scenario.idleCost(this.#cluster, 'idle', sink)
    await this.#measureBareProcess()
  }

  /** Lets the JIT compiler optimize the call path of both processes. */
  async #warmUp(): Promise<void> {
    await this.#call(IN_FLIGHT)
    if (this.#bench.options.quick) return
    for (let step = 0, made = 0; step < WARMUP_STEPS_MAX && made < SEQUENTIAL_WARMUP_CALLS; step++)
      made += (await this.#call(1)).count
  }

  /** Shows how much of an idle node's memory belongs to Node.js itself. */
  async #measureBareProcess(): Promise<void> {
    const { child } = this.#bench.owner.spawn(process.execPath, ['-p', 'String(process.memoryUsage.rss())'])
    const rssBytes = Number(await text(child.stdout as Readable))
    if (rssBytes > 0) this.#record(IDLE, 'Memory of a bare Node.js process', 'MB', rssBytes / 1e6)
    else this.#bench.miss('a bare Node.js process did not report its memory')
  }

  #sink(): scenario.ConvergenceSink {
    const { step, miss } = this.#bench
    return {
      step,
      miss,
      propagation: (event, times) => this.#recordConvergence(EVENT_LINES[event] ?? event, times),
      duration: () => {},
      cost: (event, { packetsPerSecond, cpuMsPerSecond, rssBytes }) => {
        if (event !== 'idle') return
        this.#record(IDLE, 'Packets sent', '1/s', packetsPerSecond)
        this.#record(IDLE, 'CPU time', '% of a core', cpuMsPerSecond / 10)
        this.#record(IDLE, 'Memory', 'MB', rssBytes / 1e6)
      },
    }
  }

  async #measureCalls(): Promise<void> {
    this.#bench.step('calls')
    const { percentiles } = await this.#call(1)
    for (const [percentile, us] of percentiles) {
      if (percentile === 50) this.#record(CALLS, 'Latency, median', 'us', us)
      if (percentile === 99) this.#record(CALLS, 'Latency, p99', 'us', us)
    }
    const { count, seconds } = await this.#call(IN_FLIGHT)
    const line = { table: CALLS, row: `Throughput, ${IN_FLIGHT} in flight`, column: SUMMARY_COLUMN }
    this.#bench.record({ ...line, unit: 'calls/s', better: 'higher', value: count / seconds })
  }

  async #call(inFlight: number): Promise<Latencies> {
    const durationMs = this.#bench.options.quick ? 300 : 1_000
    const target = { service: SERVICE, nodes: [this.#callee.name] }
    const load = { ...target, what: { kind: 'small' }, inFlight, durationMs, warmupMs: 200 } as const
    const latencies = await this.#caller.request('closedLoad', load)
    if (latencies.errors > 0) this.#bench.miss(`${latencies.errors} calls to a healthy process failed`)
    return latencies
  }

  async #kill(): Promise<void> {
    this.#bench.step('kill')
    const victim = await this.#prepareVictim()
    this.killed.add(victim.name)
    const at = victim.kill()
    this.#cluster.forget(victim)
    this.#startedAt.delete(victim)
    await Promise.all([
      this.#observe('A process is killed', `dead ${victim.name}`, at),
      this.#failOverFromKilled(victim),
    ])
    await this.#addProvider()
  }

  async #freeze(): Promise<void> {
    this.#bench.step('freeze')
    const victim = await this.#prepareVictim()
    // Opens the connections, and shows the caller how long the method usually takes.
    await this.#callUntilDelayed()
    const at = await victim.freeze()
    await Promise.all([
      this.#observe('A process freezes, and is suspected', `suspect ${victim.name}`, at),
      this.#failOverFromFrozen(),
    ])
    const observers = this.#cluster.workers
    await scenario.observe(observers, `alive ${victim.name}`, { since: victim.resume(), limitMs: LIMIT_MS })
  }

  /** Picks a process that has run for some time, if there is one, and opens the caller's connection to that process. */
  async #prepareVictim(): Promise<Worker> {
    await this.#waitForProviders()
    const firstStartAt = Math.min(...this.#startedAt.values())
    await pause(Math.max(0, firstStartAt + scenario.SETTLED_MS - machineMs()))
    const settledBefore = Math.max(firstStartAt, machineMs() - scenario.SETTLED_MS)
    const candidates = [...this.#startedAt].filter(([, at]) => at <= settledBefore).map(([worker]) => worker)
    const victim = candidates[randomInt(this.#random, candidates.length)] as Worker
    const { error } = await this.#caller.request('callOnce', SERVICE, [victim.name])
    if (error !== undefined) throw new Error(`the caller cannot call ${victim.name}: ${error}`)
    return victim
  }

  /** Measures a call that tries the victim first and the healthy callee second. */
  async #failOverFromKilled(victim: Worker): Promise<void> {
    const call = await this.#caller.request('callOnce', SERVICE, [victim.name, this.#callee.name])
    this.#recordFailover('From a killed process', call)
  }

  /** Measures the first call that the load balancer sends to the frozen process. */
  async #failOverFromFrozen(): Promise<void> {
    const { ms, error } = await this.#callUntilDelayed()
    const missed = ms < DELAYED_MS ? 'no call went to that process' : undefined
    this.#recordFailover('From a frozen process', { ms, error: error ?? missed })
  }

  #callUntilDelayed(): Promise<SingleCall> {
    return this.#caller.request('callUntilDelayed', SERVICE, CALLS_PER_NODE * this.#bench.options.nodes, DELAYED_MS)
  }

  #recordFailover(line: string, { ms, error }: SingleCall): void {
    if (error === undefined) this.#record(FAILOVER, line, 'ms', ms)
    else this.#bench.miss(`${FAILOVER}: ${line}: ${error}`)
  }

  async #observe(line: string, what: string, at: number): Promise<void> {
    const times = await scenario.observe(this.#cluster.workers, what, { since: at, limitMs: LIMIT_MS })
    this.#recordConvergence(line, scenario.since(at, times))
  }

  #recordConvergence(line: string, times: Times): void {
    const seen = times.filter((time) => time !== undefined)
    const heading = `Convergence of ${this.#bench.options.nodes} processes`
    if (seen.length === times.length) this.#record(heading, line, 'ms', Math.max(...seen))
    else this.#bench.miss(`${line}: ${times.length - seen.length} of ${times.length} processes did not notice`)
  }

  #record(table: string, row: string, unit: string, value: number): void {
    this.#bench.record({ table, row, column: SUMMARY_COLUMN, unit, better: 'lower', value })
  }

  async #addProvider(): Promise<void> {
    const services = [...scenario.realisticNames(this.#random), SERVICE]
    const { worker, started } = await this.#cluster.add({ servicesOf: () => services })
    this.#startedAt.set(worker, started.readyAt)
  }

  /** Waits until the caller lists every provider, and no earlier event is still being gossiped. */
  async #waitForProviders(): Promise<void> {
    await this.#cluster.waitForIdleGossip()
    const isComplete = await this.#caller.request('waitForInstances', SERVICE, this.#startedAt.size + 1)
    if (!isComplete) throw new Error('the caller does not list every provider')
  }
}
