/** Tracks the joins in progress, and records their outcomes in the node's join status. */
import type { HostPort } from '../base/address.ts'
import type { Joined } from './core/effects.ts'
import type { Driver } from './driver.ts'
import type { JoinCallback } from './seeds/join-queue.ts'
import { JoinStatus } from './seeds/join-status.ts'
import { NO_OTHER_NODE } from './seeds/seed.ts'

interface PendingJoin {
  readonly to: HostPort
  readonly settle: JoinCallback
  readonly mayBeVacant: boolean
}

export class PendingJoins {
  readonly status: JoinStatus = new JoinStatus()
  readonly #waiting = new Map<number, PendingJoin>()

  /**
   * Starts one push/pull. The SWIM core reports the end of every join, so `settle` is always called. With `mayBeVacant`,
   * a failed connection shows that there is no node at the address, and not that a node is unreachable.
   */
  start(driver: Pick<Driver, 'input'>, to: HostPort, settle: JoinCallback, mayBeVacant = false): void {
    driver.input((swim, now) => this.#waiting.set(swim.join(to, now), { to, settle, mayBeVacant }))
  }

  /** Completes a join that the SWIM core has reported. `others` is the number of other live members. */
  settle({ id, error, refused = false, isLate = false, excluded }: Joined, others: number, now: number): void {
    const pending = this.#waiting.get(id)
    if (pending === undefined) return
    this.#waiting.delete(id)
    if (error === undefined || excluded) this.status.handleAnswer(pending.to)
    else if (refused) this.status.handleRefusal(pending.to, error, now)
    const isVacant = pending.mayBeVacant && !refused && !isLate
    if (error !== undefined && isVacant) pending.settle({ error, reason: 'no-other-node' })
    else if (error !== undefined && excluded) pending.settle({ error, reason: 'no-other-node', excluded })
    else if (error !== undefined) pending.settle(isLate ? { error, reason: 'no-reply' } : { error })
    // A load balancer may lead back to this node, which joins nothing.
    else pending.settle(others === 0 ? { error: NO_OTHER_NODE, reason: 'no-other-node' } : undefined)
  }

  close(): void {
    for (const { settle } of this.#waiting.values()) settle({ error: 'closed' })
    this.#waiting.clear()
  }
}
