/**
 * Lets a new subscriber receive the events that its own calls cause on other nodes.
 *
 * A call can be faster than gossip. For a short time after subscribing, a node therefore adds a header to its calls with
 * the version of its latest subscription list. Nested calls inherit the header, and `publish` briefly waits until its
 * own node has received that version. If the wait is too short, `late-subscribers.ts` keeps the event.
 */
import { HINT_HEADER } from '../../base/names.ts'
import { tryHeadersBytes } from '../../rpc/index.ts'

type Headers = Readonly<Record<string, string>>

/** Identifies the latest subscription list that a node has announced. Its version is the time of the announcement. */
export interface SubscriptionHint {
  readonly node: string
  readonly version: number
}

/** An endless chain of events must not fill the headers. The oldest lists are the most likely to have spread. */
const HINTS_MAX = 16

/** Returns the valid hints in the headers of a call, with the newest hint of each node, newest first. */
export function hintsOf(headers: Headers | undefined, ...added: SubscriptionHint[]): SubscriptionHint[] {
  const hints = headers?.[HINT_HEADER]
  if (hints === undefined) return added
  for (const text of hints.split(/,(?=\d+ )/, HINTS_MAX)) {
    const match = /^(\d{1,16}) (.+)$/s.exec(text)
    if (match !== null) added.push({ node: match[2] as string, version: Number(match[1]) })
  }
  if (added.length < 2) return added
  added.sort((a, b) => b.version - a.version)
  return added.filter(({ node }, at) => added.findIndex((other) => other.node === node) === at).slice(0, HINTS_MAX)
}

/** Adds the hint to the headers, unless they would exceed the size limit. */
export function withHint(headers: Headers | undefined, hint: SubscriptionHint): Headers | undefined {
  const texts = hintsOf(headers, hint).map(({ version, node }) => `${version} ${node}`)
  const changed = { ...headers, [HINT_HEADER]: texts.join(',') }
  return tryHeadersBytes(changed) === undefined ? headers : changed
}
