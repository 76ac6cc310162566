/**
 * Runs a workload on real nodes in virtual time, and records the outcome of each request. Every random number is a
 * function of the seed and of the request that uses it. Two runs of a workload therefore see the same arrivals and the
 * same latency draws, whatever the nodes do.
 */
import { seededRandom } from '../../../src/base/random.ts'
import { currentCall, isRpcError } from '../../../src/index.ts'
import {
  createTestNetwork,
  type ShoalNode,
  type TestNetwork,
  type TestNodeOptions,
} from '../../../src/testing/index.ts'
import { EMPTY, RunningFleet } from './workload-fleet.ts'
import type { Fleet } from './workload-fleet-plan.ts'
import { capacityPerMs, durationMs, factorAt, idleResponseMs, type Workload } from './workload-plan.ts'

type CallOptions = NonNullable<Parameters<ShoalNode['remote']>[3]>

/** The settings whose effect a run measures. They apply to all nodes and all calls. */
export interface Policy {
  readonly node?: TestNodeOptions
  readonly call?: CallOptions
  /** The seed of the nodes' own random numbers. Default: the seed of the workload. */
  readonly networkSeed?: number
}

export interface Outcome {
  readonly id: number
  /** When the request started, since the start of the traffic. */
  readonly atMs: number
  readonly tookMs: number
  /** The error code and `executed` of a failed request. */
  readonly error: string | undefined
  /** With a fleet, the instances on which the handler ran. */
  readonly ranOn?: readonly number[]
  /** With a fleet, whether the request reached an instance outside its caller's zone. */
  readonly leftZone?: boolean
}

/** Each source of requests, such as a worker or a burst, has a range of this many IDs. */
const IDS_PER_SOURCE = 100_000
/** The ranges before this one belong to the open loop and the bursts. */
const FIRST_WORKER_SOURCE = 10
/** Long tails end at this multiple of the mean, so that an undisturbed call fits its timeout. */
const TAIL_MAX = 8

/** The purposes of a request's random numbers. The latency draws use the numbers from `LATENCY` on. */
const [KEY, PAUSE, LATENCY] = [0, 1, 2]
/** The draws for the failures of instances use the numbers from this one downward. */
const FAILURE = -1
const IMPATIENCE = -1_000

export const DISTRIBUTIONS: Record<Workload['distribution'], (random: () => number) => number> = {
  narrow: (random) => 0.9 + 0.2 * random(),
  uniform: (random) => 0.5 + random(),
  exponential: (random) => -Math.log(1 - random()),
  'log-normal': (random) => Math.exp(Math.sqrt(-2 * Math.log(1 - random())) * Math.cos(2 * Math.PI * random()) - 0.5),
  bimodal: (random) => (random() < 0.1 ? 5.5 : 0.5) * (0.9 + 0.2 * random()),
}

/** Runs the workload, and returns the outcomes in the order in which the requests ended. */
export async function runWorkload(workload: Workload, policy: Policy): Promise<Outcome[]> {
  const net = createTestNetwork({ seed: policy.networkSeed ?? workload.seed, latencyMs: 0.5 })
  const run = new Run(net, workload, policy)
  try {
    return await run.finish()
  } finally {
    run.fleet?.close()
    await net.close()
  }
}

/** A connection pool, which serves its waiters in order of arrival. */
export class Pool {
  readonly #waiting: (() => void)[] = []
  #free: number

  constructor(size: number) {
    this.#free = size
  }

  async use(work: () => Promise<void> | undefined): Promise<void> {
    if (this.#free > 0) this.#free--
    else await new Promise<void>((resolve) => this.#waiting.push(resolve))
    await work()
    const next = this.#waiting.shift()
    if (next === undefined) this.#free++
    else next()
  }
}

class Run {
  readonly fleet: RunningFleet | undefined
  readonly #net: TestNetwork
  readonly #workload: Workload
  readonly #policy: Policy
  readonly #requestsPerMs: number
  readonly #durationMs: number
  readonly #lock = new Pool(1)
  readonly #outcomes: Outcome[] = []
  /** How often each part of each request has run. A hedge or a retry gets a latency draw of its own. */
  readonly #executions = new Map<string, number>()
  #callers: ShoalNode[] = []
  #startMs = 0

  constructor(net: TestNetwork, workload: Workload, policy: Policy) {
    this.#net = net
    this.#workload = workload
    this.#policy = policy
    this.#requestsPerMs = workload.utilization * capacityPerMs(workload)
    this.#durationMs = durationMs(workload)
    this.fleet = workload.fleet && this.#createFleet(workload.fleet)
  }

  async finish(): Promise<Outcome[]> {
    this.#callers = await (this.fleet?.deploy() ?? this.#deploy())
    this.#startMs = this.#net.now()
    const { loop, timeoutMs } = this.#workload
    const traffic = loop.kind === 'open' ? this.#runOpenLoop() : this.#runClosedLoop(loop)
    const all = Promise.all([traffic, ...this.#runBurstsAndPauses(), ...(this.fleet?.runOutages() ?? [])])
    await this.#net.advance(this.#durationMs) // Cheaper than `run`, which polls.
    await this.#net.run(all, { timeout: 10 * timeoutMs })
    if (this.fleet === undefined) return this.#outcomes
    const { ranOn, leftZone } = this.fleet
    return this.#outcomes.map((each) => ({ ...each, ranOn: ranOn.get(each.id) ?? [], leftZone: leftZone.has(each.id) }))
  }

  #createFleet(fleet: Fleet): RunningFleet {
    const { instances, resource, slots } = this.#workload
    const shared = resource === 'shared pool' ? new Pool(slots * instances) : undefined
    return new RunningFleet({
      workload: { ...this.#workload, fleet },
      net: this.#net,
      nodeOptions: this.#policy.node,
      now: () => this.#now(),
      draw: (id, instance) => this.#randomOf(id, FAILURE - instance)(),
      createWork: () => {
        const pool = resource === 'pool' ? new Pool(slots) : shared
        return (id, factor) => this.#work(pool, id, 0, factor)
      },
    })
  }

  /** Returns the callers. */
  async #deploy(): Promise<ShoalNode[]> {
    const { instances, callers, topology, resource, slots, backendCalls } = this.#workload
    const shared = resource === 'shared pool' ? new Pool(slots * instances) : undefined
    for (const node of await this.#startNodes('backend', instances)) {
      const pool = resource === 'pool' ? new Pool(slots) : shared
      const get = async (id: number, part: number): Promise<void> => {
        await this.#work(pool, id, part)
        if (topology === 'cycle' && part === 0) await node.remote('relay', 'get', [id], { ...this.#policy.call })
      }
      await this.#net.run(node.provide('backend', { get }))
    }
    const parts = topology === 'cycle' ? [1] : Array.from({ length: backendCalls }, (_, part) => part)
    for (const node of await this.#startNodes('relay', topology === 'direct' ? 0 : 1)) {
      const options = { ...this.#repeatOptions(), ...this.#policy.call }
      const get = async (id: number): Promise<void> => {
        await Promise.all(parts.map((part) => node.remote('backend', 'get', [id, part], options)))
      }
      await this.#net.run(node.provide('relay', { get }))
    }
    const nodes = await this.#startNodes('caller', callers)
    await this.#net.settled()
    return nodes
  }

  async #startNodes(role: string, count: number): Promise<ShoalNode[]> {
    const nodes: ShoalNode[] = []
    while (nodes.length < count) {
      const node = await this.#net.node({ ...this.#policy.node, name: `${role}-${nodes.length}` })
      node.on('fault', () => {}) // Handlers that outlive their calls are expected, and would print a warning.
      nodes.push(node)
    }
    return nodes
  }

  /** The options of the innermost calls. */
  #repeatOptions(): CallOptions {
    const { repeats, latencyMs, fleet } = this.#workload
    if (repeats === 'hedged') return { idempotent: true, hedge: Math.ceil(3 * latencyMs) }
    if (repeats === 'retried') return { idempotent: true, retries: { error: 2 } }
    return fleet?.isIdempotent === true ? { idempotent: true } : {}
  }

  #impatienceOptions(id: number): CallOptions {
    const { impatience } = this.#workload
    if (impatience === undefined || this.#randomOf(id, IMPATIENCE)() >= impatience.share) return {}
    if (impatience.kind === 'mixed timeouts') return { timeout: impatience.afterMs }
    const user = new AbortController()
    void this.#net.sleep(impatience.afterMs).then(() => user.abort())
    return { signal: user.signal }
  }

  async #work(pool: Pool | undefined, id: number, part: number, factor = (): number => 1): Promise<void> {
    const { slowKey, timeoutMs, latencyMs, distribution, skipsCancelled } = this.#workload
    const signal = skipsCancelled ? currentCall()?.signal : undefined
    const wait = (ms: () => number) => (): Promise<void> | undefined => {
      return signal?.aborted === true ? undefined : this.#net.sleep(this.#stallMs() + ms() * factor())
    }
    if (slowKey !== undefined && part === 0 && this.#randomOf(id, KEY)() < slowKey.share) {
      if (slowKey.kind === 'slow') return wait(() => slowKey.timeouts * timeoutMs)()
      const holdMs = Math.min(timeoutMs / 2, slowKey.load / (slowKey.share * this.#requestsPerMs))
      return this.#lock.use(wait(() => holdMs))
    }
    const query = wait(() => {
      const execution = this.#executions.get(`${id} ${part}`) ?? 0
      this.#executions.set(`${id} ${part}`, execution + 1)
      const draw = DISTRIBUTIONS[distribution](this.#randomOf(id, LATENCY + part + 100 * execution))
      return latencyMs * Math.min(TAIL_MAX, draw) * factorAt(this.#workload, 'latency', this.#now())
    })
    return pool === undefined ? query() : pool.use(query)
  }

  /** The time until a stalled dependency resumes. */
  #stallMs(): number {
    let longestMs = 0
    for (const each of this.#workload.disturbances) {
      if (each.kind === 'pause' && each.of === 'dependency' && each.atMs <= this.#now())
        longestMs = Math.max(longestMs, each.atMs + each.forMs - this.#now())
    }
    return longestMs
  }

  /** Sends one request, and returns whether it was answered. */
  async #request(id: number, caller: number): Promise<boolean> {
    const { topology, repeats, hasDefaultTimeout, timeoutMs } = this.#workload
    const node = this.#callers[caller % this.#callers.length] as ShoalNode
    const service = topology === 'direct' || topology === 'cycle' ? 'backend' : 'relay'
    const options = {
      ...(hasDefaultTimeout ? {} : { timeout: timeoutMs }),
      ...(topology === 'direct' ? this.#repeatOptions() : {}),
      ...this.#impatienceOptions(id),
      ...this.#policy.call,
    }
    const atMs = this.#now()
    let error: string | undefined
    for (let triesLeft = repeats === 'retried by the application' ? 3 : 1; triesLeft > 0; triesLeft--) {
      error = await node.remote(service, 'get', [id, 0], options).then(describeAnswer, describeFailure)
      if (error === undefined || options.signal?.aborted === true) break
      if (triesLeft > 1) await this.#net.sleep(timeoutMs / 10)
    }
    this.#outcomes.push({ id, atMs, tookMs: this.#now() - atMs, error })
    return error === undefined
  }

  async #runOpenLoop(): Promise<void> {
    const random = this.#randomOf(-1, PAUSE)
    const requests: Promise<boolean>[] = []
    for (let atMs = 0; atMs < this.#durationMs;) {
      await this.#sleepUntil(atMs)
      requests.push(this.#request(requests.length, Math.floor(random() * this.#callers.length)))
      atMs += -Math.log(1 - random()) / (this.#requestsPerMs * factorAt(this.#workload, 'traffic', atMs))
    }
    await Promise.all(requests)
  }

  /** More traffic means more workers. */
  async #runClosedLoop({ kind, periodMs, backoffMs }: Exclude<Workload['loop'], { kind: 'open' }>): Promise<void> {
    const { resource, timeoutMs, disturbances } = this.#workload
    const responseMs = idleResponseMs(this.#workload)
    const thinkMs = kind === 'closed' ? Math.max(0, periodMs - responseMs) : 0
    const isQueued = kind === 'saturating' && resource !== 'plain wait'
    const normal = Math.max(1, this.#requestsPerMs * (isQueued ? periodMs : thinkMs + responseMs))
    const runWorker = async (worker: number): Promise<void> => {
      const random = this.#randomOf(-2 - worker, PAUSE)
      let id = (FIRST_WORKER_SOURCE + worker) * IDS_PER_SOURCE
      await this.#net.sleep(random() * periodMs)
      while (this.#now() < this.#durationMs) {
        if (worker >= Math.round(normal * factorAt(this.#workload, 'traffic', this.#now()))) {
          await this.#net.sleep(timeoutMs / 4)
          continue
        }
        const pauseMs = (await this.#request(id++, worker)) ? thinkMs : backoffMs
        const jitter = 0.5 + this.#randomOf(id, PAUSE)()
        if (pauseMs > 0) await this.#net.sleep(pauseMs * jitter)
      }
    }
    const peak = Math.max(
      1,
      ...disturbances.map((each) => ('riseMs' in each && each.of === 'traffic' ? each.factor : 1)),
    )
    await Promise.all(Array.from({ length: Math.round(normal * peak) }, (_, worker) => runWorker(worker)))
  }

  #runBurstsAndPauses(): Promise<void>[] {
    return this.#workload.disturbances.map(async (each, index) => {
      await this.#sleepUntil(each.atMs)
      if (each.kind === 'burst') {
        const length = Math.ceil(each.workMs * capacityPerMs(this.#workload))
        await Promise.all(Array.from({ length }, (_, n) => this.#request((1 + index) * IDS_PER_SOURCE + n, 0)))
      } else if (each.kind === 'pause' && each.of === 'process') {
        this.#net.freeze('backend-0')
        await this.#net.sleep(each.forMs)
        this.#net.thaw('backend-0')
      }
    })
  }

  #randomOf(id: number, purpose: number): () => number {
    const mix = (sum: number, value: number): number => Math.imul(sum ^ (sum >>> 15) ^ value, 0x85ebca6b)
    return seededRandom(mix(mix(mix(0, this.#workload.seed), id), purpose))
  }

  #now(): number {
    return this.#net.now() - this.#startMs
  }

  #sleepUntil(atMs: number): Promise<void> {
    return this.#net.sleep(Math.max(0, atMs - this.#now()))
  }
}

function describeAnswer(answer: unknown): string | undefined {
  return answer === EMPTY ? EMPTY : undefined
}

/** Any error other than a failed call is a bug in the simulation, and ends the run. */
export function describeFailure(error: unknown): string {
  if (!isRpcError(error) || error.code === 'INVALID_ARGUMENT') throw error
  if (error.remote?.code === 'OVERLOADED') return `inner OVERLOADED/${error.executed}`
  return `${error.code}/${error.executed}`
}
