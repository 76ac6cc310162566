/**
 * Finds the limit of V8's old generation, at which a process runs out of memory. V8 reports only the limit of both
 * generations together, and the young generation can be most of that: 96 MiB on Node.js 26, however small the old
 * generation is.
 */

interface HeapSettings {
  /** The limit of both generations together, as V8 reports it. */
  readonly heapLimitBytes: number
  /** The memory of the container, or else of the machine. */
  readonly memoryBytes: number
  /** NODE_OPTIONS followed by the command line options. The last value of an option wins. */
  readonly options: string
  /** The limit of the young generation, which Node.js reports only in a worker thread. */
  readonly workerYoungMib: number | undefined
}

const MIB = 2 ** 20
/** V8 reserves two semi-spaces for young objects, and the size of a third for large young objects. */
const SEMI_SPACES = 3
/** Twice the largest young generation that any known version of V8 chooses by itself. */
const DEFAULT_YOUNG_BYTES_MAX = 384 * MIB

/** The result is exact if an option gives the size of either generation. Otherwise it is an estimate. */
export function oldGenerationLimit(settings: HeapSettings): number {
  const { heapLimitBytes } = settings
  const young = configuredYoungBytes(settings)
  const old = configuredOldBytes(settings)
  // An option that does not fit V8's limit is not in effect. For example, dotenv sets NODE_OPTIONS too late.
  // With --max-heap-size, the young generation gets the rest of the heap, however large that is.
  const hasHeapSize = optionValue(settings.options, 'max-heap-size') !== undefined
  const youngMax = young ?? (hasHeapSize ? heapLimitBytes : DEFAULT_YOUNG_BYTES_MAX)
  if (old !== undefined && old < heapLimitBytes && heapLimitBytes - old <= youngMax) return old
  const rest = heapLimitBytes - (young ?? defaultYoungBytes(settings))
  return rest > 0 ? rest : heapLimitBytes
}

function configuredOldBytes({ options, memoryBytes }: HeapSettings): number | undefined {
  // The percentage takes precedence, whatever the order of the options.
  const percentage = optionValue(options, 'max-old-space-size-percentage')
  if (percentage !== undefined) return Math.floor((Math.floor(memoryBytes / MIB) * percentage) / 100) * MIB
  const mib = optionValue(options, 'max-old-space-size')
  return mib === undefined ? undefined : mib * MIB
}

function configuredYoungBytes({ options, workerYoungMib }: HeapSettings): number | undefined {
  const semiSpaceMib =
    optionValue(options, 'max-semi-space-size') ??
    (workerYoungMib === undefined ? undefined : workerYoungMib / SEMI_SPACES)
  return semiSpaceMib === undefined ? undefined : SEMI_SPACES * nextPowerOfTwo(semiSpaceMib) * MIB
}

/**
 * The young generation that V8 chooses, as measured for V8 14. It is negligible with up to 512 MiB of memory,
 * and grows in powers of two until the memory reaches 4 GiB.
 */
function defaultYoungBytes({ options, memoryBytes }: HeapSettings): number {
  // By default, V8 gives the heap half of the memory.
  const heapMib = optionValue(options, 'max-heap-size')
  const memoryMib = heapMib === undefined ? memoryBytes / MIB : 2 * heapMib
  if (memoryMib <= 512) return 0
  return 96 * Math.min(1, nextPowerOfTwo(memoryMib) / 4_096) * MIB
}

/** Accepts the spellings of Node.js and V8: dashes or underscores, `=` or a space, and quotes. */
function optionValue(options: string, name: string): number | undefined {
  const matches = [...options.replaceAll('_', '-').matchAll(new RegExp(`-${name}(?:=|\\s+)"?([\\d.]+)`, 'g'))]
  const value = Number(matches.at(-1)?.[1])
  return value > 0 ? value : undefined
}

function nextPowerOfTwo(value: number): number {
  return 2 ** Math.ceil(Math.log2(value))
}
