/**
 * Adds this node's delisted instance to the candidates of a call that this node makes. It is a fallback:
 * healthy instances elsewhere come first, so that a leaving node exits sooner and keys go where all other nodes send them.
 */
import type { ServiceEndpoint } from './records/effects.ts'
import type { Instance } from './records/record.ts'
import type { ClusterView } from './view/cluster-view.ts'
import { matches, type SelectionWish } from './view/selection.ts'

interface Query {
  readonly view: Pick<ClusterView, 'endpoint' | 'suspects'>
  readonly criteria: SelectionWish
  /** The nodes that the caller named, in the order in which to try them. */
  readonly nodes: readonly string[] | undefined
}

export function withDelistedInstance(
  listed: readonly ServiceEndpoint[],
  own: Instance,
  query: Query,
): readonly ServiceEndpoint[] {
  if (query.nodes?.includes(own.node) === false || listed.some(({ local }) => local)) return listed
  if (own.weight === 0 && query.nodes === undefined) return listed
  const endpoint = query.view.endpoint(own.node, own.service, own.version)
  if (endpoint === undefined || !matches(own, query.criteria)) return listed
  const index = indexFor(listed, own.node, query)
  return [...listed.slice(0, index), endpoint, ...listed.slice(index)]
}

function indexFor(listed: readonly ServiceEndpoint[], ownNode: string, { view, criteria, nodes }: Query): number {
  if (nodes !== undefined) return listed.filter(({ node }) => nodes.indexOf(node) < nodes.indexOf(ownNode)).length
  // Only `callCbAll` and `call` select without a method, and both guarantee that the local node comes first.
  if (criteria.method === undefined) return 0
  // A key stays with its instance even while that instance is suspected.
  if (criteria.key !== undefined) return listed.length
  return listed.filter(({ node }) => !view.suspects.has(node)).length
}
