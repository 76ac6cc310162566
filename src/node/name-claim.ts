/**
 * Acts on name conflicts, which membership detects and decides. `createNode` waits here until any conflict over the
 * node's name is resolved, and rejects if another node keeps the name. A running node that loses its name leaves the
 * cluster.
 */
import { ShoalError } from '../base/errors.ts'
import type { Membership, Notice } from '../membership/index.ts'
import { LEAVE_TIMEOUT_MS } from './shutdown/node-lifecycle.ts'

export class NameClaim {
  readonly #name: string
  readonly #fix: string
  #lost: ShoalError | undefined
  /**
   * Whether other members have accepted this node under the name. If so, the node must announce its leave when it loses
   * the name.
   */
  #isAccepted = false
  #wake = (): void => {}
  #onLost = (_error: ShoalError): void => {}

  constructor(name: string, hasPortRange: boolean) {
    this.#fix = hasPortRange
      ? "workers that share a port range need different names, so leave out 'name' to have one generated"
      : 'stop that node, or set another name'
    this.#name = name
  }

  /** True from the loss of the name until the node rejoins. */
  get isLost(): boolean {
    return this.#lost !== undefined
  }

  handleRejoin(): void {
    this.#lost = undefined
  }

  handleNotice(notice: Notice): void {
    if (notice.kind !== 'name-settled') return
    this.#isAccepted = notice.accepted
    if (notice.outcome === 'lost') {
      this.#lost = new ShoalError(
        'NAME_CONFLICT',
        `the name '${this.#name}' is taken by a running node at ${notice.address}: ${this.#fix}`,
      )
      this.#onLost(this.#lost)
    }
    this.#wake()
  }

  /**
   * Waits until any name conflict is resolved. Rejects with NAME_CONFLICT if the name is lost. `onLost` is called if
   * the name is lost later.
   */
  async settle(membership: Membership, onLost: (error: ShoalError) => void): Promise<void> {
    while (this.#lost === undefined && membership.nameContest() === 'open') {
      await new Promise<void>((resolve) => (this.#wake = resolve))
    }
    if (this.#lost === undefined) {
      this.#onLost = onLost
      return
    }
    if (this.#isAccepted) await membership.leave(LEAVE_TIMEOUT_MS)
    throw this.#lost
  }
}
