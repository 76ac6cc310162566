/**
 * Converts between the member table and the member list of a push/pull, and merges a peer's list (memberlist's
 * mergeState). Members that the peer lists as dead are merged as suspects, so that they can refute.
 *
 * Members that departed long ago are listed only for a peer that may have missed the departure.
 */
import { unreachable } from '../../base/errors.ts'
import { createEntry, type Member, type MemberEntry, snapshotOf } from '../core/member.ts'
import type { MemberTable } from '../state/member-table.ts'
import type { State } from '../state/state.ts'
import { MEMBER_STATES, type PushNodeState, type PushPull, WIRE_STATE } from '../wire/messages.ts'

/** `self` is the name of this node, which is recorded as the accuser of the suspects. */
export function mergeList(nodes: readonly PushNodeState[], state: State, self: string, now: number): void {
  for (const node of nodes) {
    const { name, incarnation, addr, port, meta, vsn } = node
    switch (node.state) {
      case WIRE_STATE.alive:
        state.handleAlive({ type: 'alive', node: name, incarnation, addr, port, meta, vsn }, now, true)
        break
      case WIRE_STATE.left:
        state.handleDead({ type: 'dead', node: name, incarnation, from: name }, now)
        break
      case WIRE_STATE.dead:
        state.addTombstone(name, incarnation, now)
        state.handleListedDown({ type: 'suspect', node: name, incarnation, from: self }, now)
        break
      case WIRE_STATE.suspect:
        state.handleListedDown({ type: 'suspect', node: name, incarnation, from: self }, now)
        break
      default:
        unreachable(node.state)
    }
  }
}

/**
 * Returns the list to send to a member. A dead member gets the whole table, because it may have been partitioned or
 * suspended for any length of time, and the members on its side must learn that they are listed as dead.
 */
export function listForRequest(members: MemberTable, peer: MemberEntry): PushNodeState[] {
  return listOf(members, (entry) => peer.state === 'dead' || entry === peer)
}

/**
 * Returns the list that answers a request. It corrects each old departure that the request lists in another state. A
 * request without members comes from a tool such as the CLI, which gets the whole table unless it sets `recent`.
 */
export function listForReply(
  members: MemberTable,
  { nodes, recent }: Pick<PushPull, 'nodes' | 'recent'>,
): PushNodeState[] {
  const disputed = new Set<MemberEntry>()
  for (const { name, state } of nodes) {
    const entry = members.get(name)
    if (entry !== undefined && WIRE_STATE[entry.state] !== state) disputed.add(entry)
  }
  return listOf(members, (entry) => (nodes.length === 0 && recent !== true) || disputed.has(entry))
}

function listOf(members: MemberTable, isNeeded: (oldDeparture: MemberEntry) => boolean): PushNodeState[] {
  return [...members.values()].filter((entry) => !members.departedLongAgo(entry) || isNeeded(entry)).map(toPushNode)
}

export function toPushNode(entry: MemberEntry): PushNodeState {
  const { name, addr, port, meta, incarnation, vsn } = entry
  return { name, addr, port, meta, incarnation, state: WIRE_STATE[entry.state], vsn }
}

/** Converts an item of a peer's list to the form that users see. */
export function memberOf(node: PushNodeState, wallOffsetMs: number, now: number): Member {
  const entry = createEntry(node.name, node, now)
  entry.incarnation = node.incarnation
  entry.state = MEMBER_STATES[node.state]
  return snapshotOf(entry, wallOffsetMs)
}
