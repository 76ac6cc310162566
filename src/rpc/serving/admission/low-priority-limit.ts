/**
 * Limits the low-priority calls of one method from the first call on, while normal calls use the service. The limit
 * keeps growing until normal calls are delayed. It then admits only as many calls as can finish within a target latency.
 */
import { type Capacity, Load, slotsFor } from './capacity.ts'
import { LatencyMean } from './latency-mean.ts'
import type { NormalTraffic } from './normal-traffic.ts'

/** The limit starts at `min`. In each round, it can grow to `growth` times the number of running calls. */
const LIMIT = { min: 2, growth: 4, roundMs: 50, targetMs: 500, recentCalls: 8 } as const
/** Calls that take longer than `callMs` finish too late to guide the limit, so it doubles every `doublingMs` instead. */
const SLOW = { callMs: 750, doublingMs: 400 } as const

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
