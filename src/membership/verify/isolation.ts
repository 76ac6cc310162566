/**
 * Detects that no member answers this node.
 *
 * The problem: a node whose own network is broken sees all its probes fail, and would declare healthy members dead.
 *
 * The rule: a failed probe has tried UDP, TCP and several relays. If the probes of two different members in a row bring
 * no ack or nack at all, this node counts as isolated. Its verdicts then stay local, and its suspicions are extended.
 * The rule counts probes and not time, because an unhealthy node probes slowly.
 *
 * `test/sim/failure-detection/isolation.test.ts` compares the number of false deaths with and without this rule.
 */
import type { HostPort } from '../../base/address.ts'
import type { MemberTable } from '../state/member-table.ts'
import type { Suspicions } from '../state/suspicion.ts'

/** One failed probe is not enough, because the member may be dead and the nacks of the relays may be lost. */
const UNANSWERED_MEMBERS = 2

export class Isolation {
  readonly #members: MemberTable
  readonly #suspicions: Suspicions
  /** The number of members in a row whose probes brought no reply of any kind. */
  #unanswered = 0
  #lastUnanswered: string | undefined
  #hasReplySinceProbe = false

  constructor(members: MemberTable, suspicions: Suspicions) {
    this.#members = members
    this.#suspicions = suspicions
  }

  get isIsolated(): boolean {
    return this.#unanswered >= UNANSWERED_MEMBERS
  }

  handleProbe(member: string, phase: 'started' | 'failed'): void {
    if (phase === 'started') this.#hasReplySinceProbe = false
    else if (!this.#hasReplySinceProbe && member !== this.#lastUnanswered) {
      this.#unanswered++
      this.#lastUnanswered = member
    }
  }

  /** A reply to something that this node sent has arrived, so the network works in both directions. */
  handleReply(now: number): void {
    // The members that were suspected during the isolation need time to refute.
    if (this.isIsolated) this.#suspicions.holdAll(now)
    this.#unanswered = 0
    this.#lastUnanswered = undefined
    this.#hasReplySinceProbe = true
  }

  /**
   * If packets from members arrive but replies do not, this node's outgoing traffic is lost, and its suspicions are
   * unfounded.
   */
  handlePacket(from: HostPort, now: number): void {
    if (this.isIsolated && this.#members.findValidated(from) !== undefined) this.#suspicions.restartAll(now)
  }
}
