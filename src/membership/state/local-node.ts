/**
 * This node's own membership: it announces the node, refutes suspicions and stale data with a higher incarnation (SWIM
 * 4.2), and broadcasts the leave. `conflict/name-conflict.ts` decides what happens when another address uses the same
 * name.
 */
import { formatHostPort } from '../../base/address.ts'
import { equalBytes } from '../../base/bytes.ts'
import { changesTags, createEntry, endpointOf, isSameAddress, type MemberEntry } from '../core/member.ts'
import type { Alive, Dead } from '../wire/messages.ts'
import type { SwimContext } from './context.ts'
import { INCARNATION_MAX } from './precedence.ts'

/** The operations of `state.ts` that are applied to this node's own entry. */
interface EntryTransitions {
  becomeAlive(entry: MemberEntry, alive: Alive, now: number): void
  becomeDown(entry: MemberEntry, dead: Dead, now: number): void
  reportConflict(entry: MemberEntry, claim: Alive): void
}

export class LocalNode {
  readonly #context: SwimContext
  readonly #transitions: EntryTransitions

  constructor(context: SwimContext, transitions: EntryTransitions) {
    this.#context = context
    this.#transitions = transitions
  }

  toAlive(): Alive {
    const { name, incarnation, identity } = this.#context.self
    return { type: 'alive', node: name, incarnation, ...identity }
  }

  /** Adds this node to its own member table and announces it. */
  start(now: number): void {
    const alive = this.toAlive()
    const entry = createEntry(alive.node, alive, now)
    this.#context.members.add(entry)
    this.#transitions.becomeAlive(entry, alive, now)
    this.announce()
  }

  /** Broadcasts an `alive` message with the current incarnation. */
  announce(): void {
    if (!this.#context.self.leaving) this.#broadcast(this.toAlive())
  }

  /**
   * Broadcasts an `alive` message with an incarnation above both the given and the current one (memberlist's
   * skipIncarnation).
   */
  skipIncarnation(incarnation: number, now: number): void {
    const { self, members, changes } = this.#context
    self.incarnation = Math.min(INCARNATION_MAX, Math.max(self.incarnation, incarnation) + 1)
    const alive = this.toAlive()
    const entry = members.get(self.name)
    const isTagChange = entry !== undefined && changesTags(entry, alive)
    if (entry !== undefined) this.#transitions.becomeAlive(entry, alive, now)
    changes.push({ type: 'broadcast', message: alive, own: true, isTagChange })
  }

  updateMeta(meta: Uint8Array, now: number): void {
    const { self } = this.#context
    self.identity = { ...self.identity, meta }
    if (!self.leaving) this.skipIncarnation(self.incarnation, now)
  }

  /** Changes the address without announcing it. The caller must retire the previous address with `retireClaim`. */
  setAddress(addr: Uint8Array): void {
    const { self } = this.#context
    self.identity = { ...self.identity, addr }
  }

  /** Broadcasts the leave. The node keeps answering pings until the driver closes its sockets. */
  leave(now: number): void {
    const { self, members } = this.#context
    if (self.leaving) return
    self.leaving = true
    const { name: node, incarnation } = self
    const entry = members.get(node)
    if (entry === undefined) return
    const left: Dead = { type: 'dead', node, incarnation, from: node }
    this.#transitions.becomeDown(entry, left, now)
    this.#broadcast(left)
  }

  /** Returns to the cluster after a leave. */
  rejoin(now: number): void {
    const { self } = this.#context
    self.leaving = false
    this.skipIncarnation(self.incarnation, now)
  }

  /**
   * Broadcasts a leave on behalf of the process that had our name at another address, which frees the name at once, and
   * then announces this node. If that process is still running, it refutes the leave, and the name conflict starts
   * again.
   */
  retireClaim(incarnation: number, now: number): void {
    const { name } = this.#context.self
    this.#broadcast({ type: 'dead', node: name, incarnation, from: name })
    this.skipIncarnation(incarnation, now)
  }

  /**
   * Handles an `alive` message with our name. A message with our address is refuted if it would override the current
   * data, which happens after a restart within one second or after the clock was set back. A message with another
   * address is a name conflict, which a refutation cannot resolve.
   */
  handleAlive(alive: Alive, now: number): void {
    const { self, members, outbound, changes } = this.#context
    const isOurAddress = isSameAddress(alive, self.identity)
    if (self.leaving || (isOurAddress && !this.#wouldOverride(alive))) return
    outbound.notice({ kind: 'foreign-self', meta: alive.meta, address: formatHostPort(endpointOf(alive)) })
    const entry = members.get(self.name)
    if (isOurAddress) this.#refute(alive.incarnation, now)
    else if (entry !== undefined) {
      this.#transitions.reportConflict(entry, alive)
      changes.push({ type: 'name-claimed', claim: alive })
    }
  }

  /** Handles a message that says that this node is suspect, is dead or has left. */
  handleAccusation(incarnation: number, now: number): void {
    const { self } = this.#context
    if (!self.leaving && incarnation >= self.incarnation) this.#refute(incarnation, now)
  }

  #wouldOverride({ incarnation, meta, vsn }: Alive): boolean {
    const { self } = this.#context
    if (incarnation !== self.incarnation) return incarnation > self.incarnation
    return !equalBytes(meta, self.identity.meta) || !equalBytes(vsn, self.identity.vsn)
  }

  #refute(incarnation: number, now: number): void {
    // Having to refute suggests that this node was too slow to answer a probe (Lifeguard 3.1).
    this.#context.awareness.applyDelta(1)
    this.skipIncarnation(incarnation, now)
  }

  #broadcast(message: Alive | Dead): void {
    this.#context.changes.push({ type: 'broadcast', message, own: true })
  }
}
