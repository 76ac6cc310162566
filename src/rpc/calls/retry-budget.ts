/**
 * Limits the retries and hedges to each service with a token bucket, so that they cannot make an outage worse. Each call
 * adds a tenth of a token, each second adds ten tokens, and a bucket holds at most 100. Services do not share
 * spare tokens, because the retries that a busy, healthy service would pay for can keep a stalled service overloaded.
 */
import { BoundedMap } from '../../base/bounded-map.ts'

const TOKENS_PER_CALL = 0.1
const TOKENS_PER_SECOND = 10
const TOKENS_MAX = 100
/** Service names may come from untrusted input. */
const SERVICES_MAX = 4_096

export class RetryBudget {
  /** A service without an entry has a full bucket. */
  readonly #buckets = new BoundedMap<string, { tokens: number; readonly filledAt: number }>(SERVICES_MAX)
  /** Retries that were not allowed. */
  denied = 0

  recordCall(service: string): void {
    const bucket = this.#buckets.size === 0 ? undefined : this.#buckets.get(service)
    if (bucket === undefined) return
    bucket.tokens += TOKENS_PER_CALL
    if (bucket.tokens >= TOKENS_MAX) this.#buckets.delete(service)
  }

  /** Takes the token for one retry. Returns false if none is left, and the call then fails with its current error. */
  tryTake(service: string, now: number): boolean {
    const bucket = this.#buckets.get(service) ?? { tokens: TOKENS_MAX, filledAt: now }
    const tokens = Math.min(TOKENS_MAX, bucket.tokens + ((now - bucket.filledAt) * TOKENS_PER_SECOND) / 1_000)
    const isAllowed = tokens >= 1
    if (!isAllowed) this.denied++
    this.#buckets.set(service, { tokens: isAllowed ? tokens - 1 : tokens, filledAt: now })
    return isAllowed
  }
}
