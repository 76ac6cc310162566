/** Fills the lease table of a node much faster than running that many jobs would. */
import type { ShoalNode } from '../../../src/index.ts'
import { type Lease, ONCE_SERVICE } from '../../../src/once/lease.ts'

/** This many leases make a table evict at least 250 older leases, which expire earlier. */
export const FLOOD_SIZE = 10_250

export function endedLease(id: string, fields: Partial<Lease> = {}): Lease {
  const owner = { id, node: 'earlier', boot: '1', run: 1, again: false }
  return { ...owner, phase: 'ended', step: 3, keepMs: 7_200_000, outcome: 'succeeded', ...fields }
}

/** Each ID is a job of its own, so the table evicts by expiry alone. */
export function floodLeases(prefix: string = 'flood'): Lease[] {
  return Array.from({ length: FLOOD_SIZE }, (_, index) => endedLease(`${prefix}-${index}:mail`))
}

/** Sends the node what a leaving participant would send. */
export function giveToTable(node: ShoalNode, items: readonly unknown[]): Promise<unknown> {
  return node.callCb(ONCE_SERVICE, 'take', [items], { nodes: [node.name], timeout: 60_000 })
}
