/**
 * The format of the snapshot file, which holds the cluster name and the names and addresses of the live members. The
 * parser accepts a limited number of IP addresses and no host names. File access is in `snapshot-file.ts`.
 */
import { type HostPort, ipToBytes, tryParseHostPort } from '../../base/address.ts'
import { utf8Encode } from '../../base/bytes.ts'
import { tryOrUndefined } from '../../base/errors.ts'
import { isLive, type Member } from '../core/member.ts'

interface SnapshotMember {
  readonly name: string
  /** `host:port`, with an IP literal as host. */
  readonly address: string
}

type ParsedSnapshot =
  { readonly ok: true; readonly addresses: readonly HostPort[] } | { readonly ok: false; readonly reason: string }

/** Members beyond this count, or beyond `SNAPSHOT_BYTES_MAX`, are left out of the file. */
export const SNAPSHOT_MEMBERS_MAX = 1_024
export const SNAPSHOT_BYTES_MAX = 262_144
const VERSION = 1
/** The bytes reserved for the JSON around the member list, not counting the cluster name. */
const FRAME_BYTES = 128

/** The live members except `self`, sorted by name, so that the same members give the same text. */
export function membersToKeep(members: readonly Member[], self: string): SnapshotMember[] {
  return members
    .filter((member) => member.name !== self && isLive(member))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .slice(0, SNAPSHOT_MEMBERS_MAX)
    .map(({ name, address }) => ({ name, address }))
}

/** JSON with one member per line. Members that would exceed 256 KiB are left out. */
export function encodeSnapshot(cluster: string, members: readonly SnapshotMember[]): string {
  const quotedCluster = JSON.stringify(cluster)
  let bytesLeft = SNAPSHOT_BYTES_MAX - FRAME_BYTES - utf8Encode(quotedCluster).length
  const lines: string[] = []
  for (const { name, address } of members.slice(0, SNAPSHOT_MEMBERS_MAX)) {
    const line = `  ${JSON.stringify([name, address])}`
    bytesLeft -= utf8Encode(line).length + 2 // Two more for the comma and the line feed.
    if (bytesLeft < 0) break
    lines.push(line)
  }
  return `{\n"shoalSnapshot": ${VERSION},\n"cluster": ${quotedCluster},\n"members": [\n${lines.join(',\n')}\n]\n}\n`
}

/** The addresses in a snapshot of this cluster. Invalid members are skipped. */
export function parseSnapshot(text: string, cluster: string): ParsedSnapshot {
  if (text.length > SNAPSHOT_BYTES_MAX) return { ok: false, reason: `it is larger than ${SNAPSHOT_BYTES_MAX} bytes` }
  const root: Record<string, unknown> = tryOrUndefined(() => JSON.parse(text)) ?? {}
  if (!Array.isArray(root['members'])) return { ok: false, reason: 'it is not a complete snapshot' }
  if (root['shoalSnapshot'] !== VERSION) return { ok: false, reason: `its version is not ${VERSION}` }
  if (root['cluster'] !== cluster) {
    return { ok: false, reason: `it belongs to cluster ${String(JSON.stringify(root['cluster'])).slice(0, 300)}` }
  }
  const addresses = new Map<string, HostPort>()
  for (const member of root['members'].slice(0, SNAPSHOT_MEMBERS_MAX) as readonly unknown[]) {
    const address: unknown = Array.isArray(member) ? member[1] : undefined
    const parsed = typeof address === 'string' ? tryParseHostPort(address) : undefined
    if (parsed !== undefined && parsed.port > 0 && ipToBytes(parsed.host) !== undefined)
      addresses.set(String(address), parsed)
  }
  return { ok: true, addresses: [...addresses.values()] }
}
