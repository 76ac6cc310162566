/**
 * A seeded simulation of `shoal/once`. Every process schedules the same jobs with its own clock skew, and in some seeds
 * also competes for a worker. Meanwhile processes crash, leave, freeze, are partitioned and are replaced in rolling
 * deploys, and packets are lost. In some seeds, a flood of other IDs then evicts the jobs from the tables, and further
 * failures follow. At the end, the remaining processes try every job again. `once-history.ts` has the checks. The
 * cluster is small and the run is short, so that thousands of seeds are affordable.
 */

import { type Random, randomInt, seededRandom } from '../../../src/base/random.ts'
import type { OutgoingMiddleware, ShoalError, ShoalNode } from '../../../src/index.ts'
import { cronCoordinator, keepOne, type QuorumOptions, runOnce, type WorkContext } from '../../../src/once/index.ts'
import { isLease, isWorkerId, ONCE_SERVICE } from '../../../src/once/lease.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { floodLeases, giveToTable } from '../../support/add-ons/finished-jobs.ts'
import { checkJob, type Fault, hasOutcome, type Job, type JobRun, type Period } from './once-history.ts'

const FAILURES = ['crash', 'leave', 'deploy', 'freeze', 'partition'] as const
/** A deploy replaces participants with idle processes, which do not count toward a quorum. */
const FAILURES_WITH_QUORUM = ['crash', 'freeze', 'partition', 'partition'] as const
const RESULTS = [
  'succeeded',
  'failed',
  'aborted',
  'lost',
  'repeated',
  'workers',
  'cutConfirmations',
  'distrusted',
  'evicted',
] as const
export type Counts = Record<(typeof FAILURES | typeof RESULTS)[number], number>
/** What a simulation counts, so that a test can show that its seeds have exercised each case. */
export const COUNTED: readonly (keyof Counts)[] = [...FAILURES, ...RESULTS]

export interface OnceFindings {
  readonly problems: readonly string[]
  readonly counts: Counts
}

const JOB_COUNT = 5
const JOB_INTERVAL_MS = 400
const CLOCK_SKEW_MS_MAX = 300
/** For this long after a partition heals, the two sides may not yet have merged. */
const AFTER_PARTITION_MS = 15_000
/** Long enough for the other nodes to declare a frozen process dead. */
const LONG_FREEZE_MS = 40_000

export function emptyCounts(): Counts {
  return Object.fromEntries(COUNTED.map((name) => [name, 0])) as Counts
}

class Simulation {
  readonly problems: string[] = []
  readonly counts = emptyCounts()
  readonly #net: TestNetwork
  readonly #random: Random
  readonly #log: (line: string) => void
  readonly #hasWorker: boolean
  readonly #hasQuorum: boolean
  readonly #jobs: Job[] = []
  readonly #faults: Fault[] = []
  readonly #partitions: Period[] = []
  readonly #calls: Promise<void>[] = []
  /** The running processes, each with its clock skew in ms. */
  readonly #running = new Map<ShoalNode, number>()
  /** The processes that are running the worker, except those that were frozen while they ran it. */
  readonly #workers = new Set<ShoalNode>()
  #started = 0
  #quorum: QuorumOptions = {}
  /** Called once, just before the next process begins to confirm the lease of a job. */
  #onConfirmation: ((node: ShoalNode, jobId: string) => void) | undefined
  /** The process whose confirmation cannot reach a quorum until the partition heals, and the ID of its job. */
  #withoutQuorum: { readonly node: ShoalNode; readonly jobId: string } | undefined

  constructor(net: TestNetwork, random: Random, hasQuorum: boolean, log: (line: string) => void) {
    this.#hasQuorum = hasQuorum
    this.#net = net
    this.#random = random
    this.#log = (line) => log(`${Math.round(net.now())} ${line}`)
    this.#hasWorker = random() < 0.25
  }

  async run(hasFlood: boolean): Promise<void> {
    const size = this.#pick([3, 3, 3, 4, 5])
    if (this.#hasQuorum) this.#quorum = { quorum: Math.floor(size / 2) + 1 }
    await Promise.all(Array.from({ length: size }, () => this.#start('participates')))
    await this.#net.sleep(2_200)
    this.#net.setLoss(this.#random() < 0.5 ? 0 : 0.03 * this.#random())
    await Promise.all([this.#scheduleJobs(), this.#injectFailures()])
    await Promise.all(this.#calls)
    if (hasFlood) {
      await this.#flood()
      await this.#injectFailures()
    }
    // After this deploy, no process has used `shoal/once`, so the IDs survive only as handed-over records.
    if (!this.#hasWorker && !this.#hasQuorum && this.#random() < 0.25) await this.#deploy()
    // A process that was not allowed to run a job, or whose run was aborted, tries again as an application would.
    for (let round = 0; round < 3 && (round === 0 || this.#jobs.some(isUnfinished)); round++) {
      const node = this.#pick([...this.#running.keys()])
      await Promise.all(this.#jobs.map((job) => this.#call(node, job)))
    }
    const check = (): string[] =>
      this.#jobs.flatMap((job) => checkJob(job, this.#faults, this.#partitions, this.#hasQuorum))
    // The arbiters may need several seconds to report a lost run.
    for (let second = 0; second < 15 && check().length > 0; second++) await this.#net.sleep(1_000)
    this.problems.push(...check())
    for (const { runs } of this.#jobs) {
      if (runs.length > 1) this.counts.repeated++
      for (const { outcome } of runs) if (outcome !== undefined) this.counts[outcome]++
    }
  }

  /** An `idle` process does not use `shoal/once` until a job is due. */
  async #start(mode: 'participates' | 'idle'): Promise<void> {
    const confirmedRuns = new Set<number>()
    const observe: OutgoingMiddleware = ({ args: [lease] }, next) => {
      if (!isLease(lease) || lease.phase !== 'runs' || confirmedRuns.has(lease.run)) return next()
      confirmedRuns.add(lease.run)
      if (this.#running.has(node) && !isWorkerId(lease.id)) this.#onConfirmation?.(node, lease.id)
      return next()
    }
    const useOutgoing = this.#hasQuorum ? [observe] : []
    const node: ShoalNode = await this.#net.node({ name: `p${this.#started++}`, useOutgoing })
    this.#log(`${node.name} starts and ${mode}`)
    this.#running.set(node, CLOCK_SKEW_MS_MAX * this.#random())
    node.on('fault', (error) => {
      if (!this.#running.has(node)) return // a crashed process reports nothing
      this.#log(`${node.name} reports: ${error.message}`)
      this.#faults.push(error as ShoalError)
    })
    if (this.#hasWorker) await keepOne(node, 'worker', (context) => this.#work(node, context), this.#quorum)
    else if (mode === 'participates') cronCoordinator(node)
  }

  async #work(node: ShoalNode, { signal }: WorkContext): Promise<void> {
    if (!this.#running.has(node)) return
    const now = this.#net.now()
    if (this.#workers.size > 0 && (this.#hasQuorum || !this.#partitions.some(({ to }) => now <= to)))
      this.problems.push(`a second worker started on ${node.name} at ${Math.round(now)}`)
    this.counts.workers++
    this.#workers.add(node)
    await node.clock.sleep(Number.POSITIVE_INFINITY, { signal })
    this.#workers.delete(node)
  }

  async #scheduleJobs(): Promise<void> {
    for (let number = 0; number < JOB_COUNT; number++) {
      const behaviour = this.#pick(['obeys', 'obeys', 'ignores', 'throws'] as const)
      const durationMs = 1_500 * this.#random()
      const job: Job = { id: `job-${number}`, retry: this.#random() < 0.6, behaviour, durationMs, runs: [] }
      this.#jobs.push(job)
      for (const [node, skewMs] of this.#running)
        this.#calls.push(node.clock.sleep(skewMs).then(() => this.#call(node, job)))
      await this.#net.sleep(JOB_INTERVAL_MS)
    }
  }

  async #call(node: ShoalNode, job: Job): Promise<void> {
    if (!this.#running.has(node)) return
    const options = { retry: job.retry, ...this.#quorum }
    const running = runOnce(node, job.id, (context) => this.#runJob(node, job, context), options)
    const result = await running.catch(() => undefined)
    if (result?.ran !== false || !this.#running.has(node)) return
    const claimed = result.reason ?? (job.retry ? 'succeeded' : undefined)
    if ((claimed === 'succeeded' || claimed === 'failed' || claimed === 'aborted') && !hasOutcome(job, claimed))
      this.problems.push(`${job.id} is said to have ${claimed} by the result on ${node.name}`)
  }

  async #runJob(node: ShoalNode, job: Job, context: WorkContext): Promise<void> {
    if (!this.#running.has(node)) throw new Error('the process has crashed')
    if (this.#withoutQuorum?.node === node && this.#withoutQuorum.jobId === job.id)
      this.problems.push(`${job.id} started on ${node.name} without a quorum`)
    const run: JobRun = { node: node.name, startedAt: this.#net.now() }
    job.runs.push(run)
    this.#log(`${node.name} starts ${job.id}`)
    // Every second job that ignores its signal does not even read it.
    const signal = job.behaviour === 'ignores' && this.#jobs.indexOf(job) % 2 === 0 ? undefined : context.signal
    await node.clock.sleep(job.durationMs, job.behaviour === 'obeys' ? { signal } : {})
    const hasThrown = job.behaviour === 'throws' || (job.behaviour === 'obeys' && signal?.aborted)
    if (!this.#running.has(node)) run.outcome = 'lost'
    else if (hasThrown) run.outcome = signal?.aborted ? 'aborted' : 'failed'
    else if (signal?.aborted) {
      // Work that has read its signal, and returns after the abort, has not succeeded.
      run.outcome = 'aborted'
      this.counts.distrusted++
    } else run.outcome = 'succeeded'
    run.endedAt = this.#net.now()
    this.#log(`${node.name} ends ${job.id}: ${run.outcome}`)
    if (hasThrown || run.outcome === 'lost') throw new Error(`${job.id} ${run.outcome}`)
  }

  /** Leaves only the hashes of the finished jobs on the participants. */
  async #flood(): Promise<void> {
    this.#log('other IDs flood the tables')
    const leases = floodLeases()
    for (const node of this.#running.keys()) {
      if (!node.getNodes(ONCE_SERVICE).includes(node.name)) continue
      await giveToTable(node, leases)
      const kept = (await node.callCb(ONCE_SERVICE, 'notes', [], { nodes: [node.name] })) as readonly { id: string }[]
      this.counts.evicted += this.#jobs.filter((job) => !kept.some(({ id }) => id === job.id)).length
    }
  }

  /** Injects one or two failures, one after the other. */
  async #injectFailures(): Promise<void> {
    for (let left = this.#pick([1, 2]); left > 0; left--) {
      await this.#net.sleep(1_500 * this.#random())
      const failure = this.#pick(this.#hasQuorum ? FAILURES_WITH_QUORUM : FAILURES)
      // Half of the failures hit a process that is running a job, if there is one.
      const nodes = [...this.#running.keys()]
      const runs = this.#jobs.flatMap((job) => job.runs).filter(({ outcome }) => outcome === undefined)
      const busy = nodes.filter(({ name }) => runs.some((run) => run.node === name))
      const node = this.#pick(busy.length > 0 && this.#random() < 0.5 ? busy : nodes)
      this.counts[failure]++
      this.#log(`${failure} of ${node.name}`)
      if (failure === 'crash') await this.#crash(node)
      else if (failure === 'leave') await this.#replace([node])
      else if (failure === 'deploy') await this.#deploy()
      else if (failure === 'freeze') await this.#freeze(node)
      else await this.#partition(node)
    }
  }

  async #crash(node: ShoalNode): Promise<void> {
    this.#running.delete(node)
    this.#workers.delete(node)
    this.#net.crash(node)
    await this.#start('participates')
  }

  /** Replaces every process in random order, one or two at a time. */
  async #deploy(): Promise<void> {
    const old = [...this.#running.keys()]
    const batchSize = this.#pick([1, 1, 2])
    while (old.length > 0) await this.#replace(old.splice(randomInt(this.#random, old.length), batchSize))
  }

  /** Starts the replacements, waits until they have joined, and then shuts the old processes down. */
  async #replace(nodes: readonly ShoalNode[]): Promise<void> {
    await Promise.all(nodes.map(() => this.#start('idle')))
    await this.#net.sleep(300 + 500 * this.#random())
    await Promise.all(
      nodes.map(async (node) => {
        this.#log(`${node.name} leaves`)
        await node.shutdown()
        this.#running.delete(node)
      }),
    )
  }

  async #freeze(node: ShoalNode): Promise<void> {
    const isLong = this.#random() < 0.15
    if (isLong) this.#workers.delete(node)
    this.#net.freeze(node)
    await this.#net.sleep(isLong ? LONG_FREEZE_MS : 5_000 * this.#random())
    this.#log(`${node.name} thaws`)
    this.#net.thaw(node)
  }

  async #partition(node: ShoalNode): Promise<void> {
    const period: Period = { from: this.#net.now(), to: Number.POSITIVE_INFINITY }
    this.#partitions.push(period)
    const cutOff = (target: ShoalNode): number => {
      this.#onConfirmation = undefined
      const side = [...this.#running.keys()].filter((each) => each === target || this.#random() < 0.2)
      this.#net.partition(side)
      return side.length
    }
    if (this.#hasQuorum) {
      // A confirmation takes a few ms, so a partition at a random time would hardly ever interrupt one.
      this.#onConfirmation = (confirming, jobId) => {
        this.counts.cutConfirmations++
        this.#log(`${confirming.name} is cut off instead, while it confirms a lease`)
        if (cutOff(confirming) < (this.#quorum.quorum ?? 0)) this.#withoutQuorum = { node: confirming, jobId }
      }
      await this.#net.sleep(JOB_INTERVAL_MS)
    }
    if (!this.#hasQuorum || this.#onConfirmation !== undefined) cutOff(node)
    await this.#net.sleep(8_000 * this.#random())
    this.#log('the partition heals')
    this.#net.heal()
    this.#withoutQuorum = undefined
    period.to = this.#net.now() + AFTER_PARTITION_MS
    await this.#net.settled()
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[randomInt(this.#random, items.length)] as Item
  }
}

function isUnfinished(job: Job): boolean {
  return job.retry ? !hasOutcome(job, 'succeeded', 'failed') : job.runs.length === 0
}

/** Every fourth seed uses a majority quorum, and every twentieth has a flood. `log` receives a line for each step, to debug a seed. */
export async function simulateOnce(seed: number, log: (line: string) => void = () => {}): Promise<OnceFindings> {
  await using net = createTestNetwork({ seed, latencyMs: 1, jitterMs: 2 })
  const simulation = new Simulation(net, seededRandom(seed), seed % 4 === 0, log)
  await net.run(simulation.run(seed % 20 === 10), { timeout: 300_000 })
  return { problems: [...simulation.problems], counts: simulation.counts }
}
