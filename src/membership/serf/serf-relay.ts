/**
 * Decides which broadcasts of Serf agents to relay. Each one is relayed once, unchanged. Otherwise, in a cluster with
 * many shoal nodes, an agent's leave, event or query would not reach all agents, and a leave would look like a failure.
 * Only the syntax of a message is checked.
 */

import { BoundedMap } from '../../base/bounded-map.ts'
import { MsgpackReader, structSchema } from '../wire/msgpack-reader.ts'
import { U32_MAX } from '../wire/records.ts'

/** The types that Serf broadcasts: leave, join, user event and query. Query responses go directly to one node. */
const BROADCAST_TYPES: ReadonlySet<number> = new Set([0, 1, 3, 4])
const QUERY_TYPE = 4
/** A query with this flag is for its receiver only. */
const FLAG_NO_BROADCAST = 2
/** The number of messages remembered for deduplication. Agents stop sending a message within seconds. */
const SEEN_MAX = 4_096

const FLAGS = structSchema('Flags')
const reader = new MsgpackReader()

export class SerfRelay {
  readonly #seen = new BoundedMap<string, true>(SEEN_MAX)

  /**
   * Returns the key under which to relay the message, `seen` for a duplicate, or `foreign` if it is not a Serf
   * broadcast.
   */
  classify(bytes: Uint8Array): { readonly key: string } | 'seen' | 'foreign' {
    if (!isBroadcast(bytes)) return 'foreign'
    const key = `${process.getBuiltinModule('node:zlib').crc32(bytes)} ${bytes.length}`
    if (this.#seen.has(key)) return 'seen'
    this.#seen.set(key, true)
    return { key }
  }
}

/**
 * Returns true if an agent would relay the message: it has a broadcast type, parses exactly, and may be rebroadcast.
 */
function isBroadcast(bytes: Uint8Array): boolean {
  const [type] = bytes
  if (type === undefined || !BROADCAST_TYPES.has(type)) return false
  reader.open(bytes, 1)
  const flags = reader.uint(reader.openStruct(FLAGS).Flags, U32_MAX)
  if (reader.error() !== undefined || reader.position() !== bytes.length) return false
  return type !== QUERY_TYPE || (flags & FLAG_NO_BROADCAST) === 0
}
