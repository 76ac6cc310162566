/** Generates a workload with low-priority batches from a seed. The description is plain data. */
import { seededRandom } from '../../../src/base/random.ts'
import { between, pick, type Workload } from './workload-plan.ts'

export interface Batch {
  /** `query` is the method of the normal calls. All methods share the pool, unless `usesPool` is false. */
  readonly method: string
  readonly usesPool: boolean
  readonly latencyMs: number
  readonly calls: number
  readonly atMs: number
  /** The calls start evenly over this time. With 0, they start at once. */
  readonly spreadMs: number
  readonly timeoutMs: number
  readonly callers: number | 'client'
  /** A chain calls through a relay service. In a cycle, the handler first calls its own method through the relay. */
  readonly route: 'direct' | 'chain' | 'cycle'
}

export interface BatchWorkload {
  readonly seed: number
  /** A health check is one quick call every `checkEveryMs`. The other kinds of traffic use the pool. */
  readonly traffic: 'steady' | 'sparse' | 'health check' | 'none'
  readonly checkEveryMs: number
  /** Further normal calls that do not use the pool. */
  readonly extra: 'none' | 'cached' | 'long polls'
  readonly instances: number
  /** The size of the pool, which all instances share. */
  readonly slots: number
  readonly latencyMs: number
  readonly distribution: Workload['distribution']
  /** The share of the pool that the normal calls use. */
  readonly utilization: number
  readonly timeoutMs: number
  readonly batches: readonly Batch[]
}

/** `length` multiplies the number of calls and the timeout of each batch that uses the pool. */
export function generateBatchWorkload(seed: number, length = 1): BatchWorkload {
  const random = seededRandom(seed ^ 0x5bd1e995)
  const traffic = pick(random, ['steady', 'steady', 'steady', 'steady', 'steady', 'sparse', 'health check', 'none'])
  const slots = pick(random, [2, 4, 10, 20])
  // The lower bound limits the number of calls, and so the CPU time.
  const latencyMs = between(random, 8 * slots, Math.min(300, 60 * slots))
  const share = { steady: 0.2 + 0.5 * random(), sparse: latencyMs / slots / 1_000, 'health check': 0, none: 0 }[traffic]
  const utilization = Number(share.toFixed(3))
  const count = pick(random, [1, 1, 1, 2, 3])
  const firstAtMs = between(random, 2_000, 6_000)
  const batches = Array.from({ length: count }, (_, index): Batch => {
    const kind = pick(random, ['same', 'same', 'same', 'quick', 'quick', 'quick', 'quick', 'slow', 'wait'])
    const ms = {
      same: latencyMs,
      quick: between(random, 8 * slots, 450),
      slow: between(random, 600, 3_000),
      wait: between(random, 100, 10_000),
    }[kind]
    const route = kind === 'wait' ? 'direct' : pick(random, ['direct', 'direct', 'direct', 'direct', 'chain', 'cycle'])
    const workMs = (length * between(random, 8_000, 20_000)) / count
    const calls = Math.ceil(kind === 'wait' ? between(random, 100, 800) : (workMs * slots * (1 - utilization)) / ms)
    // Without normal traffic, a call that needs no pool may take nearly all of its timeout.
    const waitTimeoutMs = utilization === 0 ? Math.ceil(1.2 * ms + 100) : 60_000
    return {
      method: kind === 'same' ? 'query' : `job${index}`,
      usesPool: kind !== 'wait',
      latencyMs: ms,
      calls,
      atMs: firstAtMs + index * pick(random, [0, 1_000]),
      spreadMs: pick(random, [0, 0, 2_500]),
      timeoutMs: kind === 'wait' ? waitTimeoutMs : length * 60_000,
      callers: pick(random, [1, 1, 3, 8, 'client']),
      route,
    }
  })
  return {
    seed,
    traffic,
    checkEveryMs: pick(random, [1_000, 10_000, 60_000]),
    extra: utilization === 0 ? 'none' : pick(random, ['none', 'none', 'cached', 'long polls']),
    instances: pick(random, [1, 1, 2]),
    slots,
    latencyMs,
    distribution: pick(random, ['narrow', 'uniform', 'exponential', 'bimodal']),
    utilization,
    timeoutMs: pick(random, [2_000, 2_000, 5_000, 15_000]),
    batches,
  }
}
