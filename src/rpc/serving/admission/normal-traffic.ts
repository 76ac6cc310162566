/** Tracks whether normal calls use a service, and whether they are delayed. Low-priority calls give way to them. */

/** A service is in use after two normal calls within `windowMs`. A burst, such as a batch's setup, counts as one call. */
const IN_USE = { windowMs: 5_000, burstMs: 250 } as const
/** Infrequent calls that end at once, such as health checks, wait for nothing that a batch could take away. */
const HEALTH_CHECK = { gapMs: 100, latencyMs: 2 } as const
/** Normal calls count as delayed for this long after a shed call or an unusual backlog. */
const DELAYED_MS = 3_000
/** A backlog is unusual if it exceeds `factor` times the usual peak plus `slackMs`. */
const UNUSUAL = { factor: 1.75, slackMs: 100 } as const
/** The time constant with which the usual peak decays. */
const PEAK_DECAY_MS = 60_000
/** The queue that a batch causes is not usual, so the peak is frozen until this long after a batch. */
const FREEZE_MS = 10_000
/** A new method has no usual peak. Its peak is learned even during a batch, for this many times the latency of a call. */
const WARM_UP_LATENCIES = 4
/**
 * Occasional slow calls can overlap by chance. In the first `forMs` of a batch, which decide whether a short batch ends in
 * time, the usual peak is therefore at least `calls` times the latency of a call. A long batch gets no such allowance.
 */
const OVERLAP = { calls: 4, forMs: 10_000 } as const

export class NormalTraffic {
  /** When a normal call was last shed, or a backlog was last unusual. */
  delayedAt: number = Number.NEGATIVE_INFINITY
  /** When a batch last used its whole limit, and could have caused a delay. */
  batchAt: number = Number.NEGATIVE_INFINITY
  inUseUntil: number = Number.NEGATIVE_INFINITY
  readonly #methods: ReadonlyMap<string, { readonly backlog: Backlog }>
  #count = 0
  #startedAt = Number.NEGATIVE_INFINITY
  #gapMs = 0
  #usedAt = Number.NEGATIVE_INFINITY
  #wasHealthCheck = false

  constructor(methods: ReadonlyMap<string, { readonly backlog: Backlog }>) {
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
    for (const { backlog } of this.#methods.values()) this.#sample(backlog, now)
  }

  isDelayed(now: number): boolean {
    return now - this.delayedAt < DELAYED_MS
  }

  #sample(backlog: Backlog, now: number): void {
    if (backlog.sample(now, this.batchAt) === 'unusual') this.delayedAt = now
  }
}

/**
 * Detects that the normal calls of one method are delayed. The backlog is the total age of the calls that are running,
 * so it shows a queue before any delayed call has finished. Cache hits add almost nothing to the backlog, and regular
 * bursts and long polls are part of its usual peak.
 */
export class Backlog {
  #count = 0
  /** A sum of whole milliseconds, so that rounding errors do not accumulate. */
  #sumOfStartTimes = 0
  #warmUpUntil = Number.POSITIVE_INFINITY
  #peakMs = 0
  #overlapMs = 0
  #peakAt = 0
  /** When the backlog was last sampled without a recent batch. */
  #noBatchAt = Number.NEGATIVE_INFINITY

  add(startedAt: number): void {
    this.#count++
    this.#sumOfStartTimes += Math.round(startedAt)
  }

  remove(startedAt: number, now: number): void {
    this.#count--
    this.#sumOfStartTimes -= Math.round(startedAt)
    this.#warmUpUntil = Math.min(this.#warmUpUntil, now + WARM_UP_LATENCIES * (now - startedAt))
    // A call that started before a batch did not queue behind it, even if the call ends during the batch.
    if (startedAt <= this.#noBatchAt) this.#overlapMs = Math.max(this.#overlapMs, OVERLAP.calls * (now - startedAt))
  }

  /** Learns the usual peak from the current backlog. During a batch, it compares the backlog with that peak instead. */
  sample(now: number, batchAt: number): 'usual' | 'unusual' {
    const backlogMs = this.#count * now - this.#sumOfStartTimes
    const isBatchRecent = now - batchAt < FREEZE_MS
    if (!isBatchRecent) this.#noBatchAt = now
    if (isBatchRecent && now > this.#warmUpUntil) {
      const usualMs = Math.max(this.#peakMs, now - this.#noBatchAt < OVERLAP.forMs ? this.#overlapMs : 0)
      return backlogMs > UNUSUAL.factor * usualMs + UNUSUAL.slackMs ? 'unusual' : 'usual'
    }
    const decay = Math.exp((this.#peakAt - now) / PEAK_DECAY_MS)
    this.#peakMs = Math.max(backlogMs, this.#peakMs * decay)
    this.#overlapMs *= decay
    this.#peakAt = now
    return 'usual'
  }
}
