/** Generates a workload with affinity keys from a seed. The description is plain data. */
import { seededRandom } from '../../../src/base/random.ts'
import { between, pick, type Workload } from './workload-plan.ts'

/** With `hot lock`, each key has a lock of its own. In the other kinds, all keys share one pool. */
export const KEY_PATTERNS = ['hot lock', 'Zipf', 'uniform', 'one key', 'bursts'] as const
const CALLERS = [1, 3, 30, 'local', 'client'] as const

export interface KeyWorkload {
  readonly seed: number
  readonly pattern: (typeof KEY_PATTERNS)[number]
  readonly callers: (typeof CALLERS)[number]
  /** The size of the pool. */
  readonly slots: number
  readonly latencyMs: number
  readonly distribution: Workload['distribution']
  readonly timeoutMs: number
  /** The offered load, as a multiple of the capacity of the pool or of the hot key's lock. */
  readonly utilization: number
  readonly keys: number
  readonly zipfExponent: number
  /** Beside a hot lock, the calls of idle keys for each call of the hot key. */
  readonly idleRatio: number
  /** The calls of a burst start together, and share a new key. */
  readonly burstCalls: number
}

/** Any 25 consecutive seeds cover each pattern with each kind of caller. */
export function generateKeyWorkload(seed: number): KeyWorkload {
  const random = seededRandom(seed)
  const pattern = KEY_PATTERNS[seed % KEY_PATTERNS.length]!
  const slots = pattern === 'hot lock' ? 1 : pick(random, [1, 2, 4, 8])
  return {
    seed,
    pattern,
    callers: CALLERS[Math.floor(seed / KEY_PATTERNS.length) % CALLERS.length]!,
    slots,
    latencyMs: slots * between(random, 15, 50),
    distribution: pick(random, ['narrow', 'uniform', 'exponential', 'log-normal']),
    timeoutMs: between(random, 2_000, 5_000),
    utilization: between(random, pattern === 'hot lock' ? 1.3 : 0.7, 3),
    keys: between(random, pattern === 'hot lock' ? 100 : 10, 1_000),
    zipfExponent: between(random, 0.8, 2),
    idleRatio: between(random, 0.05, 0.5),
    burstCalls: Math.round(between(random, 5, 50)),
  }
}
