/**
 * Causes events in a cluster of real processes, and measures when each process observes them. An event starts only when
 * all gossip queues are empty, so that it cannot piggyback on the packets of an earlier event. Times are taken on the
 * machine's monotonic clock, from just before the action until the event fires in the observer's process.
 */
import { realisticServices } from '../../harness/realistic-services.ts'
import { type Random, randomInt, seededRandom } from '../../src/base/random.ts'
import { machineMs } from '../lib/clock.ts'
import type { ProcessCluster, ProcessSettings } from '../lib/cluster.ts'
import type { Times } from '../lib/propagation.ts'
import type { ServiceChange, Usage } from '../lib/protocol.ts'
import type { Worker } from '../lib/worker-process.ts'

export interface ConvergenceSink {
  readonly step: (what: string) => void
  readonly propagation: (row: string, times: Times) => void
  /** Records a duration measured inside a single process. */
  readonly duration: (row: string, ms: number) => void
  readonly cost: (row: string, cost: Cost) => void
  readonly miss: (what: string) => void
}

/** Means over the processes that ran during the whole event. */
export interface Cost {
  readonly packetsPerSecond: number
  readonly bytesPerSecond: number
  readonly cpuMsPerSecond: number
  readonly rssBytes: number
}

const UPDATE_LIMIT_MS = 10_000
const DEATH_LIMIT_MS = 90_000
const START_LIMIT_MS = 60_000
const IDLE_SAMPLE_MS = 2_000
/** A process must survive a pause of this length without being declared dead. */
const STOPPED_MS = 10_000
/**
 * A process must run for some seconds before other nodes monitor it and stop attributing its unresponsiveness to a slow
 * start.
 */
export const SETTLED_MS = 8_000

/** Returns the names of the 1 to 15 services of a realistic process. */
export function realisticNames(random: Random): string[] {
  return realisticServices(random).map(({ service }) => service)
}

/** Starts the seed, and then all other processes at once. Each provides realistic services and one of its own. */
export async function coldStart(cluster: ProcessCluster, nodes: number, sink: ConvergenceSink): Promise<void> {
  const random = seededRandom(nodes)
  sink.step(`cold start of ${nodes} processes`)
  const settings: ProcessSettings = {
    servicesOf: (name) => [`service-of-${name}`, ...realisticNames(random)],
    expected: nodes,
  }
  const seed = await cluster.add(settings)
  const others = Array.from({ length: nodes - 1 }, () => cluster.add(settings))
  const starts = [seed, ...(await Promise.all(others))]
  const lastStart = Math.max(...starts.map(({ started }) => started.calledAt))
  const times = await observe(cluster.workers, 'complete', { since: 0, limitMs: START_LIMIT_MS })
  sink.propagation('cold start: sees all', since(lastStart, times))
}

export async function idleCost(cluster: ProcessCluster, row: string, sink: ConvergenceSink): Promise<void> {
  sink.step(row)
  await settle(cluster, sink)
  const workers = cluster.workers
  const before = await cluster.usage(workers)
  await new Promise((resolve) => setTimeout(resolve, IDLE_SAMPLE_MS))
  sink.cost(row, costOf(before, await cluster.usage(workers)))
}

/**
 * Measures the life cycle of a new node. The node joins with one service, provides a second service, updates and pauses
 * the second, withdraws the first, and leaves.
 */
export async function lifeCycle(cluster: ProcessCluster, services: number, sink: ConvergenceSink): Promise<void> {
  const newNode = await join(cluster, services, sink)
  const observers = cluster.others(newNode)
  const [newService, initialService] = [`late-${newNode.name}`, initialServiceOf(newNode.name)]
  const change = (kind: ServiceChange, row: string, service: string, what: string): Promise<void> =>
    measureEvent(cluster, row, sink, async () => {
      const at = await newNode.request('service', kind, service)
      const limits = { since: at, limitMs: UPDATE_LIMIT_MS }
      sink.propagation(row, since(at, await observe(observers, `${what} ${service}`, limits)))
      if (kind !== 'provide') return
      sink.propagation(
        'service provided: called from',
        since(at, await observe(observers, `called ${service}`, limits)),
      )
    })
  await change('provide', 'service provided', newService, 'up')
  await change('meta', 'service meta changed', newService, 'update')
  await change('pause', 'service paused', newService, 'down')
  await change('withdraw', 'service withdrawn', initialService, 'down')
  await leave(cluster, newNode, sink)
}

/**
 * Names the service that a node joins with. That service is the one withdrawn, because withdrawing a paused service
 * causes no event.
 */
function initialServiceOf(name: string): string {
  return `brought-by-${name}`
}

export async function join(cluster: ProcessCluster, services: number, sink: ConvergenceSink): Promise<Worker> {
  let joined: Worker | undefined
  await measureEvent(cluster, 'join', sink, async (observers) => {
    const { worker, started } = await cluster.add({ servicesOf: (name) => [initialServiceOf(name)] })
    const limits = { since: started.calledAt, limitMs: UPDATE_LIMIT_MS }
    sink.propagation('join', since(started.calledAt, await observe(observers, `join ${worker.name}`, limits)))
    sink.duration('join: createNode resolves', started.readyAt - started.calledAt)
    if (started.servicesSeen < services)
      sink.miss(`a new node saw ${started.servicesSeen} of at least ${services} services when createNode resolved`)
    joined = worker
  })
  if (joined === undefined) throw new Error('no node joined')
  return joined
}

/**
 * Starts a process that provides realistic services as soon as it has joined, and measures the time from its first
 * `provide` until each process lists them all. The process then leaves.
 */
export async function newServices(cluster: ProcessCluster, random: Random, sink: ConvergenceSink): Promise<void> {
  const row = 'new process: services listed'
  const services = realisticNames(random)
  sink.step(row)
  const observers = cluster.workers
  const { worker } = await cluster.add()
  const at = Math.min(...(await Promise.all(services.map((service) => worker.request('service', 'provide', service)))))
  const limits = { since: at, limitMs: UPDATE_LIMIT_MS }
  const byService = await Promise.all(services.map((service) => observe(observers, `up ${service}`, limits)))
  const lastOf = (times: Times): number | undefined =>
    times.includes(undefined) ? undefined : Math.max(...(times as number[]))
  const times = observers.map((_observer, i) => lastOf(byService.map((each) => each[i])))
  sink.propagation(row, since(at, times))
  await settle(cluster, sink)
  await leave(cluster, worker, sink)
}

export async function leave(cluster: ProcessCluster, worker: Worker, sink: ConvergenceSink): Promise<void> {
  await measureEvent(cluster, 'graceful leave', sink, async () => {
    const others = cluster.others(worker)
    const at = await worker.request('leave')
    const seen = await observe(others, `leave ${worker.name}`, { since: at, limitMs: UPDATE_LIMIT_MS })
    sink.propagation('graceful leave', since(at, seen))
    await worker.stop()
    cluster.forget(worker)
  })
}

/** Kills a random process with SIGKILL, and starts a replacement afterwards. */
export async function kill(
  cluster: ProcessCluster,
  random: Random,
  sink: ConvergenceSink,
  onVictim: (name: string) => void,
): Promise<void> {
  const victim = pickVictim(cluster, random)
  onVictim(victim.name)
  await measureEvent(cluster, 'kill -9', sink, async () => {
    const others = cluster.others(victim)
    const at = victim.kill()
    const limits = { since: at, limitMs: DEATH_LIMIT_MS }
    sink.propagation('kill -9: dead', since(at, await observe(others, `dead ${victim.name}`, limits)))
    cluster.forget(victim)
  })
  await cluster.add()
}

/**
 * Freezes a process until all others suspect it, and for at least `STOPPED_MS`. Then resumes the process and waits
 * until all others see it alive.
 */
export async function freezeAndResume(cluster: ProcessCluster, random: Random, sink: ConvergenceSink): Promise<void> {
  const victim = pickVictim(cluster, random)
  await new Promise((resolve) => setTimeout(resolve, SETTLED_MS))
  await measureEvent(cluster, 'freeze', sink, async () => {
    const at = await victim.freeze()
    const limits = { since: at, limitMs: DEATH_LIMIT_MS }
    sink.propagation('freeze: suspected', since(at, await observe(cluster.workers, `suspect ${victim.name}`, limits)))
    await new Promise((resolve) => setTimeout(resolve, Math.max(0, at + STOPPED_MS - machineMs())))
  })
  await measureEvent(cluster, 'resume', sink, async (observers) => {
    const at = victim.resume()
    const limits = { since: at, limitMs: DEATH_LIMIT_MS }
    sink.propagation('resume: alive again', since(at, await observe(observers, `alive ${victim.name}`, limits)))
  })
}

/** Counts the `dead` events for nodes that were not killed. */
export function falseDeaths(workers: readonly Worker[], killed: ReadonlySet<string>): number {
  const isFalse = (what: string): boolean => what.startsWith('dead ') && !killed.has(what.slice('dead '.length))
  return workers.reduce((sum, { observations }) => sum + observations.filter(({ what }) => isFalse(what)).length, 0)
}

/** Never picks the seed, which replacement processes need in order to join. */
function pickVictim(cluster: ProcessCluster, random: Random): Worker {
  const candidates = cluster.workers.slice(1)
  const victim = candidates[randomInt(random, candidates.length)]
  if (victim === undefined) throw new Error('the cluster has no process besides the seed')
  return victim
}

/** Runs an event in an idle cluster, and records its cost until the gossip queues are empty again. */
export async function measureEvent(
  cluster: ProcessCluster,
  row: string,
  sink: ConvergenceSink,
  happen: (observers: readonly Worker[]) => Promise<void>,
): Promise<void> {
  sink.step(row)
  const observers = cluster.workers
  const before = await cluster.usage(observers)
  await happen(observers)
  await settle(cluster, sink)
  const stayed = observers.map((worker) => worker.isResponsive)
  const after = await cluster.usage(observers.filter((_worker, i) => stayed[i]))
  sink.cost(
    row,
    costOf(
      before.filter((_usage, i) => stayed[i]),
      after,
    ),
  )
}

async function settle(cluster: ProcessCluster, sink: ConvergenceSink): Promise<void> {
  if (!(await cluster.waitForIdleGossip())) sink.miss('gossip did not settle, so it overlaps the next event')
}

function costOf(before: readonly Usage[], after: readonly Usage[]): Cost {
  const rate = (of: (usage: Usage) => number): number => {
    const rates = after.map((later, i) => {
      const earlier = before[i] as Usage
      return (of(later) - of(earlier)) / ((later.at - earlier.at) / 1_000)
    })
    return rates.reduce((sum, value) => sum + value, 0) / rates.length
  }
  return {
    packetsPerSecond: rate((usage) => usage.packetsSent),
    bytesPerSecond: rate((usage) => usage.bytesSent),
    cpuMsPerSecond: rate((usage) => usage.cpuMs),
    rssBytes: after.reduce((sum, usage) => sum + usage.rssBytes, 0) / after.length,
  }
}

export interface Limits {
  readonly since: number
  readonly limitMs: number
}

export function observe(observers: readonly Worker[], what: string, { since: from, limitMs }: Limits): Promise<Times> {
  const untilMs = machineMs() + limitMs
  return Promise.all(observers.map((observer) => observer.observedAt(what, from, untilMs)))
}

export function since(at: number, times: Times): Times {
  return times.map((time) => (time === undefined ? undefined : time - at))
}
