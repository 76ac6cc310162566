/** Chooses the number of workers of the fast suite. */
import { availableParallelism, totalmem } from 'node:os'

/** A worker keeps the modules of all its files, and some tests start a compiler. */
const WORKER_BYTES = 2 * 2 ** 30
/** With more workers, the run still has to wait for its slowest file. */
const WORKERS_MAX = 8

/** Leaves one core to Vitest's main process, which compiles the files, but always uses at least two workers. */
export function workerCount(cores: number = availableParallelism(), memoryBytes: number = usableMemory()): number {
  return Math.max(2, Math.min(cores - 1, Math.floor(memoryBytes / WORKER_BYTES), WORKERS_MAX))
}

function usableMemory(): number {
  return Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY)
}
