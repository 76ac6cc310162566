/**
 * Generates the description of a workload from a seed: an application, its traffic, and one or two disturbances. The
 * description is plain data. It knows nothing about load shedding, and all its times are in proportion to the timeout.
 */
import { type Random, randomInt, seededRandom } from '../../../src/base/random.ts'
import type { Fleet } from './workload-fleet-plan.ts'

/** The timeout of a call that sets none. */
const DEFAULT_TIMEOUT_MS = 15_000
/** A run goes on for this many timeouts after the last disturbance, so that lasting failures show. */
const TIMEOUTS_AFTER = 14
/** The range for the number of calls in a run, including inner calls. The upper bound limits the CPU time. */
const CALLS_MIN = 1_200
const CALLS_MAX = 2_600
/** With fewer requests, one or two failures would make a percentage point. */
const REQUESTS_MIN = 250

/** Multiplies the latency of the backend or the traffic. The factor is reached over `riseMs`. */
export interface Change {
  readonly kind: 'ramp' | 'step' | 'spike' | 'overload' | 'long surge'
  readonly of: 'latency' | 'traffic'
  readonly factor: number
  readonly atMs: number
  readonly riseMs: number
  /** How long the full factor applies. Undefined if the change lasts to the end of the run. */
  readonly forMs: number | undefined
}

export type Disturbance =
  | Change
  /** The latency starts at `factor` times its normal value, and decays to that value. */
  | { readonly kind: 'cold start'; readonly factor: number; readonly atMs: 0; readonly forMs: number }
  /** One caller sends extra requests all at once, as many as the backend serves in `workMs`. */
  | { readonly kind: 'burst'; readonly workMs: number; readonly atMs: number; readonly forMs: 0 }
  /** The first instance of the backend is frozen, or the dependency of all instances stalls. */
  | { readonly kind: 'pause'; readonly of: 'process' | 'dependency'; readonly atMs: number; readonly forMs: number }

export type Loop =
  /** Requests arrive at random, whatever happens to earlier requests. */
  | { readonly kind: 'open' }
  /**
   * Each worker sends one request at a time, about every `periodMs`. Saturating workers do not pause after an answer,
   * so they form a standing queue. After a failure, a worker waits for `backoffMs`.
   */
  | { readonly kind: 'closed' | 'saturating'; readonly periodMs: number; readonly backoffMs: number }

export interface Workload {
  readonly seed: number
  readonly timeoutMs: number
  /** If true, calls set no timeout. */
  readonly hasDefaultTimeout: boolean
  readonly callers: number
  readonly instances: number
  /** A chain or fan-out calls the backend through a relay service. A cycle is backend → relay → backend. */
  readonly topology: 'direct' | 'chain' | 'cycle' | 'fan-out'
  /** The number of times that the backend works for one request. */
  readonly backendCalls: number
  /** A plain wait has no queue. A shared pool, such as a database, serves all instances. */
  readonly resource: 'plain wait' | 'pool' | 'shared pool'
  /** The pool size for each instance. For a plain wait, it only sets the scale of the traffic. */
  readonly slots: number
  /** Whether a handler skips its work if its call has ended while it waited for the pool. */
  readonly skipsCancelled: boolean
  /** The mean time for which the backend works on one call. */
  readonly latencyMs: number
  readonly distribution: 'narrow' | 'uniform' | 'exponential' | 'log-normal' | 'bimodal'
  readonly loop: Loop
  /** The normal traffic, as a fraction of the capacity. */
  readonly utilization: number
  /** With `retried by the application`, the caller repeats a failed request twice, each time with a new timeout. */
  readonly repeats: 'default' | 'hedged' | 'retried' | 'retried by the application'
  /** A share of the requests is for a key that takes `timeouts`, or that queues behind a lock with this `load`. */
  readonly slowKey:
    | { readonly kind: 'slow'; readonly share: number; readonly timeouts: number }
    | { readonly kind: 'locked'; readonly share: number; readonly load: number }
    | undefined
  readonly disturbances: readonly Disturbance[]
  /** A share of the requests has a shorter timeout, or is cancelled by a user who leaves, after `afterMs`. */
  readonly impatience?: {
    readonly kind: 'mixed timeouts' | 'users leave'
    readonly share: number
    readonly afterMs: number
  }
  /** The location and health of the instances. Without a fleet, all instances are alike. */
  readonly fleet?: Fleet
}

/** Draws one of the items. */
export const pick = <const T>(random: Random, items: readonly T[]): T => items[randomInt(random, items.length)] as T
/** Draws from a log-uniform distribution, and rounds to two digits. */
export const between = (random: Random, low: number, high: number): number =>
  Number((low * (high / low) ** random()).toPrecision(2))

const hasLongTail = ({ distribution }: Workload): boolean => distribution !== 'narrow' && distribution !== 'uniform'

/** The requests in each millisecond that would keep all slots busy. */
export function capacityPerMs({ slots, instances, latencyMs, backendCalls }: Workload): number {
  return (slots * instances) / (latencyMs * backendCalls)
}

/** The mean time that a request takes in an idle system. */
export function idleResponseMs({ topology, resource, backendCalls, slots, instances, latencyMs }: Workload): number {
  if (topology === 'cycle') return 2 * latencyMs
  return resource === 'plain wait' ? latencyMs : Math.ceil(backendCalls / (slots * instances)) * latencyMs
}

/** The time at which the last disturbance ends. A lasting change counts as ended once it has its full size. */
export function disturbedUntilMs({ disturbances }: Workload): number {
  return Math.max(
    0,
    ...disturbances.map((each) => each.atMs + ('riseMs' in each ? each.riseMs : 0) + (each.forMs ?? 0)),
  )
}

/** The time for which new requests start. */
export function durationMs(workload: Workload): number {
  return workload.fleet?.durationMs ?? disturbedUntilMs(workload) + TIMEOUTS_AFTER * workload.timeoutMs
}

/** The factor by which the disturbances multiply the latency or the traffic. If two overlap, the larger applies. */
export function factorAt({ disturbances }: Workload, of: Change['of'], atMs: number): number {
  let largest = 1
  for (const each of disturbances) {
    const sinceMs = atMs - each.atMs
    if (sinceMs < 0) continue
    if (each.kind === 'cold start' && of === 'latency')
      largest = Math.max(largest, each.factor ** (Math.max(0, 1 - sinceMs / each.forMs) ** 2))
    if ('riseMs' in each && each.of === of && sinceMs < each.riseMs + (each.forMs ?? Number.POSITIVE_INFINITY))
      largest = Math.max(largest, sinceMs < each.riseMs ? 1 + ((each.factor - 1) * sinceMs) / each.riseMs : each.factor)
  }
  return largest
}

/** Returns the basic workload of a seed. Half of the seeds add impatient callers, or fixed workers with a long surge. */
export function generateVariedWorkload(seed: number): Workload {
  const basic = generateWorkload(seed)
  const { timeoutMs } = basic
  const random = seededRandom(~seed)
  if (random() < 0.5) return basic
  const kind = pick(random, ['mixed timeouts', 'users leave', 'long surge'])
  if (kind !== 'long surge') {
    const share = kind === 'users leave' ? between(random, 0.5, 1) : between(random, 0.1, 0.9)
    return { ...basic, impatience: { kind, share, afterMs: Math.round(between(random, 0.2, 0.5) * timeoutMs) } }
  }
  const periodMs = between(random, 0.3, 0.6) * timeoutMs
  const forMs = between(random, 3, 6) * timeoutMs
  return {
    ...basic,
    loop: { kind: 'saturating', periodMs, backoffMs: timeoutMs / 10 },
    utilization: 1,
    disturbances: [{ kind, of: 'traffic', factor: between(random, 4, 6), atMs: 3 * timeoutMs, riseMs: 0, forMs }],
  }
}

/** Returns the basic workload of a seed, in which all requests have the same timeout. */
export function generateWorkload(seed: number): Workload {
  const random = seededRandom(seed)
  const timeoutMs = pick(random, [500, 1_000, 2_000, 5_000, DEFAULT_TIMEOUT_MS])
  const topology = pick(random, ['direct', 'direct', 'direct', 'chain', 'cycle', 'fan-out'])
  const resource = pick(random, ['plain wait', 'plain wait', 'pool', 'pool', 'pool', 'shared pool'])
  const repeats = pick(random, ['default', 'default', 'default', 'hedged', 'retried', 'retried by the application'])
  const kind = pick(random, ['open', 'open', 'open', 'open', 'closed', 'saturating'])
  const periodMs = between(random, 0.2, kind === 'closed' ? 1 : 0.6) * timeoutMs
  const share = between(random, 0.02, 0.1)
  const slowKey = pick(random, [
    { kind: 'slow', share, timeouts: between(random, 0.3, 0.8) },
    { kind: 'locked', share, load: between(random, 0.4, 2) },
  ])
  const unsized: Workload = {
    seed,
    timeoutMs,
    hasDefaultTimeout: timeoutMs === DEFAULT_TIMEOUT_MS,
    callers: pick(random, [1, 2, 3, 5]),
    instances: pick(random, repeats === 'hedged' ? [2, 3] : [1, 1, 2, 3]),
    topology,
    backendCalls: { direct: 1, chain: 1, cycle: 2, 'fan-out': pick(random, [3, 5, 8]) }[topology],
    resource,
    slots: 1,
    skipsCancelled: random() < 0.5,
    latencyMs: 1,
    distribution: pick(random, ['narrow', 'uniform', 'exponential', 'log-normal', 'bimodal']),
    loop: kind === 'open' ? { kind } : { kind, periodMs, backoffMs: between(random, 0.1, 0.5) * timeoutMs },
    utilization: kind === 'saturating' ? 1 : between(random, 0.35, 0.9),
    repeats,
    slowKey: random() < 0.15 ? slowKey : undefined,
    disturbances: [],
  }
  // Only the size is drawn again, so that the limit on calls does not favour any kind of workload.
  const disturbanceSeed = randomInt(random, 2 ** 31)
  let best = { workload: unsized, excess: Number.POSITIVE_INFINITY }
  for (let tries = 0; tries < 200 && best.excess > 1; tries++) {
    const latencyMs = timeoutMs / Math.round(between(random, hasLongTail(unsized) ? 16 : 5, 200))
    const sized = { ...unsized, latencyMs, slots: Math.round(between(random, 1, 32)) }
    if (idleResponseMs(sized) > timeoutMs / 5) continue
    const workload = { ...sized, disturbances: generateDisturbances(sized, seededRandom(disturbanceSeed)) }
    const requests = estimateRequests(workload)
    const calls = requests * (workload.backendCalls + (topology === 'direct' ? 0 : 1))
    const excess = Math.max(calls / CALLS_MAX, CALLS_MIN / calls, REQUESTS_MIN / requests)
    if (excess < best.excess) best = { workload, excess }
  }
  return best.workload
}

function generateDisturbances(workload: Workload, random: Random): Disturbance[] {
  const count = pick(random, [1, 1, 2])
  const atMs = between(random, 3, 5) * workload.timeoutMs
  const first = generateDisturbance(workload, random, atMs)
  if (count === 1) return [first]
  return [first, generateDisturbance(workload, random, atMs + between(random, 0.3, 4) * workload.timeoutMs)]
}

function generateDisturbance(workload: Workload, random: Random, atMs: number): Disturbance {
  const { timeoutMs, utilization, resource } = workload
  const timeouts = (low: number, high: number): number => Math.round(between(random, low, high) * timeoutMs)
  /** The factor that brings the demand to a multiple of the capacity. */
  const toLoad = (low: number, high: number): number => Math.max(1.2, between(random, low, high) / utilization)
  /** The factor that brings the slower requests to a fraction of the timeout, if they do not queue. */
  const toTimeouts = (low: number, high: number): number =>
    Math.max(1.2, timeouts(low, high) / (idleResponseMs(workload) * (hasLongTail(workload) ? 4 : 1.2)))
  const kind = pick(random, ['ramp', 'step', 'cold start', 'burst', 'pause', 'spike', 'overload'])
  switch (kind) {
    case 'ramp':
    case 'step': {
      const of = pick(random, ['latency', 'latency', 'traffic'])
      const factor = of === 'latency' && resource === 'plain wait' ? toTimeouts(0.3, 1) : toLoad(0.7, 2)
      const forMs = pick(random, [undefined, timeouts(1, 5)])
      return { kind, of, factor, atMs, riseMs: kind === 'ramp' ? timeouts(2, 6) : 0, forMs }
    }
    case 'cold start':
      return { kind, factor: Math.min(between(random, 3, 20), toTimeouts(0.5, 1)), atMs: 0, forMs: timeouts(1, 6) }
    case 'burst':
      return { kind, workMs: timeouts(0.3, 3), atMs, forMs: 0 }
    case 'pause':
      return { kind, of: pick(random, ['process', 'dependency']), atMs, forMs: timeouts(0.2, 2) }
    case 'spike':
      return { kind, of: 'traffic', factor: toLoad(1.5, 5), atMs, riseMs: 0, forMs: timeouts(0.3, 2) }
    case 'overload':
      return { kind, of: 'traffic', factor: toLoad(1.2, 3), atMs, riseMs: 0, forMs: undefined }
  }
}

/** The number of requests that a run is expected to send. */
export function estimateRequests(workload: Workload): number {
  const stepMs = workload.timeoutMs / 4
  let workMs = 0
  for (let atMs = 0; atMs < durationMs(workload); atMs += stepMs)
    workMs += stepMs * workload.utilization * factorAt(workload, 'traffic', atMs)
  for (const each of workload.disturbances) if (each.kind === 'burst') workMs += each.workMs
  return workMs * capacityPerMs(workload)
}
