/** Decides whether one affinity key explains the overload of a service. */
import { splitBy } from '../../base/group-by.ts'
import { isLoadFailure } from '../thresholds.ts'
import type { Unfinished } from '../unfinished-calls.ts'
import { isSignificant, type Measured, summarize } from './traffic-summary.ts'

/** Fewer calls may share a key by chance. */
const HOT_KEY_CALLS_MIN = 8

/**
 * Takes the rows of one service, and returns the row with the hottest key. Most of the overloaded instances must have a
 * hot key, because a key cannot explain the failures of other instances. `failingNodes` adds instances whose failures
 * may be missing from `served`.
 */
export function findHotKey(
  unfinished: readonly Unfinished[],
  served: readonly Measured[],
  failingNodes: readonly string[] = [],
): Unfinished | undefined {
  const idOf = (node: string, method: string): string => `${node}\0${method}`
  const failing = splitBy(served, ({ node, row }) => idOf(node, row.method)).filter(failsUnderLoad)
  const failingIds = new Set(failing.map(([{ node, row }]) => idOf(node, row.method)))
  const overloaded = unfinished.filter(
    ({ node, method, fullLimit }) => fullLimit !== null || failingIds.has(idOf(node, method)),
  )
  // The methods of an instance may share a limit or a pool, so the calls of all its overloaded methods count.
  const hot = splitBy(overloaded, ({ node }) => node).flatMap((rows) => {
    const running = rows.reduce((sum, row) => sum + row.running, 0)
    return rows.filter((row) => keyCallsOf(row) >= HOT_KEY_CALLS_MIN && 2 * keyCallsOf(row) > running)
  })
  const nodes = new Set([...failingNodes, ...[...failing.flat(), ...overloaded].map(({ node }) => node)])
  return 2 * hot.length > nodes.size ? hot.sort((a, b) => keyCallsOf(b) - keyCallsOf(a))[0] : undefined
}

function failsUnderLoad(measured: readonly Measured[]): boolean {
  const { code, failed, refused, calls } = summarize(measured)
  return isLoadFailure(code) && isSignificant(failed + refused, calls)
}

function keyCallsOf({ busiestKeyCalls }: Unfinished): number {
  return busiestKeyCalls ?? 0
}
