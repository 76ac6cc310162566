/**
 * Detects that the process is near the memory limit of its container. The limits for events follow from the heap limit,
 * and V8 allows a heap that is larger than a small container.
 */
import { memoryUsage, privateBytes } from './process-usage.js'

const MIB = 2 ** 20
/** The memory that must stay free for socket buffers and garbage, as a fraction of the container and in bytes. */
const MARGIN = { share: 1 / 8, bytesMax: 64 * MIB }
/** A measurement is repeated when a process that grows at this rate could have used up its free memory. */
const GROWTH_BYTES_PER_MS = MIB / 2
const INTERVAL_MS_MIN = 5

export class ContainerMemory {
  readonly #now: () => number
  #usableBytes: number | undefined
  #isLow = false
  #measureAt = Number.NEGATIVE_INFINITY

  constructor(now: () => number) {
    this.#now = now
  }

  isLow(): boolean {
    this.#usableBytes ??= usableBytes()
    if (this.#usableBytes === Number.POSITIVE_INFINITY || this.#now() < this.#measureAt) return this.#isLow
    const freeBytes = this.#usableBytes - privateBytes()
    this.#isLow = freeBytes < 0
    this.#measureAt = this.#now() + Math.max(INTERVAL_MS_MIN, freeBytes / GROWTH_BYTES_PER_MS)
    return this.#isLow
  }
}

function usableBytes(): number {
  const { limitBytes = Number.POSITIVE_INFINITY } = memoryUsage()
  return limitBytes - Math.min(MARGIN.share * limitBytes, MARGIN.bytesMax)
}
