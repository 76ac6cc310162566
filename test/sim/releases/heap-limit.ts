/** Lets the nodes of one program see the heap limit of a container, although all programs share one process. */
import v8 from 'node:v8'

/** Reports a half-full heap with this `--max-old-space-size`. Returns a function that restores the real values. */
export function simulateHeapLimit(limitMib: number): () => void {
  const { getHeapStatistics, getHeapSpaceStatistics } = v8
  const youngGenerationMib = 3
  const heapSizeLimit = (limitMib + youngGenerationMib) * 2 ** 20
  v8.getHeapStatistics = () => ({ ...getHeapStatistics(), heap_size_limit: heapSizeLimit })
  // The real heap holds every build and the garbage of earlier programs, so it can exceed the simulated limit.
  const halfFull = { space_size: heapSizeLimit / 2, space_used_size: heapSizeLimit / 2 }
  const oldSpaces = getHeapSpaceStatistics().filter(({ space_name }) => space_name === 'old_space')
  v8.getHeapSpaceStatistics = () => oldSpaces.map((space) => ({ ...space, ...halfFull }))
  const { execArgv } = process
  process.execArgv = [`--max-old-space-size=${limitMib}`]
  return () => {
    v8.getHeapStatistics = getHeapStatistics
    v8.getHeapSpaceStatistics = getHeapSpaceStatistics
    process.execArgv = execArgv
  }
}
