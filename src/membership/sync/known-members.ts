/**
 * Lets a fetch identify the alive members that its sender already knows, so that the reply can leave them out. In a mass
 * start, every node fetches about ten times, and most of each member list would be a repetition.
 *
 * A member is identified by a 32-bit hash of its name and incarnation. After a collision, the member is missing until
 * gossip or the periodic push/pull brings it.
 */
import { fnv1a } from '../../base/fnv.ts'
import type { MemberTable } from '../state/member-table.ts'
import { KNOWN_BYTES_MAX, type PushNodeState, WIRE_STATE } from '../wire/messages.ts'

const HASH_BYTES = 4

/** `ends` are the names of the two nodes of the exchange. Detecting a name conflict needs their entries in the reply. */
export function encodeKnown(members: MemberTable, ends: readonly string[]): Uint8Array {
  const alive = [...members.values()]
    .filter(({ state, name }) => state === 'alive' && !ends.includes(name))
    .slice(0, KNOWN_BYTES_MAX / HASH_BYTES)
  const view = new DataView(new ArrayBuffer(HASH_BYTES * alive.length))
  for (const [index, entry] of alive.entries()) view.setInt32(HASH_BYTES * index, hashOf(entry))
  return new Uint8Array(view.buffer)
}

export function withoutKnown(nodes: PushNodeState[], known: Uint8Array | undefined): PushNodeState[] {
  if (known === undefined) return nodes
  const view = new DataView(known.buffer, known.byteOffset, known.length)
  const hashes = new Set<number>()
  for (let at = 0; at + HASH_BYTES <= known.length; at += HASH_BYTES) hashes.add(view.getInt32(at))
  return nodes.filter((node) => node.state !== WIRE_STATE.alive || !hashes.has(hashOf(node)))
}

function hashOf({ name, incarnation }: Pick<PushNodeState, 'name' | 'incarnation'>): number {
  return fnv1a(`${name} ${incarnation}`)
}
