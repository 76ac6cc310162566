/** The ring on which the hashes of their names place all shoal nodes. It decides which nodes check which members. */
import { fnv1a } from '../../base/fnv.ts'
import { isLive, isShoalNode, type MemberEntry } from '../core/member.ts'

/** The number of members that each node monitors, and by which each node is monitored. */
export const MONITORED_COUNT = 3
const RING_SIZE = 2 ** 32

/** Returns the predecessors of the named member on the ring, nearest first. A change of members affects only their neighbours. */
export function predecessorsOf(name: string, members: Iterable<MemberEntry>, count: number): MemberEntry[] {
  const own = ringPositionOf(name)
  const nearest: { readonly entry: MemberEntry; readonly distance: number }[] = []
  for (const entry of members) {
    if (entry.name === name || !isLive(entry) || !isShoalNode(entry)) continue
    entry.ringPosition ??= ringPositionOf(entry.name)
    const distance = (own - entry.ringPosition + RING_SIZE) % RING_SIZE
    if (distance >= (nearest[count - 1]?.distance ?? RING_SIZE)) continue
    const at = nearest.findIndex((other) => distance < other.distance)
    nearest.splice(at < 0 ? nearest.length : at, 0, { entry, distance })
    if (nearest.length > count) nearest.pop()
  }
  return nearest.map(({ entry }) => entry)
}

/** FNV-1a followed by the MurmurHash3 finalizer, because names often differ only in their last character. */
function ringPositionOf(name: string): number {
  let hash = fnv1a(name)
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35)
  return (hash ^ (hash >>> 16)) >>> 0
}
