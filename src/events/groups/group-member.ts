/**
 * Chooses the node that receives an event for a consumer group. If that node has several members of the group,
 * `subscribers.ts` chooses among them.
 */
import { randomInt } from '../../base/random.ts'
import type { EventsParts } from '../events-parts.ts'

export type MemberChoiceParts = Pick<EventsParts, 'node' | 'random' | 'registry'>

/**
 * Returns the local node if it is a candidate and `localFirst` is set. Otherwise returns a random node, preferring
 * nodes that are not suspected. Returns `undefined` if `nodes` is empty.
 */
export function chooseMember(
  { node: localNode, random, registry }: MemberChoiceParts,
  nodes: readonly string[],
  localFirst = true,
): string | undefined {
  if (localFirst && nodes.includes(localNode)) return localNode
  const healthy = nodes.filter((node) => !registry.isSuspect(node))
  const candidates = healthy.length === 0 ? nodes : healthy
  return candidates[randomInt(random, candidates.length)]
}
