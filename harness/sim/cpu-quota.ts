/**
 * A CPU limit as Linux enforces it for a container. The process runs at full speed until it has used its quota, and is
 * then throttled until the next period begins. Unused quota does not carry over.
 */
const PERIOD_MS = 100
const MILLICORES_PER_CORE = 1_000

export class CpuQuota {
  readonly #quotaMs: number
  #periodEndsAt: number
  #usedMs = 0

  /** The first period begins at `now`. */
  constructor(millicores: number, now: number) {
    this.#quotaMs = (PERIOD_MS * millicores) / MILLICORES_PER_CORE
    this.#periodEndsAt = now + PERIOD_MS
  }

  /** Spends `workMs` of CPU time from `now` on, and returns how long that takes, including the throttling. */
  spend(workMs: number, now: number): number {
    let at = now
    let leftMs = workMs
    for (;;) {
      if (at >= this.#periodEndsAt) this.#beginPeriod(at)
      const availableMs = Math.min(this.#quotaMs - this.#usedMs, this.#periodEndsAt - at)
      if (leftMs <= Math.max(0, availableMs)) break
      leftMs -= availableMs
      at = this.#periodEndsAt
    }
    this.#usedMs += leftMs
    return at - now + leftMs
  }

  #beginPeriod(at: number): void {
    const idlePeriods = Math.floor((at - this.#periodEndsAt) / PERIOD_MS)
    this.#periodEndsAt += PERIOD_MS * (idlePeriods + 1)
    this.#usedMs = 0
  }
}
