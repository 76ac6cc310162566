/**
 * Detects that the process is near the memory limit of its container. The limits for events follow from the heap limit,
 * and V8 allows a heap that is larger than a small container.
 */
import { hardLimitBytes } from './cgroup-limit.ts'
import { containerLimitBytes, privateBytes, readSystemFile } from './process-usage.ts'

const MIB = 2 ** 20
/** The memory that must stay free for socket buffers and garbage, as a fraction of the container and in bytes. */
const MARGIN = { share: 1 / 8, bytesMax: 64 * MIB }
/** A measurement is repeated when a process that grows at this rate could have used up its free memory. */
const GROWTH_BYTES_PER_MS = MIB / 2
const INTERVAL_MS_MIN = 5
/** The limit can change while the process runs, so even a process without a limit is measured again. */
const INTERVAL_MS_MAX = 1_000

export class ContainerMemory {
  readonly #now: () => number
  #freeBytes = Number.POSITIVE_INFINITY
  #measureAt = Number.NEGATIVE_INFINITY

  constructor(now: () => number) {
    this.#now = now
  }

  isLow(): boolean {
    if (this.#now() >= this.#measureAt) {
      this.#freeBytes = measureFreeBytes() ?? this.#freeBytes
      const intervalMs = Math.max(INTERVAL_MS_MIN, this.#freeBytes / GROWTH_BYTES_PER_MS)
      this.#measureAt = this.#now() + Math.min(INTERVAL_MS_MAX, intervalMs)
    }
    return this.#freeBytes < 0
  }
}

/** Returns undefined if nothing can be measured, for example because no file descriptor is free. */
function measureFreeBytes(): number | undefined {
  const usedBytes = privateBytes()
  if (usedBytes === 0) return undefined
  const reportedBytes = containerLimitBytes() ?? Number.POSITIVE_INFINITY
  // Node.js reports the lower of the soft and the hard limit, and a process can exceed only the soft limit.
  const limitBytes = usedBytes > reportedBytes ? hardLimitBytes(readSystemFile) : reportedBytes
  return limitBytes - Math.min(MARGIN.share * limitBytes, MARGIN.bytesMax) - usedBytes
}
