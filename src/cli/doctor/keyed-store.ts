/**
 * Recognizes a slow or failing store of `shoal/keyed`, whose queries count as the own time of the handlers. Other
 * services may be slow for their own reasons, so the checks still name the slow methods of the same node.
 */
import { quoteNames } from './finding.js'
import type { Snapshot } from './snapshot.js'

const REASONS: ReadonlySet<string> = new Set(['store-slow', 'store-failed'])
/** A node repeats these faults every 30 s while the problem lasts. */
const FAULT_AGE_MS_MAX = 45_000

/** Returns the problem with its fix, or undefined if none of these nodes has recently reported its store. */
export function slowStore(nodes: readonly string[], { reports }: Snapshot): string | undefined {
  const names = reports
    .filter(({ report }) =>
      report.keyedFaults.some(({ kind, agoMs }) => REASONS.has(kind) && agoMs <= FAULT_AGE_MS_MAX),
    )
    .map(({ name }) => name)
    .filter((name) => nodes.includes(name))
  if (names.length === 0) return undefined
  return `the store of keyed state is slow or failing on ${quoteNames(names)}: check the database for locks or an outage, and the size of its pool`
}
