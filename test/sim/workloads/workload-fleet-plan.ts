/**
 * Generates workloads whose instances differ in location, health and speed. Each takes the application and the traffic
 * of the plain workload with the same seed, and draws everything else from a second random stream.
 */
import { type Random, seededRandom, shuffle } from '../../../src/base/random.ts'
import { between, estimateRequests, generateWorkload, pick, type Workload } from './workload-plan.ts'

/** The number of requests in a run, which decides its CPU time. */
const REQUESTS = 600

/** Failures of a host or a link. They never hit an instance that shares its process with a caller. */
const OUTAGES = ['freeze', 'kill', 'late start', 'lost host', 'lost link', 'lost replies'] as const
const HANDLER_FAILURES = ['slow', 'cold cache', 'fast errors', 'slow errors', 'refusals', 'empty', 'hang'] as const

/** A `lost link` is the link to the first caller. An `empty` instance answers at once and does no work. */
export interface Failure {
  readonly kind: (typeof OUTAGES)[number] | (typeof HANDLER_FAILURES)[number]
  readonly instance: number
  readonly atMs: number
  /** Undefined if the failure lasts to the end of the run. */
  readonly forMs: number | undefined
  /** The share of the calls that get an error, a refusal or an empty answer, or that hang. */
  readonly share: number
  /** Multiplies the latency for `slow` and `slow errors`, and at first for `cold cache` and `late start`. */
  readonly factor: number
  /** The number of calls after which a cold cache is warm. */
  readonly warmUpCalls: number
}

export interface Fleet {
  readonly durationMs: number
  /** The nodes of each role take turns in this many zones. With 0, nodes have no zone. */
  readonly zones: number
  /** The one-way latency of every link, and the extra latency between two zones. */
  readonly linkMs: number
  readonly crossZoneMs: number
  /** Whether the first caller runs in the process of the first instance. */
  readonly hasLocalInstance: boolean
  readonly isIdempotent: boolean
  readonly speed: 'usual' | 'fast' | 'always slow'
  readonly failures: readonly Failure[]
}

export type FleetWorkload = Workload & { readonly fleet: Fleet }

/** Returns the workload of a seed. Callers call the backend directly, so that each request is one balanced call. */
export function generateFleetWorkload(seed: number): FleetWorkload {
  const plain = generateWorkload(seed)
  const { timeoutMs } = plain
  const random = seededRandom(~seed)
  const instances = pick(random, [2, 3, 3, 4, 5, 6])
  const durationMs = Math.min(36_000, Math.max(12_000, 9 * timeoutMs))
  const speed = pick(random, ['usual', 'usual', 'usual', 'fast', 'always slow'])
  const hasLocalInstance = random() < 0.2
  const failureCount = Math.min(instances - 1, pick(random, [0, 0, 1, 1, 1, 2]))
  // Duplicates are counted only where no failure, hedge or retry explains them, so such workloads must be common.
  const repeats = failureCount === 0 && random() < 0.5 ? 'default' : plain.repeats
  const fleet: Fleet = {
    durationMs,
    zones: pick(random, [0, 0, 2, 3]),
    linkMs: random() < 0.15 ? Math.min(timeoutMs / 10, between(random, 20, 200)) : 0.5,
    crossZoneMs: between(random, 0.5, 20),
    hasLocalInstance,
    isIdempotent: random() < 0.6 || repeats === 'hedged' || repeats === 'retried',
    speed,
    failures: shuffle([...Array(instances).keys()], random)
      .slice(0, failureCount)
      .map((instance) => generateFailure(random, instance, hasLocalInstance && instance === 0, durationMs)),
  }
  const latencyMs = {
    usual: plain.latencyMs,
    fast: between(random, 1, 10),
    'always slow': between(random, 0.2, 0.5) * timeoutMs,
  }[speed]
  // A burst would use up the requests of a run, and a paused process is one of the failures.
  const disturbances = (random() < 0.25 ? plain.disturbances : []).filter(
    (each) => each.atMs < durationMs / 2 && each.kind !== 'burst' && !('of' in each && each.of === 'process'),
  )
  const distribution = speed === 'always slow' ? 'narrow' : plain.distribution
  const direct = { topology: 'direct', backendCalls: 1, slots: 1 } as const
  return resize({ ...plain, ...direct, instances, repeats, latencyMs, distribution, disturbances, fleet })
}

/** Sets the pool size for the number of requests. If one slot is too much, the utilization is lowered instead. */
function resize(workload: FleetWorkload): FleetWorkload {
  const { loop, utilization } = workload
  const slots = REQUESTS / estimateRequests(workload)
  if (slots >= 1) return { ...workload, slots: Math.round(slots) }
  return {
    ...workload,
    utilization: Number((utilization * slots).toPrecision(2)),
    loop: loop.kind === 'saturating' ? { ...loop, kind: 'closed' } : loop,
  }
}

function generateFailure(random: Random, instance: number, isLocal: boolean, durationMs: number): Failure {
  const kind = pick(random, isLocal ? HANDLER_FAILURES : [...HANDLER_FAILURES, ...OUTAGES])
  const isFromStart = random() < 0.2 && kind !== 'late start'
  const endsByCalls = kind === 'cold cache' || kind === 'late start'
  return {
    kind,
    instance,
    atMs: isFromStart ? 0 : Math.round((0.15 + 0.45 * random()) * durationMs),
    forMs: random() < 0.5 || endsByCalls ? undefined : Math.round(between(random, 0.02, 0.4) * durationMs),
    share: pick(random, [1, between(random, 0.1, 0.9)]),
    factor: kind === 'late start' && random() < 0.5 ? 1 : between(random, 2, 30),
    warmUpCalls: Math.round(between(random, 10, 100)),
  }
}
