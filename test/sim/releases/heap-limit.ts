/** Lets the nodes of one program see the heap limit of a container, although all programs share one process. */
import v8 from 'node:v8'

/** Reports this heap limit, as `--max-old-space-size` would. Returns a function that restores the real limit. */
export function simulateHeapLimit(limitMib: number): () => void {
  const { getHeapStatistics } = v8
  const youngGenerationMib = 3
  const heapSizeLimit = (limitMib + youngGenerationMib) * 2 ** 20
  v8.getHeapStatistics = () => ({ ...getHeapStatistics(), heap_size_limit: heapSizeLimit })
  const { execArgv } = process
  process.execArgv = [`--max-old-space-size=${limitMib}`]
  return () => {
    v8.getHeapStatistics = getHeapStatistics
    process.execArgv = execArgv
  }
}
