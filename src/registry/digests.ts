/**
 * Computes what to send in a push/pull. A peer's digest lists the boot ID and revision that the peer has for each node,
 * and this file finds the record sets that are missing or outdated there. Sets beyond the byte budget wait for a later
 * push/pull.
 */
import type { DigestEntry, RecordSet } from './records/messages.ts'
import type { NodeRecords } from './records/node-records.ts'

// The approximate size of a set's own fields, so that empty sets also count against the budget.
const SET_OVERHEAD_BYTES = 64

export function digestOf(records: NodeRecords): DigestEntry {
  return { node: records.node, bootId: records.bootId, rev: records.rev }
}

/**
 * Returns the sets that are missing from the digest or newer than its entry. The first set is returned even if it
 * exceeds the budget, so that every exchange makes progress.
 */
export function missingSets(
  local: Iterable<NodeRecords>,
  digest: readonly DigestEntry[],
  budgetBytes: number,
): RecordSet[] {
  const known = new Map(digest.map((entry) => [entry.node, entry]))
  const sets: RecordSet[] = []
  let remainingBytes = budgetBytes
  for (const records of local) {
    if (!isNewer(records, known.get(records.node))) continue
    remainingBytes -= records.weight + SET_OVERHEAD_BYTES
    if (remainingBytes < 0 && sets.length > 0) break
    sets.push(records.toSet())
  }
  return sets
}

/** Whether a peer that has `known` lacks some of these records. */
export function isNewer(records: NodeRecords, known: DigestEntry | undefined): boolean {
  if (known === undefined) return true
  return records.bootId === known.bootId ? records.rev > known.rev : records.bootId > known.bootId
}
