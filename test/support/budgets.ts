/** Memory budgets for components that a test creates without a node. */
import { MemoryBudget } from '../../src/base/memory-budget.ts'

export const MIB: number = 2 ** 20

export function newBudget(heapMib = 4_096, memoryMib = 16_384): MemoryBudget {
  return new MemoryBudget(heapMib * MIB, memoryMib * MIB)
}
