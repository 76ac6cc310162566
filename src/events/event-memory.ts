import type { MemoryBudget } from '../base/memory-budget.ts'

/** The memory from which the limits for pending, queued and held events follow. */
export interface EventMemory {
  readonly budget: MemoryBudget
  /** Whether the process is near the memory limit of its container. */
  readonly isLow: () => boolean
}

/** While memory is low, each node and each group may still have this much, which is enough if it is healthy. */
export const LOW_MEMORY_BYTES: number = 2 * 2 ** 20

/** The account of the deliveries that are in flight, and the memory that each takes on one side without its data. */
export const PENDING_EVENTS = 'the events in flight'
export const DELIVERY_BYTES = 6_144
