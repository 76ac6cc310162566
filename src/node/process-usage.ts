/** How much of its memory this process uses. */
import { totalmem } from 'node:os'
import { getHeapStatistics } from 'node:v8'

export interface MemoryUsage {
  readonly residentBytes: number
  /** Of the container; undefined if there is none. */
  readonly limitBytes: number | undefined
  readonly heapBytes: number
  readonly heapLimitBytes: number
  /** How near the process is to one of these limits, 0 to 1. */
  readonly used: number
}

export function memoryUsage(): MemoryUsage {
  const { used_heap_size: heapBytes, heap_size_limit: heapLimitBytes } = getHeapStatistics()
  const residentBytes = process.memoryUsage.rss()
  // Without a limit, versions of Node.js answer with undefined, 0 or a huge number.
  const constrained = process.constrainedMemory()
  const limitBytes = constrained > 0 && constrained < totalmem() ? constrained : undefined
  const used = Math.max(heapBytes / heapLimitBytes, residentBytes / (limitBytes ?? Number.POSITIVE_INFINITY))
  return { residentBytes, limitBytes, heapBytes, heapLimitBytes, used: Math.min(1, used) }
}
