/**
 * Sizes the flow-control window of a stream, which is how far the sender may be ahead of the reader. The window starts
 * small, because data in flight delays all later frames. It doubles for as long as that increases throughput, so that
 * it can fill a high-latency link. The bandwidth-delay product is measured as the data that arrives between a ping and
 * its pong.
 */
import type { Credit } from '../wire/envelope.ts'

/** The initial window in items. */
export const ITEMS_WINDOW = 256
const BYTES_WINDOW_MAX = 131_072
const BYTES_WINDOW_MIN = 16_384
/** The initial windows of all streams on a connection share this many bytes, but none gets less than the minimum. */
const BYTES_SHARED = 67_108_864
/** A window grows to at most this multiple of its initial size. */
const GROWTH_MAX = 64
/** With a round trip below this, the initial window is large enough. */
const LOW_LATENCY_MS = 2
/** The window is the bottleneck if this fraction of it arrives within one round trip. */
const SATURATED_FRACTION = 2 / 3
/** The window grows again only if its last growth increased throughput by this factor. */
const GAIN_MIN = 1.25

export interface InitialWindow extends Credit {
  /** True if the service contract sets the number of items. Only the byte window may then grow. */
  readonly isFixedItems?: boolean | undefined
}

/** The window for a new stream on a connection that already has `streams`. `items` is the contract's window, if any. */
export function windowFor(streams: number, items?: number): InitialWindow {
  const share = Math.floor(BYTES_SHARED / (streams + 1))
  const bytes = Math.max(BYTES_WINDOW_MIN, Math.min(BYTES_WINDOW_MAX, share))
  return { items: items ?? ITEMS_WINDOW, bytes, isFixedItems: items !== undefined }
}

/** What is needed to measure the round trip to the sender. */
export interface NetworkPath {
  readonly now: () => number
  readonly ping: () => void
}

export class StreamWindow implements Credit {
  items: number
  /** A single large item may exceed this. */
  bytes: number
  readonly #initial: InitialWindow
  readonly #path: NetworkPath | undefined
  /** Whether the stream has needed more than its initial window. A short stream is not worth a ping. */
  #hasGrantedCredit = false
  #isLowLatency = false
  /** What has arrived since the outstanding ping was sent. */
  #sample: { readonly sentAt: number; items: number; bytes: number } | undefined
  /** The throughput in bytes per ms when the window last grew. */
  #throughput = 0

  /** Without a `path` the window does not grow. */
  constructor(initial: InitialWindow, path: NetworkPath | undefined) {
    this.items = initial.items
    this.bytes = initial.bytes
    this.#initial = initial
    this.#path = path
  }

  noteCreditGranted(): void {
    this.#hasGrantedCredit = true
  }

  noteItem(bytes: number): void {
    if (this.#sample !== undefined) {
      this.#sample.items++
      this.#sample.bytes += bytes
    } else if (this.#hasGrantedCredit && this.#path !== undefined && !this.#isLowLatency && this.#canGrow()) {
      this.#sample = { sentAt: this.#path.now(), items: 1, bytes }
      this.#path.ping()
    }
  }

  /**
   * Handles the pong. Returns the additional credit if the window grows. `tryReserve` must provide the memory for it.
   */
  handlePong(tryReserve: (bytes: number) => boolean): Credit | undefined {
    const sample = this.#sample
    if (sample === undefined || this.#path === undefined) return undefined
    this.#sample = undefined
    const rttMs = this.#path.now() - sample.sentAt
    this.#isLowLatency = rttMs < LOW_LATENCY_MS
    const throughput = sample.bytes / rttMs
    if (this.#isLowLatency || !this.#isSaturated(sample)) return undefined
    // A window that is smaller than one item cannot increase throughput yet, so it grows regardless.
    const isWorthGrowing = throughput >= this.#throughput * GAIN_MIN || sample.bytes >= sample.items * this.bytes
    if (!isWorthGrowing || !tryReserve(this.bytes)) return undefined
    this.#throughput = throughput
    const more = { items: this.#initial.isFixedItems === true ? 0 : this.items, bytes: this.bytes }
    this.items += more.items
    this.bytes += more.bytes
    return more
  }

  #isSaturated({ items, bytes }: Credit): boolean {
    if (bytes >= this.bytes * SATURATED_FRACTION) return true
    return this.#initial.isFixedItems !== true && items >= this.items * SATURATED_FRACTION
  }

  #canGrow(): boolean {
    return this.bytes < this.#initial.bytes * GROWTH_MAX
  }
}
