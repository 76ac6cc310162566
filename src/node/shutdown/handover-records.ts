/**
 * The records that a node holds for one library: a set of strings, each with an expiry time. The set has no clock:
 * `now` is an argument.
 */

/** A piece of a library's state that outlives its node. See `ShoalNode.handOver`. */
export interface HandoverRecord {
  /** The content, such as JSON. Records with equal `data` are one record, which expires at the later time. */
  readonly data: string
  /** The remaining time to live in ms, at most 366 days. */
  readonly ttl: number
}

export const TTL_MS_MAX: number = 366 * 86_400_000
/** In characters. Even at three bytes for each character, a full set fits into one call. */
export const SET_SIZE_MAX: number = 4 * 1_024 * 1_024
/** What each record counts in addition to its data, so that the number of records is limited too. */
const RECORD_OVERHEAD = 64

export function isRecord(value: unknown): value is HandoverRecord {
  const { data, ttl } = (value ?? {}) as Partial<Record<keyof HandoverRecord, unknown>>
  return typeof data === 'string' && typeof ttl === 'number' && ttl >= 0 && ttl <= TTL_MS_MAX
}

export class RecordSet {
  #expiries = new Map<string, number>()

  /** Adds records, and returns how many records were dropped for lack of room. Those closest to expiry go first. */
  add(records: readonly HandoverRecord[], now: number): number {
    for (const { data, ttl } of records) this.#expiries.set(data, Math.max(now + ttl, this.#expiries.get(data) ?? now))
    const live = [...this.#expiries].filter(([, expiresAt]) => expiresAt > now).sort(([, a], [, b]) => b - a)
    let room = SET_SIZE_MAX
    this.#expiries = new Map()
    for (const [data, expiresAt] of live) {
      const size = data.length + RECORD_OVERHEAD
      if (size > room) continue
      room -= size
      this.#expiries.set(data, expiresAt)
    }
    return live.length - this.#expiries.size
  }

  /** Returns the records that have not expired, with the longest-lived record first. */
  all(now: number): HandoverRecord[] {
    return [...this.#expiries].flatMap(([data, expiresAt]) =>
      expiresAt > now ? [{ data, ttl: Math.min(TTL_MS_MAX, expiresAt - now) }] : [],
    )
  }
}
