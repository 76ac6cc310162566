/**
 * Lets a new subscriber receive the events that its own calls cause on other nodes.
 *
 * A call can be faster than gossip. For a short time after subscribing, a node therefore adds a header to its calls
 * with the version of its latest subscription list. Nested calls inherit the header, and a handler that publishes an
 * event first waits, for a limited time, until its own node has received that version.
 */
import { tryHeadersBytes } from '../rpc/index.js'

type Headers = Readonly<Record<string, string>>

/** Identifies the latest subscription list that a node has announced. */
export interface SubscriptionHint {
  readonly node: string
  readonly version: number
}

const HEADER = 'shoal-subscribed'

/** Returns the hint in the headers of a call, or `undefined` if there is no valid hint. */
export function tryParseHint(headers: Headers | undefined): SubscriptionHint | undefined {
  const [, version, node] = /^(\d{1,16}) (.+)$/s.exec(headers?.[HEADER] ?? '') ?? []
  return node === undefined ? undefined : { node, version: Number(version) }
}

/** Adds the hint to the headers, unless they already carry a newer hint or would exceed the size limit. */
export function withHint(headers: Headers | undefined, hint: SubscriptionHint): Headers | undefined {
  if ((tryParseHint(headers)?.version ?? 0) >= hint.version) return headers
  const changed = { ...headers, [HEADER]: `${hint.version} ${hint.node}` }
  return tryHeadersBytes(changed) === undefined ? headers : changed
}
