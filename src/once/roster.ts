/**
 * This node's view of the participants, which are the live nodes that provide the service `shoal.once`. The three
 * oldest participants are the arbiters. The roster also decides whether the participants that responded form a quorum.
 */
import type { Member, ShoalNode } from '../index.js'
import { ONCE_SERVICE } from './lease.js'

export const ARBITER_COUNT = 3

export class Roster {
  readonly #node: ShoalNode
  /** The shoal nodes that are alive or suspected, by name. */
  readonly #members = new Map<string, { readonly bootId: string; readonly isSuspect: boolean }>()
  /** Cached until the next change, because a cluster can have thousands of participants. */
  #oldestFirst: readonly string[] | undefined
  /** Whether this node has ever seen another member. */
  hasSeenPeer = false

  constructor(node: ShoalNode) {
    this.#node = node
    for (const member of node.members()) this.handleMember(member)
  }

  handleMember(member: Member): void {
    const { name, state } = member
    const bootId = this.#node.bootIdOf(member)
    this.invalidate()
    this.hasSeenPeer ||= name !== this.#node.name
    if (bootId === undefined || state === 'dead' || state === 'left') this.#members.delete(name)
    else this.#members.set(name, { bootId, isSuspect: state === 'suspect' })
  }

  /** Must be called when the instances of `shoal.once` change. */
  invalidate(): void {
    this.#oldestFirst = undefined
  }

  /** Returns undefined for a member that has left, was declared dead, is unknown or is not a shoal node. */
  member(name: string): { readonly bootId: string; readonly isSuspect: boolean } | undefined {
    return this.#members.get(name)
  }

  /** The number of live shoal nodes other than this node, whether or not they are participants. */
  peerCount(): number {
    return this.#members.size - (this.#members.has(this.#node.name) ? 1 : 0)
  }

  /**
   * Returns the names of all participants, oldest first. Boot IDs sort by start time, so all nodes agree on the order.
   */
  participants(): readonly string[] {
    const sortKey = (name: string): string => `${this.#members.get(name)?.bootId} ${name}`
    this.#oldestFirst ??= this.#node
      .getInstances(ONCE_SERVICE)
      .flatMap(({ node }) => (this.#members.has(node) ? [node] : []))
      .sort((a, b) => (sortKey(a) < sortKey(b) ? -1 : 1))
    return this.#oldestFirst
  }

  arbiters(): readonly string[] {
    return this.participants().slice(0, ARBITER_COUNT)
  }

  /** The participants that are asked for a quorum. If the quorum is a majority, twice the quorum covers all of them. */
  voters(quorum: number): readonly string[] {
    return this.participants().slice(0, Math.max(ARBITER_COUNT, 2 * quorum))
  }

  /**
   * Whether no other participant responded although one should have, so that the others may be about to declare this
   * node dead. `responses` includes this node's own response. Members marked `busy` are not expected to respond: they
   * are stalled, and their OS still accepts connections, which shows that the network works.
   */
  isIsolated(responses: number): boolean {
    const participants = this.participants()
    if (responses >= Math.min(2, participants.length)) return false
    const busy = new Set(this.#node.members().flatMap((member) => (member.busy ? [member.name] : [])))
    return responses < Math.min(2, participants.filter((name) => !busy.has(name)).length)
  }

  /**
   * Returns why this many grants are not enough to use a lease that no other node claims, or undefined if they are
   * enough. Without a configured quorum, any number is enough unless this node has failed to join its cluster.
   */
  whyNoQuorum(grants: number, quorum: number | undefined): string | undefined {
    if (quorum !== undefined)
      return grants >= quorum
        ? undefined
        : `only ${grants} of the nodes that use shoal/once responded, but the quorum is ${quorum}`
    if (this.hasSeenPeer) return undefined
    const { health, membership } = this.#node.inspect()
    // `health.cluster` is present only while this node has not joined its cluster.
    if (health.cluster !== undefined) return health.cluster.why
    return membership.seeds.some(({ error, reason }) => error !== undefined && reason !== 'no-other-node')
      ? 'this node is alone because its seeds do not respond; check the seeds, or set quorum: 1 to run without other nodes'
      : undefined
  }
}
