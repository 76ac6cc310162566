/**
 * The heap size from which the limits for queued and held events follow. This is normally the heap limit. V8 allows a
 * heap that is larger than a small container, so the size shrinks while the process is near the container's limit.
 */
import { memoryUsage, privateBytes } from './process-usage.js'

const MIB = 2 ** 20
/** The memory that must stay free for socket buffers and garbage, as a fraction of the container and in bytes. */
const MARGIN = { share: 1 / 8, bytesMax: 64 * MIB }
/** Near the limit, the queues still have room for the ordinary traffic of healthy subscribers. */
const LOW_HEAP_BYTES = 16 * MIB
/** A measurement is repeated when a process that grows at this rate could have used up its free memory. */
const GROWTH_BYTES_PER_MS = MIB / 2
const INTERVAL_MS_MIN = 5

export class UsableHeap {
  readonly #now: () => number
  #limits: { readonly heapLimitBytes: number; readonly limitBytes: number | undefined } | undefined
  #isLow = false
  #measureAt = Number.NEGATIVE_INFINITY

  constructor(now: () => number) {
    this.#now = now
  }

  bytes(): number {
    this.#limits ??= memoryUsage()
    const { heapLimitBytes, limitBytes } = this.#limits
    if (limitBytes !== undefined && this.#now() >= this.#measureAt) this.#measure(limitBytes)
    return this.#isLow ? Math.min(heapLimitBytes, LOW_HEAP_BYTES) : heapLimitBytes
  }

  #measure(limitBytes: number): void {
    const freeBytes = limitBytes - Math.min(MARGIN.share * limitBytes, MARGIN.bytesMax) - privateBytes()
    this.#isLow = freeBytes < 0
    this.#measureAt = this.#now() + Math.max(INTERVAL_MS_MIN, freeBytes / GROWTH_BYTES_PER_MS)
  }
}
