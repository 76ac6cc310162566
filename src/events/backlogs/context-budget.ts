/**
 * Decides whether an event in a backlog may keep the async context of `publish`. A context can retain a whole request,
 * and its size is unknown, so the growth of the heap since the backlog began is limited instead. A limit on the size of
 * the heap would take the contexts from a healthy process that has a large cache.
 */
import { ShoalError } from '../../base/errors.ts'
import { FaultLimiter } from '../../base/faults.ts'

/** A healthy subscriber can have this many events waiting, so a shorter backlog always keeps its contexts. */
const BACKLOG_MIN = 32
/**
 * In a backlog that does not grow, each context only replaces an earlier context, so the heap usually grows for other
 * reasons. Large contexts can replace small ones, however, so this exemption has a maximum length and heap usage.
 */
const STEADY_BACKLOG = { eventsMax: 128, heapShareMax: 0.85 }
const EVENTS_PER_MEASUREMENT = 8
/**
 * The budget is spent when both sizes have grown by these fractions of what was free when the backlog began. Large
 * objects can fill the heap while much of each page is unused, but a busy cache adds pages without retaining more.
 */
const FREE_HEAP_SHARES = { space_size: 0.75, space_used_size: 0.5 }

export type HeapMeasure = keyof typeof FREE_HEAP_SHARES

interface ContextBudgetParts {
  readonly heapBytes: (measure: HeapMeasure) => number
  readonly heapLimitBytes: number
  readonly onFault: (fault: ShoalError) => void
}

export class ContextBudget {
  readonly #parts: ContextBudgetParts
  readonly #faults: FaultLimiter
  #eventsSinceStart = 0
  /** The smallest heap since the backlog began, because any single measurement includes garbage. */
  readonly #baseBytes = new Map<HeapMeasure, number>()
  #isSpent = false
  /** The greatest length of all backlogs while the budget was not spent. */
  #steadyTotal = 0

  constructor(parts: ContextBudgetParts, now: () => number) {
    this.#parts = parts
    this.#faults = new FaultLimiter(now)
  }

  /** `ahead` is the length of the longest backlog that the event joins, and `total` is the length of all backlogs. */
  admits(event: string, ahead: number, total: number): boolean {
    if (total < BACKLOG_MIN) this.#eventsSinceStart = 0
    if (ahead < BACKLOG_MIN) return true
    if (this.#eventsSinceStart === 0) {
      this.#baseBytes.clear()
      this.#steadyTotal = 0
    }
    if (this.#eventsSinceStart++ % EVENTS_PER_MEASUREMENT === 0) this.#measure()
    if (!this.#isSpent) this.#steadyTotal = Math.max(this.#steadyTotal, total)
    if (!this.#isSpent || this.#isExempt(total)) return true
    if (this.#faults.add('contexts') !== undefined) {
      const message = `the heap is nearly full while ${total} events wait for subscribers, so further events such as '${event}' do not keep the async context of publish; client middleware and local handlers cannot read that context, so pass essential headers to publish`
      this.#parts.onFault(new ShoalError('GROUP_BEHIND', message))
    }
    return false
  }

  #isExempt(total: number): boolean {
    if (total > Math.min(this.#steadyTotal, STEADY_BACKLOG.eventsMax)) return false
    return this.#parts.heapBytes('space_used_size') < STEADY_BACKLOG.heapShareMax * this.#parts.heapLimitBytes
  }

  #measure(): void {
    const havePagesGrown = this.#hasGrown('space_size')
    const haveObjectsGrown = this.#hasGrown('space_used_size')
    this.#isSpent = havePagesGrown && haveObjectsGrown
  }

  #hasGrown(measure: HeapMeasure): boolean {
    const bytes = this.#parts.heapBytes(measure)
    const baseBytes = Math.min(this.#baseBytes.get(measure) ?? bytes, bytes)
    this.#baseBytes.set(measure, baseBytes)
    return bytes - baseBytes > FREE_HEAP_SHARES[measure] * (this.#parts.heapLimitBytes - baseBytes)
  }
}
