/** Gives each node and client its memory budget. */
import { BUDGET, MemoryBudget } from '../base/memory-budget.ts'
import type { Runtime } from '../base/runtime.ts'
import { machineBytes, memoryUsage } from './diagnostics/process-usage.ts'

/**
 * All nodes and clients of a thread share one budget, as they share its heap, even if they come from the ESM and the
 * CommonJS build. On a test network each node stands for a process, so it does not depend on other nodes or earlier tests.
 */
export function budgetFor({ sockets }: Runtime): MemoryBudget {
  const owner: { [BUDGET]?: MemoryBudget } = sockets === undefined ? (globalThis as object) : {}
  const { heapLimitBytes, limitBytes = machineBytes() } = memoryUsage()
  owner[BUDGET] ??= new MemoryBudget(heapLimitBytes, limitBytes)
  return owner[BUDGET]
}
