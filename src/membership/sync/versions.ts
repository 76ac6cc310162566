/**
 * memberlist's protocol version check (verifyProtocol), which runs before a member list is merged. A memberlist peer
 * replies to a join before it checks versions, so the joining node must detect and report a conflict by itself.
 */
import type { MemberEntry } from '../core/member.ts'
import { type PushNodeState, WIRE_STATE } from '../wire/messages.ts'

export interface Versioned {
  readonly name: string
  readonly vsn: Uint8Array
  readonly alive: boolean
}

/**
 * Returns the first node for each distinct set of versions, with `alive` set if any node with those versions is alive.
 * The decoder shares one array among equal versions, so the result is short.
 */
export function distinctVersions(
  listed: Iterable<Pick<PushNodeState, 'name' | 'vsn' | 'state'>>,
  members: Iterable<Pick<MemberEntry, 'name' | 'vsn' | 'state'>>,
): Versioned[] {
  const found = new Map<Uint8Array, { name: string; vsn: Uint8Array; alive: boolean }>()
  const add = (name: string, vsn: Uint8Array, alive: boolean): void => {
    const first = found.get(vsn)
    if (first === undefined) found.set(vsn, { name, vsn, alive })
    else if (alive) first.alive = true
  }
  for (const { name, vsn, state } of listed) add(name, vsn, state === WIRE_STATE.alive)
  for (const { name, vsn, state } of members) add(name, vsn, state === 'alive')
  return [...found.values()]
}

/**
 * Every node, in any state, must use a version that all live nodes understand. Returns a description of the first node
 * that does not. Nodes without versions are skipped. memberlist skips them only when it computes the range, and then
 * checks them as version 0.
 */
export function versionConflict(nodes: readonly Versioned[]): string | undefined {
  const known = nodes.filter((node) => node.vsn.length === 6)
  const protocol = rangeOf(known, 0)
  const delegate = rangeOf(known, 3)
  for (const { name, vsn } of known) {
    const [, , protocolNow = 0, , , delegateNow = 0] = vsn
    if (protocolNow < protocol.min || protocolNow > protocol.max) {
      return `node '${name}' protocol version ${protocolNow} is outside [${protocol.min}, ${protocol.max}]`
    }
    if (delegateNow < delegate.min || delegateNow > delegate.max) {
      return `node '${name}' delegate protocol version ${delegateNow} is outside [${delegate.min}, ${delegate.max}]`
    }
  }
  return undefined
}

function rangeOf(nodes: readonly Versioned[], offset: 0 | 3): { min: number; max: number } {
  let min = 0
  let max = 255
  for (const { vsn, alive } of nodes) {
    if (!alive) continue
    min = Math.max(min, vsn[offset] ?? 0)
    max = Math.min(max, vsn[offset + 1] ?? 0)
  }
  return { min, max }
}
