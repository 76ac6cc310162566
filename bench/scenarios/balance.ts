/**
 * Simulates load balancing in virtual time, with real nodes whose instances differ in speed, health, age, load or zone.
 * Each instance handles a few calls at a time and queues the rest, like a connection pool.
 */
import { type Random, randomInt, seededRandom } from '../../src/base/random.ts'
import type { SelectionPolicy } from '../../src/base/service-types.ts'
import type { CallCbOptions, ShoalNode } from '../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../src/testing/index.ts'

export const SITUATIONS = [
  'one slow',
  'one fails',
  'one new',
  'uneven callers',
  'varied times',
  'zones',
  'slow zone',
  'failing zone',
  'one busy zone',
  'idle nodes in a zone',
  'idle streams',
] as const
export type Situation = (typeof SITUATIONS)[number]

/**
 * The selection policies that are compared. `two by requests` picks two random instances and uses the one with fewer
 * in-flight calls from this caller, like Envoy's least-request policy.
 */
export const POLICIES = [
  'default',
  'random',
  'round-robin',
  'least-pending',
  'nearest',
  'key',
  'two by requests',
] as const
export type Policy = (typeof POLICIES)[number]

export interface BalanceRun {
  readonly situation: Situation
  readonly policy: Policy
  /** The length of the measurement, from the moment at which the situation begins. */
  readonly measuredMs: number
  readonly seed: number
}

export interface BalanceMetrics {
  /** Answered calls per second. */
  readonly perSecond: number
  /** `perSecond` as a fraction of the rate before the situation began. */
  readonly kept: number
  readonly p50Ms: number
  readonly p99Ms: number
  /** `failed`, `toSpecial` and `leftZone` are fractions of all calls, from 0 to 1. */
  readonly failed: number
  /** The fraction of calls sent to the instance or zone that the situation affects. */
  readonly toAffected: number
  readonly leftZone: number
  /** The calls of the busiest instance, divided by the mean. */
  readonly busiest: number
}

interface Plan {
  readonly instances: number
  /** The number of calls that an instance handles concurrently. */
  readonly concurrency: number
  readonly workMs: (random: Random) => number
  /**
   * Each caller runs either a closed loop of `users` who pause after each answer, or an open loop with a fixed mean
   * rate.
   */
  readonly callers: readonly ({ readonly users: number; readonly pauseMs: number } | { readonly perSecond: number })[]
  /** What happens to the last instance or, with zones, to all instances in the zone of the last instance. */
  readonly change?: 'slow' | 'fails' | 'starts'
  readonly isZoned?: true
  /** Nodes in the first zone that never call the service. */
  readonly idleNodes?: number
  /** Streams that the first caller opens before the last instance starts. They send one item and then stay idle. */
  readonly idleStreams?: number
}

const SLOWER = 150
const WARMUP_MS = 2_000
/** Callers have known the other instances for at least this long when the new instance starts. */
const SETTLED_MS = 12_000
const COLD = { calls: 100, ms: 200 }
const ZONES = 3

const steady =
  (ms: number): Plan['workMs'] =>
  () =>
    ms
/** A log-normal service time with a mean of 20 ms and a standard deviation of twice the mean. */
const varied: Plan['workMs'] = (random) => {
  const normal = Math.sqrt(-2 * Math.log(1 - random())) * Math.cos(2 * Math.PI * random())
  return 20 * Math.exp(1.27 * normal - 1.27 ** 2 / 2)
}
const even = (count: number, perSecond: number): Plan['callers'] =>
  Array.from({ length: count }, () => ({ perSecond: perSecond / count }))

const PLANS: Readonly<Record<Situation, Plan>> = {
  'one slow': {
    instances: 3,
    concurrency: 1_000,
    workMs: steady(20),
    callers: [{ users: 50, pauseMs: 0 }],
    change: 'slow',
  },
  'one fails': {
    instances: 3,
    concurrency: 1_000,
    workMs: steady(50),
    callers: [{ users: 20, pauseMs: 20 }],
    change: 'fails',
  },
  'one new': { instances: 4, concurrency: 8, workMs: steady(20), callers: even(2, 400), change: 'starts' },
  'uneven callers': {
    instances: 3,
    concurrency: 4,
    workMs: steady(20),
    callers: [{ perSecond: 300 }, ...even(3, 60)],
  },
  'varied times': { instances: 3, concurrency: 4, workMs: varied, callers: even(4, 0.7 * 3 * 4 * 50) },
  zones: { instances: 11, concurrency: 4, workMs: steady(20), callers: even(6, 1_100), isZoned: true },
  'slow zone': {
    instances: 6,
    concurrency: 1_000,
    workMs: steady(20),
    callers: even(3, 300),
    change: 'slow',
    isZoned: true,
  },
  'failing zone': {
    instances: 6,
    concurrency: 8,
    workMs: steady(20),
    callers: even(3, 150),
    change: 'fails',
    isZoned: true,
  },
  'one busy zone': {
    instances: 6,
    concurrency: 5,
    workMs: steady(50),
    callers: [{ perSecond: 300 }, ...even(2, 20)],
    isZoned: true,
  },
  'idle nodes in a zone': {
    instances: 6,
    concurrency: 8,
    workMs: steady(20),
    callers: even(3, 300),
    isZoned: true,
    idleNodes: 6,
  },
  'idle streams': { instances: 4, concurrency: 4, workMs: steady(20), callers: even(1, 400), idleStreams: 300 },
}

const zoneOption = ({ isZoned }: Plan, index: number): { zone?: string } => (isZoned ? { zone: zoneOf(index) } : {})
const zoneOf = (index: number): string => `zone-${index % ZONES}`

export async function runBalance({ situation, policy, measuredMs, seed }: BalanceRun): Promise<BalanceMetrics> {
  const plan = PLANS[situation]
  await using network = createTestNetwork({ seed, latencyMs: 0.25 })
  const random = seededRandom(seed)
  const callees: Callee[] = []
  const addCallee = async (): Promise<void> => {
    const index = callees.length
    const callee = new Callee(network, plan)
    callees.push(callee)
    const node = await network.node({ name: `callee-${index}`, ...zoneOption(plan, index) })
    await node.provide('shop', {
      get: (workMs: number) => callee.serve(workMs).then(() => index),
      async *follow() {
        yield index
        await new Promise(() => {})
      },
    })
  }
  const last = plan.instances - 1
  const isAffected = (index: number): boolean => (plan.isZoned ? zoneOf(index) === zoneOf(last) : index === last)
  const startsLate = plan.change === 'starts' || plan.idleStreams !== undefined
  while (callees.length < plan.instances - (startsLate ? 1 : 0)) await addCallee()
  for (let i = 0; i < (plan.idleNodes ?? 0); i++) await network.node({ name: `idle-${i}`, ...zoneOption(plan, 0) })
  const callers: Caller[] = []
  for (const [index] of plan.callers.entries()) {
    const node = await network.node({ name: `caller-${index}`, ...zoneOption(plan, index) })
    callers.push(new Caller({ network, node, policy, workMs: plan.workMs, random, seed, index }))
  }
  await network.settled()
  if (plan.idleStreams !== undefined) {
    await network.run((callers[0] as Caller).openStreams(plan.idleStreams))
    await addCallee()
    await network.settled()
  }
  const end = new AbortController()
  for (const [index, caller] of callers.entries())
    caller.start(plan.callers[index] as Plan['callers'][number], end.signal)
  await network.advance(plan.change === 'starts' ? SETTLED_MS : WARMUP_MS)
  for (const caller of callers) caller.calls = []
  await network.advance(WARMUP_MS)
  const before = callers.flatMap(({ calls }) => calls).filter(({ to }) => to !== undefined).length
  for (const caller of callers) caller.calls = []
  const served = callees.map(({ count }) => count)
  if (plan.change === 'starts') await addCallee()
  for (const [index, callee] of callees.entries()) if (isAffected(index)) callee.change = plan.change
  const from = network.now()
  await network.advance(measuredMs)
  const seconds = (network.now() - from) / 1_000
  end.abort()
  const calls = callers.flatMap((caller) => caller.calls)
  const answered = calls.filter(({ to }) => to !== undefined)
  const times = answered.map(({ ms }) => ms).sort((a, b) => a - b)
  const counts = callees.map(({ count }, index) => count - (served[index] ?? 0))
  const sum = counts.reduce((total, count) => total + count, 0)
  const away = calls.filter(({ to, from }) => to !== undefined && zoneOf(to) !== zoneOf(from))
  return {
    // A backlog from before the measurement would make an overloaded policy look faster than the traffic.
    perSecond: answered.filter(({ at }) => at >= from).length / seconds,
    kept: answered.length / seconds / ((1_000 * before) / WARMUP_MS),
    p50Ms: times[Math.floor(times.length * 0.5)] ?? 0,
    p99Ms: times[Math.floor(times.length * 0.99)] ?? 0,
    failed: 1 - answered.length / calls.length,
    toAffected: counts.reduce((total, count, index) => total + (isAffected(index) ? count : 0), 0) / sum,
    leftZone: away.length / calls.length,
    busiest: (Math.max(...counts) * counts.length) / sum,
  }
}

class Callee {
  change: Plan['change']
  count = 0
  readonly #network: TestNetwork
  readonly #plan: Plan
  readonly #waiting: (() => void)[] = []
  #running = 0

  constructor(network: TestNetwork, plan: Plan) {
    this.#network = network
    this.#plan = plan
  }

  async serve(workMs: number): Promise<void> {
    const nth = this.count++
    if (this.change === 'fails') throw new Error('no database')
    if (this.#running >= this.#plan.concurrency) await new Promise<void>((resolve) => void this.#waiting.push(resolve))
    else this.#running++
    const isCold = this.change === 'starts' && nth < COLD.calls
    await this.#network.sleep(workMs * (this.change === 'slow' ? SLOWER : 1) + (isCold ? COLD.ms : 0))
    const next = this.#waiting.shift()
    if (next === undefined) this.#running--
    else next()
  }
}

interface CallerParts {
  readonly network: TestNetwork
  readonly node: ShoalNode
  readonly policy: Policy
  readonly workMs: Plan['workMs']
  /** The random source for choosing an instance. */
  readonly random: Random
  readonly seed: number
  readonly index: number
}

interface CallSeen {
  readonly at: number
  readonly ms: number
  /** The indices of the caller and of the instance. `to` is undefined for a failed call. */
  readonly from: number
  readonly to: number | undefined
}

class Caller {
  calls: CallSeen[] = []
  readonly #parts: CallerParts
  /** The in-flight calls by node, for the `two by requests` policy. */
  readonly #running = new Map<string, number>()
  /** Keeps the streams referenced, so that garbage collection does not end them. */
  readonly #streams: AsyncIterator<unknown>[] = []

  constructor(parts: CallerParts) {
    this.#parts = parts
  }

  async openStreams(count: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      const [chosen, options] = this.#options()
      if (chosen !== undefined) this.#running.set(chosen, (this.#running.get(chosen) ?? 0) + 1)
      const stream = this.#parts.node.streamCb('shop', 'follow', [], { ...options, timeout: Number.POSITIVE_INFINITY })
      const reader = stream[Symbol.asyncIterator]()
      this.#streams.push(reader)
      await reader.next()
    }
  }

  start(load: Plan['callers'][number], end: AbortSignal): void {
    const { network, workMs } = this.#parts
    // A separate random source gives every policy the same calls at the same times.
    const random = seededRandom(this.#parts.index + 1_000 * this.#parts.seed)
    const pause = (): number => ('users' in load ? load.pauseMs : (-Math.log(1 - random()) * 1_000) / load.perSecond)
    const go = async (): Promise<void> => {
      while (!end.aborted) {
        const call = this.#call(workMs(random))
        if ('users' in load) await call
        const ms = pause()
        if (ms > 0) await network.sleep(ms)
      }
    }
    for (let i = 0; i < ('users' in load ? load.users : 1); i++) void go().catch(() => {}) // The loop fails when the network closes.
  }

  async #call(workMs: number): Promise<void> {
    const { network, node, index: from } = this.#parts
    const at = network.now()
    const [chosen, options] = this.#options()
    if (chosen !== undefined) this.#running.set(chosen, (this.#running.get(chosen) ?? 0) + 1)
    const to = await node.callCb<number>('shop', 'get', [workMs], options).catch(() => undefined)
    if (chosen !== undefined) this.#running.set(chosen, (this.#running.get(chosen) ?? 0) - 1)
    this.calls.push({ at, ms: network.now() - at, from, to })
  }

  #options(): [chosen: string | undefined, options: CallCbOptions] {
    const { node, policy, random } = this.#parts
    if (policy === 'default') return [undefined, {}]
    if (policy === 'key') return [undefined, { key: `${random()}` }]
    if (policy !== 'two by requests') return [undefined, { policy: policy satisfies SelectionPolicy }]
    const nodes = node.getNodes('shop')
    const [first] = nodes.splice(randomInt(random, nodes.length), 1) as [string]
    const second = nodes[randomInt(random, nodes.length)] ?? first
    const chosen = (this.#running.get(second) ?? 0) < (this.#running.get(first) ?? 0) ? second : first
    return [chosen, { nodes: [chosen] }]
  }
}
