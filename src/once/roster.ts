/**
 * This node's view of the participants, which are the live nodes that provide the service `shoal.once`. The three
 * oldest participants are the arbiters. The roster also decides whether the participants that responded form a quorum.
 */
import type { Member, ShoalNode } from '../index.ts'
import { ONCE_SERVICE } from './lease.ts'

export const ARBITER_COUNT = 3

export class Roster {
  readonly #node: ShoalNode
  /** The shoal nodes that are alive or suspected, by name. */
  readonly #members = new Map<string, { readonly bootId: string; readonly isSuspect: boolean }>()
  /** The nodes that provide the service. A node's service event can arrive before its member event. */
  readonly #providers = new Set<string>()
  /** The members that have stopped providing the service. Each announces its departure after it has sent its table. */
  readonly #leaving = new Set<string>()
  /** Each change is applied in place, because a cluster can have thousands of participants. */
  readonly #oldestFirst: { readonly name: string; readonly sortKey: string }[] = []
  /** The result of `participants`, until the next change. */
  #names: readonly string[] | undefined
  /** Whether this node has ever seen another member. */
  hasSeenPeer = false

  constructor(node: ShoalNode) {
    this.#node = node
    for (const member of node.members()) this.handleMember(member)
    for (const instance of node.getInstances(ONCE_SERVICE)) this.handleProvider(instance.node, true)
  }

  /** Returns whether a process is gone: it has left, was declared dead, or was replaced under the same name. */
  handleMember(member: Member): boolean {
    const { name, state } = member
    const bootId = this.#node.bootIdOf(member)
    const [previous, previousKey] = [this.#members.get(name), this.#sortKeyOf(name)]
    this.hasSeenPeer ||= name !== this.#node.name
    if (bootId === undefined || state === 'dead' || state === 'left') this.#members.delete(name)
    else this.#members.set(name, { bootId, isSuspect: state === 'suspect' })
    this.#reorder(name, previousKey)
    const isGone = previous !== undefined && previous.bootId !== this.#members.get(name)?.bootId
    if (isGone) this.#leaving.delete(name)
    return isGone
  }

  /** Must be called when a node starts or stops providing `shoal.once`. */
  handleProvider(name: string, isProviding: boolean): void {
    const previousKey = this.#sortKeyOf(name)
    if (isProviding) this.#providers.add(name)
    else this.#providers.delete(name)
    if (!isProviding && this.#members.has(name)) this.#leaving.add(name)
    else this.#leaving.delete(name)
    this.#reorder(name, previousKey)
  }

  /** Whether a former participant is still a member, so that its table may be on its way. */
  hasLeavingMember(): boolean {
    return this.#leaving.size > 0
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
    this.#names ??= this.#oldestFirst.map(({ name }) => name)
    return this.#names
  }

  arbiters(): readonly string[] {
    return this.#oldestFirst.slice(0, ARBITER_COUNT).map(({ name }) => name)
  }

  /** The number of participants that are older than this node, or 0 if this node is not a participant. */
  ownRank(): number {
    return this.#countOlder(this.#sortKeyOf(this.#node.name) ?? '')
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
    const hasFailedSeed = membership.seeds.some(
      ({ error, reason }) => error !== undefined && reason !== 'no-other-node',
    )
    // A node whose own `allow` list excludes its seeds is alone by configuration, even while it is not ready.
    if (!hasFailedSeed && membership.seeds.some(({ excluded }) => excluded)) return undefined
    // `health.cluster` is present only while this node has not joined its cluster.
    if (health.cluster !== undefined) return health.cluster.why
    return hasFailedSeed
      ? 'this node is alone because its seeds do not respond; check the seeds, or set quorum: 1 to run without other nodes'
      : undefined
  }

  /** Returns undefined for a node that is not a participant. */
  #sortKeyOf(name: string): string | undefined {
    const member = this.#members.get(name)
    return member !== undefined && this.#providers.has(name) ? `${member.bootId} ${name}` : undefined
  }

  #reorder(name: string, previousKey: string | undefined): void {
    const sortKey = this.#sortKeyOf(name)
    if (sortKey === previousKey) return
    if (previousKey !== undefined) this.#oldestFirst.splice(this.#countOlder(previousKey), 1)
    if (sortKey !== undefined) this.#oldestFirst.splice(this.#countOlder(sortKey), 0, { name, sortKey })
    this.#names = undefined
  }

  /** A binary search. */
  #countOlder(sortKey: string): number {
    let [low, high] = [0, this.#oldestFirst.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.#oldestFirst[middle]?.sortKey ?? '') < sortKey) low = middle + 1
      else high = middle
    }
    return low
  }
}
