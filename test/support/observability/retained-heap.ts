/** Measures how much heap a list of objects retains. Each measurement runs several full garbage collections. */
import { getHeapCodeStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect } from 'vitest'

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

/** Enough objects to make all other memory negligible. */
export const RECORDS = 10_000
/** Without the protection, an object with the key "1023" takes 2,000 to 30,000 bytes. */
export const BYTES_PER_RECORD_MAX = 1_200

/**
 * Measures the retained heap per object, as the memory that is freed when the objects are released. V8 frees some
 * garbage of earlier tests only after several collections, so the measurement is repeated until two results agree.
 */
export function bytesPerRecord(make: () => unknown): number {
  const samples: number[] = []
  while (samples.length < 20) {
    const bytes = freedPerRecord(make)
    if (samples.some((earlier) => Math.abs(earlier - bytes) < 0.05 * bytes)) return bytes
    samples.push(bytes)
  }
  throw new Error(`no two measurements of the heap agree: ${samples.join(', ')} bytes per object`)
}

function freedPerRecord(make: () => unknown): number {
  let kept: unknown = make()
  expect((kept as readonly unknown[]).length).toBe(RECORDS)
  collect()
  const before = process.memoryUsage().heapUsed
  kept = undefined
  collect()
  return (before - process.memoryUsage().heapUsed) / RECORDS
}

/** Returns the size of the live heap and of all buffers in MB, without compiled code, which grows during warm-up. */
export function liveMegabytes(): number {
  collect()
  collect() // Buffers are freed after the collection that finds them unused.
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return (heapUsed - getHeapCodeStatistics().code_and_metadata_size + arrayBuffers) / 1e6
}

export const listOf = <T>(count: number, make: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i))
