/**
 * Limits the low-priority calls of one method from the first call on, while normal calls use the service. The limit
 * keeps growing until normal calls are delayed. It then admits only as many calls as can finish within a target latency.
 */
import type { Backlog } from './backlog.js'
import { type Capacity, Load, type MethodSlotsTable, slotsFor } from './capacity.js'
import { LatencyMean } from './latency-mean.js'

/** A service is in use after two normal calls within `windowMs`. A burst, such as a batch's setup, counts as one call. */
const IN_USE = { windowMs: 5_000, burstMs: 250 } as const
/** Infrequent calls that end at once, such as health checks, wait for nothing that a batch could take away. */
const HEALTH_CHECK = { gapMs: 100, latencyMs: 2 } as const
/** Normal calls count as delayed for this long after a shed call or an unusual backlog. */
const DELAYED_MS = 3_000
/** The limit starts at `min`. In each round, it can grow to `growth` times the number of running calls. */
const LIMIT = { min: 2, growth: 4, roundMs: 50, targetMs: 500, recentCalls: 8 } as const
/** Calls that take longer than `callMs` finish too late to guide the limit, so it doubles every `doublingMs` instead. */
const SLOW = { callMs: 750, doublingMs: 400 } as const

/** Tracks whether normal calls use a service, and whether they are delayed. */
export class NormalTraffic {
  /** When a normal call was last shed, or a backlog was last unusual. */
  delayedAt: number = Number.NEGATIVE_INFINITY
  /** When a batch last used its whole limit, and could have caused a delay. */
  batchAt: number = Number.NEGATIVE_INFINITY
  inUseUntil: number = Number.NEGATIVE_INFINITY
  readonly #methods: MethodSlotsTable
  #count = 0
  #startedAt = Number.NEGATIVE_INFINITY
  #gapMs = 0
  #usedAt = Number.NEGATIVE_INFINITY
  #wasHealthCheck = false

  constructor(methods: MethodSlotsTable) {
    this.#methods = methods
  }

  recordStart(backlog: Backlog, now: number): void {
    backlog.add(now)
    this.#count++
    // A long gap fades over several calls, because the health checks of several callers can arrive together.
    this.#gapMs = Math.max(Math.min(now - this.#startedAt, IN_USE.windowMs), this.#gapMs / 2)
    this.#startedAt = now
    // The duration of this call is not known yet, so the previous call stands in for it.
    if ((this.#wasHealthCheck && this.#count === 1) || now - this.#usedAt < IN_USE.burstMs) return
    this.inUseUntil = this.#usedAt + IN_USE.windowMs
    this.#usedAt = now
  }

  recordEnd(backlog: Backlog, startedAt: number, now: number): void {
    // A backlog peaks just before a call ends.
    this.#sample(backlog, now)
    backlog.remove(startedAt, now)
    this.#count--
    this.#wasHealthCheck = this.#gapMs > HEALTH_CHECK.gapMs && now - startedAt < HEALTH_CHECK.latencyMs
  }

  /** Finds the delays of calls that are still running. */
  sampleBacklogs(now: number): void {
    for (const { backlog } of this.#methods.byName.values()) this.#sample(backlog, now)
  }

  isDelayed(now: number): boolean {
    return now - this.delayedAt < DELAYED_MS
  }

  #sample(backlog: Backlog, now: number): void {
    if (backlog.sample(now, this.batchAt) === 'unusual') this.delayedAt = now
  }
}

export class LowPriorityLimit implements Capacity {
  readonly load: Load = new Load()
  maxInFlight: number = LIMIT.min
  /** `maxInFlight` before rounding, so that small steps add up. */
  #limit: number = LIMIT.min
  readonly #recent = new LatencyMean()
  #progressAt = 0
  #updatedAt = Number.NEGATIVE_INFINITY

  /** Must be called before each call is admitted. */
  update(normal: NormalTraffic, now: number): void {
    if (this.load.count === 0) this.#progressAt = now
    // A delay that continues at the smallest limit may have another cause, so the backlogs may learn it as usual.
    const hasBackedOffFully = this.maxInFlight === LIMIT.min && normal.isDelayed(now)
    if (this.load.count >= slotsFor(this, true) && !hasBackedOffFully) normal.batchAt = now
    const elapsedMs = now - this.#updatedAt
    if (elapsedMs < LIMIT.roundMs) return
    this.#updatedAt = now
    normal.sampleBacklogs(now)
    const target = normal.isDelayed(now) ? this.#callsWithin(LIMIT.targetMs) : this.#grownLimit(elapsedMs, now)
    // Quick calls arrive in bursts, between which none is running, so an unused limit shrinks only gradually.
    const unusedLimit = this.#limit * Math.exp(-elapsedMs / LIMIT.targetMs)
    const ceiling = Math.max(unusedLimit, LIMIT.growth * (this.load.count + 1))
    this.#limit = Math.max(LIMIT.min, Math.min(target, ceiling))
    this.maxInFlight = Math.ceil(this.#limit)
    this.load.onFree?.()
  }

  /** `concurrency` is the number of calls that were running when this call started, including itself. */
  recordEnd(concurrency: number, startedAt: number, now: number): void {
    this.#progressAt = now
    this.#recent.add(concurrency, Math.max(1, now - startedAt), LIMIT.recentCalls)
  }

  /** Returns the limit while normal calls are not delayed, which is at least twice the concurrency of recent calls. */
  #grownLimit(elapsedMs: number, now: number): number {
    const { latencyMs } = this.#recent
    const limit = this.#callsWithin(Math.max(LIMIT.targetMs, 2 * latencyMs))
    // Calls also stop finishing if they wait for nested calls that this limit holds back.
    const isSlow = latencyMs > SLOW.callMs || now - this.#progressAt > SLOW.callMs
    return isSlow ? Math.max(limit, this.#limit * 2 ** (elapsedMs / SLOW.doublingMs)) : limit
  }

  /** Returns how many calls finish within `ms` at the recent throughput, or 0 before any call has finished. */
  #callsWithin(ms: number): number {
    return (this.#recent.throughput || 0) * ms
  }
}
