/**
 * A seeded simulation of a whole application, which tests the promises where features meet. The seed chooses the
 * handlers and options (`app-plan.ts`), which every process runs (`app-process.ts`). This file injects the faults, which
 * can overlap, and lets the cluster recover. `app-history.ts` has the checks.
 *
 * The same cluster then rolls a new release forward and back under the same kinds of faults (`app-rollout-*.ts`). The
 * rollout is a separate phase, because several guarantees of jobs and events make exceptions for processes that exit.
 *
 * Clients (`app-client.ts`) make the same calls as the members in both phases, and the same checks apply to them. In a
 * last phase, a member is the oracle for clients (`app-oracle-*.ts`).
 */

import { type Random, randomInt, seededRandom, shuffle } from '../../../src/base/random.ts'
import type { OutgoingMiddleware } from '../../../src/index.ts'
import { type Lease, ONCE_SERVICE } from '../../../src/once/lease.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { limitBandwidth } from '../../support/network/limited-bandwidth.ts'
import { checkBurstRecovery } from '../events/burst-recovery.ts'
import { hasOutcome, type Job, type Period } from '../once/once-history.ts'
import { AppCaller } from './app-caller.ts'
import { type AppClient, type ClientStage, ClientUser } from './app-client.ts'
import {
  CALL_STYLES,
  type Counter,
  type Counts,
  emptyCounts,
  FAULTS,
  HABITS,
  MOMENTS,
  type Moment,
} from './app-counters.ts'
import { type AppOperation, checkHistory, emptyHistory } from './app-history.ts'
import { simulateOracle } from './app-oracle-scenario.ts'
import { type EndpointKind, generatePlan, type Plan, pick, withLeavingClients } from './app-plan.ts'
import { AppProcess, type World } from './app-process.ts'
import { stopWatchingAttempts } from './app-rollout-attempts.ts'
import { RolloutCaller } from './app-rollout-caller.ts'
import { checkRollout, countersOfRollout } from './app-rollout-history.ts'
import { generateRolloutPlan, type Release, type RolloutPlan } from './app-rollout-plan.ts'
import { type Rollout, RolloutProcess } from './app-rollout-process.ts'

export interface AppFindings {
  readonly problems: readonly string[]
  readonly counts: Counts
}

const TRAFFIC_MS = 3_500
/** For this long after a partition heals, the two sides may not yet have merged. */
const AFTER_PARTITION_MS = 15_000
/** Long enough for the other nodes to declare a frozen process dead. */
const LONG_FREEZE_MS = 40_000
/** How long a fault waits for its moment before it hits a random process. */
const AIM_MS_MAX = 2_000
/** Long enough for the view of a client to become stale. Longer pauses are left to the phase with the oracle. */
const CLIENT_PAUSE_MS_MAX = 15_000

export interface AppOptions {
  /** Receives a line for each step, to debug a seed. */
  readonly log?: ((line: string) => void) | undefined
  /** Whether the rollout follows the first phase. The default is `true`. */
  readonly hasRollout?: boolean
  /** Whether the phase follows in which a member is the oracle for clients. The default is `true`. */
  readonly hasOracle?: boolean
  /** Whether links have limited bandwidth, events come in bursts, and a recovery check follows. The default is `false`. */
  readonly hasBursts?: boolean | undefined
}

export async function simulateApp(seed: number, options: AppOptions = {}): Promise<AppFindings> {
  const { log = () => {}, hasRollout = true, hasOracle = true, hasBursts = false } = options
  const random = seededRandom(seed)
  const generated = { ...generatePlan(random), hasBursts }
  const plan = seed % 4 === 1 ? withLeavingClients(generated) : generated
  await using net = createTestNetwork({ seed, latencyMs: plan.latencyMs, jitterMs: plan.latencyMs * random() })
  using links = hasBursts ? limitBandwidth(net, 500 + randomInt(random, 1_500)) : undefined
  const rolloutPlan = generateRolloutPlan(seededRandom(~seed), plan.zones.length)
  const simulation = new Simulation(net, plan, rolloutPlan, random, log)
  const run = async (): Promise<string[]> => {
    const problems = [...(await simulation.run()), ...(hasRollout ? await simulation.rollForwardAndBack() : [])]
    await simulation.closeClients()
    if (links !== undefined) problems.push(...(await checkBurstRecovery(net, links, random)))
    return problems
  }
  const problems = await net.run(run(), { timeout: 600_000 }).catch((error: Error) => [error.message])
  stopWatchingAttempts()
  links?.[Symbol.dispose]() // The oracle has a network of its own.
  const counts = { ...simulation.counts }
  if (hasOracle) problems.push(...(await simulateOracle(seed, (counter) => counts[counter]++, log)))
  return { problems, counts }
}

class Simulation {
  readonly counts = emptyCounts()
  readonly #net: TestNetwork
  readonly #world: World
  readonly #running = new Set<AppProcess>()
  /** The processes that are frozen, or that a deploy is replacing. Only network faults hit them again. */
  readonly #taken = new Set<AppProcess>()
  /** Each function applies one partition or cut that has not healed yet. */
  readonly #cuts = new Set<() => void>()
  readonly #aims = new Set<{ readonly moment: Moment; readonly hit: (process: AppProcess) => void }>()
  readonly #traffic: Promise<void>[] = []
  readonly #rollout: Rollout
  readonly #installed = new Map<AppProcess, RolloutProcess>()
  readonly #users: ClientUser[] = []
  readonly #clientRuns: Promise<void>[] = []
  #areClientsOver = false
  /** The release that new processes get. Undefined before and after the rollout. */
  #release: Release | undefined
  #trafficEndsAt = 0
  #started = 0
  #extraProcesses = 0
  #leaving = 0

  constructor(net: TestNetwork, plan: Plan, rolloutPlan: RolloutPlan, random: Random, log: (line: string) => void) {
    this.#net = net
    this.#rollout = { plan: rolloutPlan, history: { calls: [], warnings: [] } }
    this.#world = {
      plan,
      random,
      history: emptyHistory(),
      count: (counter) => {
        // The rollout must not hide that the first phase has missed a situation.
        if (this.#release === undefined || counter.startsWith('rollout:')) this.counts[counter]++
      },
      log: (line) => log(`${Math.round(net.now())} ${line}`),
      onMoment: (moment, process) => {
        if (!(process instanceof AppProcess)) return
        for (const aim of this.#aims) if (aim.moment === moment && this.#isFree(process)) aim.hit(process)
      },
    }
  }

  /** Returns the problems. */
  async run(): Promise<string[]> {
    const net = this.#net
    const { plan, random, history, log } = this.#world
    log(JSON.stringify(plan, (key, value) => (key === 'endpoint' ? value.name : value)))
    await Promise.all(plan.zones.map((_, replica) => this.#start(replica)))
    // `shoal/once` waits two seconds for other nodes.
    await Promise.all([net.sleep(2_200), plan.hasBacklog && pick(random, [...this.#running]).visitBacklogGroups()])
    net.setLoss(plan.loss)
    this.#trafficEndsAt = net.now() + TRAFFIC_MS
    for (const process of this.#running) this.#traffic.push(process.sendTraffic(this.#trafficEndsAt))
    this.#startClients()
    const inject = (_: unknown, index: number) => this.#injectFault(plan.hasLongFreeze && index === 0)
    await Promise.all(Array.from({ length: pick(random, [1, 2, 2, 3]) }, inject))
    await Promise.all(this.#traffic)
    net.setLoss(0)
    await net.settled({ timeout: 120_000 })
    log('the cluster has converged')
    await this.#finishWork()
    const check = (): string[] =>
      checkHistory(
        history,
        [...this.#running].map((process) => process.accounts()),
      )
    // The arbiters may need several seconds to report a lost run.
    for (let second = 0; second < 15 && check().length > 0; second++) await net.sleep(1_000)
    for (const process of this.#running) this.#countStats(process)
    for (const operation of history.operations) for (const counter of countersOf(operation)) this.counts[counter]++
    this.counts['job repeated'] = history.jobs.filter(({ runs }) => runs.length > 1).length
    return [...check(), ...(this.#isBusy() ? ['Work is still pending long after the last fault'] : [])]
  }

  /** Returns the problems. */
  async rollForwardAndBack(): Promise<string[]> {
    const net = this.#net
    const { plan, random, count, log } = this.#world
    const { history } = this.#rollout
    log(JSON.stringify(this.#rollout.plan))
    this.#release = 'old'
    await Promise.all([...this.#running].map((process) => this.#joinRollout(process, 'old')))
    net.setLoss(plan.loss)
    const faults: Promise<void>[] = []
    for (const release of ['new', 'old'] as const) {
      log(`ROLLOUT of the ${release} release`)
      this.#release = release
      for (let left = pick(random, [1, 1, 2]); left > 0; left--) faults.push(this.#injectFault(false))
      // Half of the rollbacks begin before the new release has reached every process.
      await this.#roll(release, release === 'new' ? pick(random, [0, 0, 1, 2]) : 0)
    }
    await Promise.all(faults)
    // A process of the new release may still have been starting.
    await this.#roll('old', 0)
    this.#release = undefined
    net.setLoss(0)
    await net.settled({ timeout: 120_000 })
    await this.#untilIdle()
    log('the cluster has converged')
    await Promise.all([...this.#running].map((process) => this.#installed.get(process)?.probeServices()))
    for (const counter of countersOfRollout(history)) count(counter)
    return checkRollout(history)
  }

  async closeClients(): Promise<void> {
    this.#areClientsOver = true
    await Promise.all(this.#clientRuns)
  }

  #startClients(): void {
    const net = this.#net
    const { plan, random, history, count, log } = this.#world
    const hasTraffic = (): boolean => net.now() < this.#trafficEndsAt || this.#release !== undefined
    const stage: ClientStage = {
      net,
      random,
      latencyMs: plan.latencyMs,
      processes: history.processes,
      count,
      log,
      pauseMsMax: CLIENT_PAUSE_MS_MAX,
      optionsOf: (usesVia) => {
        const names = [...this.#running].filter(({ isStopping }) => !isStopping).map(({ node }) => node.name)
        if (names.length === 0) return undefined
        const zone = pick(random, plan.zones)
        const access = usesVia ? { via: pick(random, names) } : {}
        return { ...access, ...(zone === undefined ? {} : { zone }) }
      },
      isGone: (name) => !net.nodes().some((node) => node.name === name),
      untilTraffic: async () => {
        while (!hasTraffic() && !this.#areClientsOver) await net.sleep(500)
        return !this.#areClientsOver
      },
      call: async (client) => {
        if (hasTraffic()) await this.#callFrom(client)
      },
    }
    for (const habit of shuffle([...HABITS], random).slice(0, 2)) {
      const user = new ClientUser(stage, habit, random() < 0.3)
      this.#users.push(user)
      this.#clientRuns.push(user.run())
    }
  }

  #callFrom(client: AppClient): Promise<void> {
    const { plan, random } = this.#world
    if (this.#release === undefined) {
      const steps = plan.traffic.filter(({ endpoint }) => /call|stream/.test(endpoint.kind))
      return new AppCaller(this.#world, client).request(pick(random, steps)).catch(() => {})
    }
    return new RolloutCaller(this.#world, this.#rollout.history, client).call({
      service: pick(random, this.#rollout.plan.services),
      style: pick(random, CALL_STYLES),
      routing: random() < 0.2 ? 'by name' : 'compatible node',
      release: pick(random, ['old', 'new'] as const),
      mustSucceed: false,
    })
  }

  /** Gives `release` to one process after another, until at most `remaining` processes have the other release. */
  async #roll(release: Release, remaining: number): Promise<void> {
    const { random, count } = this.#world
    while (this.#without(release).length > remaining) {
      const process = pick(random, this.#without(release))
      if (this.#isFree(process) && this.#rollout.plan.isInPlace) {
        count('rollout: services replaced in place')
        this.#taken.add(process)
        await this.#installed.get(process)?.install(release)
        this.#taken.delete(process)
      } else if (this.#isFree(process)) {
        count('rollout: process replaced')
        await this.#replace(process)
      }
      await this.#net.sleep(100 + 600 * random())
    }
  }

  #without(release: Release): AppProcess[] {
    return [...this.#running].filter((process) => this.#installed.get(process)?.release !== release)
  }

  async #joinRollout(process: AppProcess, release: Release): Promise<void> {
    const installed = new RolloutProcess(this.#world, this.#rollout, process)
    this.#installed.set(process, installed)
    await installed.install(release)
    void installed.sendTraffic(() => this.#release === undefined)
  }

  /** Waits for all work. Jobs that were not allowed to run, or were aborted, are tried again as an application would. */
  async #finishWork(): Promise<void> {
    const { random, history } = this.#world
    for (let round = 0; round < 8; round++) {
      await this.#untilIdle()
      const jobs = round === 0 ? history.jobs : history.jobs.filter(isUnfinished)
      if (jobs.length === 0) return
      const process = pick(random, [...this.#running])
      await Promise.allSettled(jobs.map((job) => process.runJob(job)))
    }
  }

  /** A subscriber with one slot may work through a backlog in which each attempt takes up to 15 s. */
  async #untilIdle(): Promise<void> {
    for (let waitedMs = 0; waitedMs < 120_000 && this.#isBusy(); waitedMs += 250) await this.#net.sleep(250)
  }

  #isBusy(): boolean {
    if (this.#users.some(({ isBusy }) => isBusy)) return true
    return [...this.#running].some(({ pending, node }) => pending > 0 || node.inspect().events.held > 0)
  }

  async #start(replica: number, name = `p${this.#started++}`): Promise<void> {
    const { plan, log, onMoment } = this.#world
    const confirmations = new WeakSet<Lease>()
    const watchLeases: OutgoingMiddleware = (call, next) => {
      const lease = call.service === ONCE_SERVICE && call.method === 'ask' ? (call.args[0] as Lease) : undefined
      if (lease?.node !== name) return next()
      if (lease.phase === 'asks') onMoment('lease claim', process)
      // A confirmation goes to several arbiters, and only the first of these messages counts.
      if (lease.phase === 'runs' && !confirmations.has(lease)) {
        confirmations.add(lease)
        process.confirmedAt.set(lease.id, this.#net.now())
        onMoment('lease confirmation', process)
      }
      return next()
    }
    const zone = plan.zones[replica]
    const versions = this.#rollout.plan.nodeVersions[replica]
    const node = await this.#net.node({
      name,
      ...(zone === undefined ? {} : { zone }),
      ...(versions === undefined ? {} : { versions }),
      ...(plan.hasMiddleware ? { use: [(_call, next) => next()], useOutgoing: [watchLeases] } : {}),
    })
    const process = new AppProcess(this.#world, node, replica)
    log(`${process.record.process} starts as replica ${replica}`)
    await process.start()
    if (this.#release !== undefined) await this.#joinRollout(process, this.#release)
    this.#running.add(process)
    if (this.#net.now() < this.#trafficEndsAt) this.#traffic.push(process.sendTraffic(this.#trafficEndsAt))
  }

  async #injectFault(isLongFreeze: boolean): Promise<void> {
    const { random, count, log } = this.#world
    await this.#net.sleep(2_000 * random())
    const aimedAt = random() < 0.7 ? await this.#aim() : undefined
    const free = [...this.#running].filter((each) => this.#isFree(each))
    if (free.length === 0) return
    const victim = aimedAt !== undefined && free.includes(aimedAt.process) ? aimedAt.process : pick(random, free)
    // A lease protects against partitions above all, so they get extra weight at its moments.
    const isLeasePartition = aimedAt?.moment.startsWith('lease') && random() < 0.6
    const fault = isLongFreeze ? 'freeze' : isLeasePartition ? 'partition' : pick(random, FAULTS)
    if (victim === aimedAt?.process) count(`aimed at: ${aimedAt.moment}`)
    count(`fault: ${fault}`)
    if (this.#release !== undefined && this.#without('old').length > 0 && this.#without('new').length > 0)
      count(`rollout: fault with mixed releases: ${fault}`)
    log(`FAULT: ${fault} of ${victim.record.process}`)
    if (fault === 'crash') await this.#crash(victim)
    else if (fault === 'freeze') await this.#freeze(victim, isLongFreeze)
    else if (fault === 'deploy') await this.#deploy(victim)
    else await this.#cut(victim, fault)
  }

  /** Resolves at a moment of some process, or up to one round trip later, while its message or the reply is in flight. */
  async #aim(): Promise<{ moment: Moment; process: AppProcess } | undefined> {
    const { plan, random } = this.#world
    // Leases have few messages, so they get extra weight, above all with a quorum. Only middleware can see them.
    const seesLeases = plan.hasMiddleware && this.#release === undefined // the rollout runs no jobs
    const isLease = seesLeases && random() < (plan.quorum === undefined ? 0.3 : 0.7)
    const moment = pick(
      random,
      MOMENTS.filter((each) => each.startsWith('lease') === isLease),
    )
    const process = await new Promise<AppProcess | undefined>((resolve) => {
      const hit = (found?: AppProcess): void => {
        this.#aims.delete(aim)
        resolve(found)
      }
      const aim = { moment, hit }
      this.#aims.add(aim)
      void this.#net.sleep(AIM_MS_MAX).then(() => hit())
    })
    if (random() < 0.4) await this.#net.sleep(2 * plan.latencyMs * random())
    return process === undefined ? undefined : { moment, process }
  }

  async #crash(victim: AppProcess): Promise<void> {
    this.#countStats(victim)
    this.#running.delete(victim)
    victim.recordExit('crash')
    this.#net.crash(victim.node)
    this.#recordOutage()
    await this.#restart(victim)
  }

  /** Starts the replacement of a process that has exited, sometimes under the same name. */
  async #restart({ replica, node }: AppProcess): Promise<void> {
    const { random } = this.#world
    await this.#net.sleep(500 * random())
    await this.#start(replica, random() < 0.3 ? node.name : undefined)
  }

  async #freeze(victim: AppProcess, isLong: boolean): Promise<void> {
    const { random, count, log } = this.#world
    const durationMs = isLong ? LONG_FREEZE_MS : 5_000 * random()
    victim.record.freezes.push({ from: this.#net.now(), to: this.#net.now() + durationMs })
    this.#taken.add(victim)
    this.#net.freeze(victim.node)
    await this.#net.sleep(durationMs)
    const isDead = ({ name, state }: { name: string; state: string }) => name === victim.node.name && state === 'dead'
    if (isLong && [...this.#running].some(({ node }) => node.members().some(isDead)))
      count('fault: freeze until declared dead')
    log(`${victim.record.process} thaws`)
    this.#net.thaw(victim.node)
    this.#taken.delete(victim)
  }

  async #cut(victim: AppProcess, fault: 'partition' | 'one-way cut'): Promise<void> {
    const net = this.#net
    const { plan, random, history, log } = this.#world
    const side = [...this.#running].filter((each) => each === victim || random() < 0.15)
    const clients = this.#users.flatMap(({ clientName }) => clientName ?? [])
    const inside = [...side.map(({ node }) => node.name), ...clients.filter(() => random() < 0.3)]
    const names = [...[...this.#running].map(({ node }) => node.name), ...clients]
    const outside = names.filter((name) => !inside.includes(name))
    const [from, to] = random() < 0.5 ? [inside, outside] : [outside, inside]
    const apply = (): void => (fault === 'partition' ? net.partition(inside) : net.cut(from, to))
    const durationMs = 8_000 * random()
    const period: Period = { from: net.now(), to: net.now() + durationMs }
    history.partitions.push({ from: period.from, to: period.to + AFTER_PARTITION_MS })
    if (fault === 'partition' && side.length < (plan.quorum ?? 0))
      for (const { record } of side) record.minorities.push(period)
    log(`the ${fault} drops packets from ${from} to ${to}`)
    this.#cuts.add(apply)
    apply()
    await net.sleep(durationMs)
    log(`the ${fault} heals`)
    this.#cuts.delete(apply)
    net.heal()
    for (const other of this.#cuts) other()
  }

  /** Replaces some or all processes, one or two at a time. Another deploy can run at the same time. */
  async #deploy(first: AppProcess): Promise<void> {
    const { random } = this.#world
    const others = shuffle(
      [...this.#running].filter((each) => each !== first),
      random,
    )
    const old = [first, ...others.slice(randomInt(random, others.length + 1))]
    const batchSize = pick(random, [1, 2])
    while (old.length > 0) {
      await Promise.all(old.splice(0, batchSize).map((each) => this.#replace(each)))
      await this.#net.sleep(300 + 500 * random())
    }
  }

  async #replace(old: AppProcess): Promise<void> {
    const { plan, random, count, log } = this.#world
    if (!this.#isFree(old)) return
    this.#taken.add(old)
    const startsFirst = this.#extraProcesses < plan.surge
    if (startsFirst) {
      this.#extraProcesses++
      await this.#start(old.replica)
      await this.#net.sleep(500 * random())
    }
    log(`${old.record.process} leaves`)
    if (this.#leaving++ > 0) count('fault: overlapping shutdowns')
    const closing = old.shutDown(pick(random, [0, 100, 1_000, 5_000]))
    this.#recordOutage()
    await closing
    log(`${old.record.process} has closed`)
    this.#leaving--
    this.#countStats(old)
    this.#running.delete(old)
    if (startsFirst) this.#extraProcesses--
    else await this.#restart(old)
  }

  #recordOutage(): void {
    if ([...this.#running].every(({ isStopping }) => isStopping)) this.#world.history.outages.push(this.#net.now())
  }

  #isFree(process: AppProcess): boolean {
    return this.#running.has(process) && !this.#taken.has(process)
  }

  #countStats({ node }: AppProcess): void {
    if (this.#release === undefined) this.counts['event handed over'] += node.inspect().events.handedOver
  }
}

function isUnfinished(job: Job): boolean {
  return job.retry ? !hasOutcome(job, 'succeeded', 'failed') : job.runs.length === 0
}

function* countersOf({ kind, answer, executors, handledAt, mustStayInZone }: AppOperation): Generator<Counter> {
  const isEvent = kind === 'event' || kind === 'retried event'
  const hasRun = executors.length > 0
  if (isEvent ? handledAt !== undefined : answer?.outcome === 'ok') yield `succeeded: ${kind as EndpointKind}`
  if (answer?.code === 'OVERLOADED') yield isEvent ? 'limit: held events' : 'call refused with OVERLOADED'
  if (answer?.code === 'DEADLINE_EXCEEDED') yield 'limit: deadline'
  if (isEvent && executors.length > 1) yield 'event redelivered'
  if (!isEvent && answer?.code === 'CANCELLED') yield 'call cancelled'
  if (!isEvent && answer?.code === 'CONNECTION_LOST' && hasRun) yield 'call lost its connection after it ran'
  if (mustStayInZone && hasRun) yield 'call kept in its zone'
}
