/**
 * The adaptive concurrency limit of one method. It protects against queues inside handlers that shoal cannot see, such
 * as a connection pool.
 *
 * A call is refused if it is predicted to miss its own deadline. The prediction needs a queue, in
 * which latency is proportional to concurrency. A method therefore has a limit from the time its finished calls show
 * that latency follows concurrency, until they show that it does not. A lower limit keeps the queue short for calls
 * with low priority, and during a lasting overload.
 *
 * The prediction is statistical. If service times vary widely, up to 15% of the admitted calls can time out during an
 * overload. A queue in a method that needs more than a quarter of its timeout anyway is noticed late, and behind another
 * service it can go unnoticed even when every call times out.
 */
import { LastingOverload } from './lasting-overload.ts'
import { LatencyMean } from './latency-mean.ts'

/** The prediction averages over about this many calls. */
const RECENT_CALLS = 8
/** The evidence covers about as many calls as are in flight, and at least this many. */
const EVIDENCE_CALLS_MIN = 32
/** A method has a queue if its latency grows at least this fast, relative to its concurrency. */
const QUEUE_ELASTICITY = 1 / 3
/** A difference counts if it amounts to this many standard errors. */
const SIGNIFICANCE = 3
/** A queue is getting faster if the recent calls passed it at this multiple of the throughput of the earlier ones. */
const SPEED_UP_MIN = 1.05
/** A call that takes less than this share of the latency expected at its concurrency has bypassed the queue. */
const BYPASS_SHARE = 1 / 8
/** If the queue is in another service, this method sheds nothing once this share of its calls bypasses that queue. */
const NESTED_BYPASS_SHARE = 1 / 16
/** While a method is quicker than this, only one call in `QUICK_SAMPLE_INTERVAL` is measured. */
const QUICK_MS = 2
const QUICK_SAMPLE_INTERVAL = 16
/** A measurement is current for this long, plus twice the recent latency. */
const CURRENT_MS = 1_000
/** Latency below this share of the timeout is too far from any danger to extrapolate from. */
const LATENCY_SHARE_MIN = 1 / 32
/** The share of its timeout that a new call may be predicted to take. It is lower while such predictions fail. */
const TARGET_SHARE = 0.85
/**
 * Refusing the inner call of a handler would waste work that has begun, so it is judged as if it had this many times its
 * remaining time. The outer method sees the same queue, and sheds new calls first.
 */
const INNER_CALL_FACTOR = 4
/** If no call ends for this share of the timeout, the process or its dependency has stalled. */
const STALL_SHARE = 1 / 4
/**
 * Calls that end this far apart may be long polls, whose handler caps their latency below the timeout. Shedding then
 * begins only when the concurrency is twice that of the calls which are ending.
 */
const LONG_POLL_INTERVAL_MS = 200
/**
 * Handlers that block the event loop may queue for only this share of the timeout. While they run, the next requests
 * wait unread for just as long, and no refusal can be sent.
 */
const BLOCKING_SHARE_MAX = 1 / 5
/** The latency of a short queue, unless the method needs more calls in flight to use its capacity. */
const SHORT_QUEUE_MS = 500

/** How a handler ended. One that was `cutShort` by its deadline, or whose inner call was shed, did not finish its work. */
export type Ending = 'inTime' | 'late' | 'cutShort' | 'innerCallShed'

export class AdaptiveLimit {
  readonly #lasting = new LastingOverload()
  readonly #recent = new LatencyMean()
  readonly #evidence = new LatencyMean()
  #isQueueing = false
  #measuredAt = Number.NEGATIVE_INFINITY
  /** Moving averages of the shares of calls that were late, and that bypassed the queue. */
  #lateShare = 0
  #bypassShare = 0
  /** Among the calls that did not bypass the queue, the share that spent most of their time in nested calls. */
  #nestedShare = 0
  /**
   * The share of late calls among those admitted since shedding began. Earlier calls were not admitted by the limit, so
   * their lateness is no reason to lower it.
   */
  #mispredictedShare = 0
  #sheddingSince = Number.POSITIVE_INFINITY
  /** The concurrency when the latest call started, and its value when the queue was detected. */
  #concurrency = 0
  #concurrencyAtDetection = 0
  /** The concurrency of the finished calls that first showed the queue, which is enough to use the whole capacity. */
  #saturatedAt = 0
  #shedAt = Number.NEGATIVE_INFINITY
  /** The time that a new call has: the longest timeout among recent calls. */
  #fullTimeoutMs = 0
  #stallEndedAt = Number.NEGATIVE_INFINITY
  isQuick = false
  #unsampled = 0

  /** False if `limitFor` is certain to return `Infinity`. */
  get hasSeenQueueing(): boolean {
    return this.#isQueueing
  }

  /** The rate at which the recent calls have passed the queue, in calls per millisecond. */
  get throughput(): number {
    return this.#recent.throughput
  }

  /** If most calls bypass the queue, shedding does not begin: it would refuse more of those than it saves of the others. */
  get isMostlyBypassed(): boolean {
    return this.#bypassShare > 1 / 2 || this.#leavesSheddingToCallee
  }

  /** The callee gets only the calls that need its queue, so it can shed them without refusing the others. */
  get #leavesSheddingToCallee(): boolean {
    return this.#nestedShare > 1 / 2 && this.#bypassShare > NESTED_BYPASS_SHARE
  }

  /** The limit while calls are being shed, else `undefined`. */
  current(now: number): number | undefined {
    const limit = Math.min(this.limitFor(this.#fullTimeoutMs, now), this.shortLimitFor(0, now))
    return this.#isCurrent(this.#shedAt, now) && Number.isFinite(limit) ? limit : undefined
  }

  /**
   * How many calls may be in flight for a new call with `timeoutMs` left to be admitted, or `Infinity` if there is no
   * limit. `blockedMs` is how long handlers have just blocked the event loop.
   */
  limitFor(timeoutMs: number, now: number, blockedMs = 0, isInner = false): number {
    const { latencyMs, concurrency } = this.#recent
    const isPredictable = this.#isCurrent(this.#measuredAt, now) && latencyMs >= timeoutMs * LATENCY_SHARE_MIN
    if (!this.#isQueueing || !isPredictable) return Number.POSITIVE_INFINITY
    const isBlocking = blockedMs >= latencyMs / 2
    if (!isBlocking && this.#leavesSheddingToCallee) return Number.POSITIVE_INFINITY
    const share = ((isInner ? INNER_CALL_FACTOR : 1) * TARGET_SHARE) / (1 + 2 * this.#mispredictedShare)
    const targetMs = timeoutMs * (isBlocking ? BLOCKING_SHARE_MAX : share)
    const limit = Math.max(1, Math.floor((targetMs * concurrency) / latencyMs))
    if (isBlocking || this.#isCurrent(this.#shedAt, now) || (this.#isMostlyLate && !this.#isDraining)) return limit
    if (this.isMostlyBypassed) return Number.POSITIVE_INFINITY
    if (this.#lasting.isRecent(now)) return limit
    // While the queue is getting faster, as in a warm-up, the finished calls predict too long a wait.
    if (this.#recent.throughput > SPEED_UP_MIN * this.#evidence.throughput) return Number.POSITIVE_INFINITY
    // The first refusal needs more: an excess that chance does not explain, and a queue that is growing. A fixed set of
    // workers that poll for jobs forms a queue that does not grow.
    const longPolls = latencyMs >= concurrency * LONG_POLL_INTERVAL_MS ? 2 * concurrency : 0
    return Math.max(limit + SIGNIFICANCE * Math.sqrt(limit), this.#concurrencyAtDetection + 1, longPolls)
  }

  /** The limit that keeps the queue short, or `Infinity` if the call may wait in a long queue. */
  shortLimitFor(timeoutMs: number, now: number, isLowPriority = false): number {
    const applies = isLowPriority || (this.#lasting.appliesTo(timeoutMs, now) && !this.#leavesSheddingToCallee)
    if (!applies || !this.#isCurrent(this.#measuredAt, now)) return Number.POSITIVE_INFINITY
    const limit = Math.ceil(Math.max(1, SHORT_QUEUE_MS * this.#recent.throughput, this.#saturatedAt))
    return isLowPriority && this.#lasting.isActive(now) ? limit / 2 : limit
  }

  /** Records that a limit refused a call with normal priority, which had `timeoutMs` left. */
  recordShed(timeoutMs: number, now: number): void {
    this.#lasting.recordShed(timeoutMs, now, this.#isDraining ? 0 : this.#recent.latencyMs)
    if (!this.#isCurrent(this.#shedAt, now)) this.#sheddingSince = now
    this.#shedAt = now
  }

  /** Records that a call started. `concurrency` includes that call. */
  recordStart(concurrency: number, timeoutMs: number): void {
    this.#fullTimeoutMs = Math.max(timeoutMs, this.#fullTimeoutMs * (1 - 1 / this.#window))
    this.#concurrency = concurrency
  }

  /**
   * Whether to call `recordEnd` for a call. Calls that ran alone, and most calls of a very quick method, save the clock
   * read.
   */
  wantsSample(concurrency: number): boolean {
    if (this.#isQueueing) return true
    return concurrency > 1 && (!this.isQuick || ++this.#unsampled % QUICK_SAMPLE_INTERVAL === 0)
  }

  /** Records for how much of its latency a handler that has ended waited for its own calls. */
  recordNestedWait(nestedMs: number, latencyMs: number): void {
    if (nestedMs > 0 || latencyMs >= this.#recent.latencyMs * BYPASS_SHARE)
      this.#nestedShare += (Number(nestedMs > latencyMs / 2) - this.#nestedShare) / RECENT_CALLS
  }

  /** Records that the handler of a call ended. `concurrency` is the value that was given to `recordStart`. */
  recordEnd(concurrency: number, latencyMs: number, ending: Ending, now: number): void {
    if (latencyMs <= 0) return
    const recent = this.#recent
    const gapMs = Math.min(latencyMs, now - this.#measuredAt)
    if (gapMs > Math.max(recent.latencyMs / 2, this.#fullTimeoutMs * STALL_SHARE)) this.#stallEndedAt = now
    this.#measuredAt = now
    // A call that overlaps a stall says nothing about the calls after it.
    if (now - latencyMs < this.#stallEndedAt) return
    const window = this.#window
    this.#lateShare += (Number(ending !== 'inTime') - this.#lateShare) / window
    if (!this.#isCurrent(this.#shedAt, now)) this.#mispredictedShare = 0
    else if (now - latencyMs >= this.#sheddingSince)
      this.#mispredictedShare += (Number(ending !== 'inTime') - this.#mispredictedShare) / window
    const isComplete = ending === 'inTime' || ending === 'late'
    if (isComplete) {
      const expectedMs = recent.latencyMs * (concurrency < recent.concurrency ? concurrency / recent.concurrency : 1)
      this.#bypassShare += (Number(latencyMs < expectedMs * BYPASS_SHARE) - this.#bypassShare) / window
      this.#evidence.add(concurrency, latencyMs, window)
    }
    // The latency of an incomplete call is only a lower bound, so it can make the prediction worse but not better.
    if (isComplete || latencyMs * recent.concurrency >= recent.latencyMs * concurrency)
      recent.add(concurrency, latencyMs, RECENT_CALLS)
    this.isQuick = recent.latencyMs < QUICK_MS
    if (!this.#isQueueing) {
      this.#concurrencyAtDetection = this.#concurrency
      this.#saturatedAt = recent.concurrency
    }
    this.#isQueueing = this.#showsQueue(ending)
  }

  #showsQueue(ending: Ending): boolean {
    if (ending === 'innerCallShed') return true
    const evidence = this.#evidence
    const errors = evidence.errorsAbove(QUEUE_ELASTICITY)
    // If most calls are late, there is little to lose by trying a limit. It is dropped once it has cut the concurrency
    // without effect.
    if (this.#isMostlyLate && evidence.spread < 1 / 4 && (ending === 'late' || this.#isQueueing)) return true
    if (errors > (ending === 'inTime' ? SIGNIFICANCE : 1)) return true
    return this.#isQueueing && errors > -SIGNIFICANCE && this.#recent.concurrency >= 2
  }

  get #window(): number {
    return Math.max(EVIDENCE_CALLS_MIN, this.#concurrency)
  }

  /** After a burst, the calls that are finishing waited in a longer queue than a new call would. */
  get #isDraining(): boolean {
    return this.#concurrency < this.#recent.concurrency
  }

  get #isMostlyLate(): boolean {
    return this.#lateShare > 1 / 2
  }

  #isCurrent(at: number, now: number): boolean {
    return now - at < CURRENT_MS + 2 * this.#recent.latencyMs
  }
}
