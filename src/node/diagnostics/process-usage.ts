/**
 * Measures the memory, event loop utilization and file descriptors of this process. No function in this file throws:
 * a value that the runtime cannot measure, or may not read, is 0.
 */
import { totalmem } from 'node:os'
import { tryOrUndefined } from '../../base/errors.ts'
import { runtimeName } from '../../base/platform.ts'
import { version1Limits } from './cgroup-limit.ts'
import { oldGenerationLimit } from './heap-limit.ts'

/** The memory that the process uses, and its limits. */
export interface MemoryUsage {
  readonly residentBytes: number
  /** The memory limit of the container, or undefined if there is none. */
  readonly limitBytes: number | undefined
  /**
   * The size of the heap's old generation, including uncollected garbage. The process crashes when the old generation
   * is full. On Bun, this is the size of the whole heap.
   */
  readonly heapBytes: number
  /** The limit of `heapBytes`. On Bun, whose heap has no limit, this is the memory of the container or machine. */
  readonly heapLimitBytes: number
  /**
   * The usage as a fraction of the heap limit or the container limit, whichever is higher (0 to 1). Only private memory
   * counts toward the container limit, because the kernel can reclaim mapped files such as the Node.js binary.
   */
  readonly used: number
}

/** The time that the event loop has spent active and idle since the process started, in ms. */
export interface LoopTimes {
  readonly active: number
  readonly idle: number
}

export interface DescriptorUsage {
  readonly open: number
  readonly limit: number
}

type HeapUsage = Pick<MemoryUsage, 'heapBytes' | 'heapLimitBytes'>

export function memoryUsage(): MemoryUsage {
  // Reading the current RSS needs a file descriptor. If none is available, the peak RSS is used.
  const residentBytes =
    tryOrUndefined(() => process.memoryUsage.rss()) ?? tryOrUndefined(() => 1_024 * process.resourceUsage().maxRSS) ?? 0
  const memoryBytes = containerLimitBytes() ?? machineBytes()
  // Node.js does not see the limit of a parent cgroup, such as an ECS task.
  const limitBytes = asLimit(Math.min(memoryBytes, version1Limits(readSystemFile)?.hardBytes ?? memoryBytes))
  const { heapBytes, heapLimitBytes } = tryOrUndefined(v8HeapUsage) ?? {
    heapBytes: tryOrUndefined(() => process.memoryUsage().heapUsed) ?? 0,
    heapLimitBytes: memoryBytes,
  }
  const containerUsed = limitBytes === undefined ? 0 : (privateBytes() || residentBytes) / limitBytes
  const used = Math.max(heapBytes / heapLimitBytes, containerUsed)
  return { residentBytes, limitBytes, heapBytes, heapLimitBytes, used: Math.min(1, used) }
}

/** Node.js reports a reservation of cgroups version 1 as the limit, but only the hard limit is enforced. */
export function containerLimitBytes(): number | undefined {
  const reportedBytes = reportedLimitBytes()
  if (reportedBytes === undefined) return undefined
  const version1 = version1Limits(readSystemFile)
  return version1?.reservedBytes === reportedBytes ? asLimit(version1.hardBytes) : reportedBytes
}

/** Returns the memory limit of the container according to Node.js, or undefined if there is none. */
function reportedLimitBytes(): number | undefined {
  // Without a limit, Node.js returns undefined, 0 or a huge number, depending on its version.
  return asLimit(tryOrUndefined(() => process.constrainedMemory()) ?? 0)
}

function asLimit(bytes: number): number | undefined {
  return bytes > 0 && bytes < machineBytes() ? bytes : undefined
}

export function machineBytes(): number {
  return tryOrUndefined(totalmem) ?? Number.MAX_SAFE_INTEGER
}

/**
 * Returns the resident memory that the kernel cannot reclaim, which excludes the Node.js binary and cached files. It is
 * 0 on systems without Linux's /proc.
 */
export function privateBytes(): number {
  return 1_024 * Number(/^RssAnon:\s+(\d+)/m.exec(readSystemFile('/proc/self/status'))?.[1] ?? 0)
}

export function readSystemFile(path: string): string {
  return tryOrUndefined(() => process.getBuiltinModule('node:fs').readFileSync(path, 'utf8')) ?? ''
}

/** Reads no file, so it is much cheaper than `memoryUsage`. It is 0 on Bun, whose heap has no limit. */
export function oldGenerationBytes(measure: 'space_size' | 'space_used_size'): number {
  if (runtimeName() === 'Bun') return 0
  const spaces = tryOrUndefined(() => process.getBuiltinModule('node:v8').getHeapSpaceStatistics()) ?? []
  const old = spaces.filter(({ space_name }) => !space_name.startsWith('new_'))
  return old.reduce((sum, space) => sum + space[measure], 0)
}

function v8HeapUsage(): HeapUsage | undefined {
  // Bun does not run on V8. The heap limit that it reports is made up from the memory in use.
  if (runtimeName() === 'Bun') return undefined
  const heapLimitBytes = oldGenerationLimit({
    heapLimitBytes: process.getBuiltinModule('node:v8').getHeapStatistics().heap_size_limit,
    memoryBytes: reportedLimitBytes() ?? machineBytes(),
    options: [process.env['NODE_OPTIONS'] ?? '', ...process.execArgv].join(' '),
    workerYoungMib: process.getBuiltinModule('node:worker_threads').resourceLimits?.maxYoungGenerationSizeMb,
  })
  return { heapBytes: oldGenerationBytes('space_used_size'), heapLimitBytes }
}

export function loopTimes(): LoopTimes {
  // Bun lacks this measurement, and so does the `performance` object that fake timers install in an application's tests.
  return tryOrUndefined(() => performance.eventLoopUtilization()) ?? { active: 0, idle: 0 }
}

/** Returns the event loop utilization between two measurements, from 0 to 1. */
export function loopUtilization(before: LoopTimes, now: LoopTimes): number {
  const [active, idle] = [now.active - before.active, now.idle - before.idle]
  return active > 0 && idle >= 0 ? active / (active + idle) : 0
}

/**
 * Returns undefined on systems without Linux's /proc. Both numbers are 0 if no descriptor is left to read /proc with.
 */
export function descriptorUsage(): DescriptorUsage | undefined {
  try {
    const { readdirSync, readFileSync, statSync } = process.getBuiltinModule('node:fs')
    const limit = Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'latin1'))?.[1])
    // Since Linux 6.2, the size of this directory is the number of open descriptors, which avoids listing them.
    const open = statSync('/proc/self/fd').size || readdirSync('/proc/self/fd').length
    return limit > 0 ? { open, limit } : undefined
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    return code === 'EMFILE' || code === 'ENFILE' ? { open: 0, limit: 0 } : undefined
  }
}
