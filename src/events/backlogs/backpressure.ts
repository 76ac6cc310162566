/**
 * Tracks whether a node with queued events is making progress, and lets calls of `publish` wait for the node while it
 * is. A node is making progress if it has replied within the last second. A new queue gets the same second for the first
 * reply, because a burst can fill the queue before any reply could have arrived.
 */
import type { Deadlines, Expiring } from '../../base/deadlines.ts'
import type { DeliveryOutcome } from '../delivery.ts'

/** The time without any reply after which a node counts as stalled. */
export const STALL_MS = 1_000

interface Wait extends Expiring {
  readonly isOptional: boolean
  readonly resolve: (outcome: DeliveryOutcome | undefined) => void
}

export class Backpressure<Event> {
  /** The number of events for which `publish` must wait. An optional wait only makes the receipt complete. */
  waiting = 0
  readonly #now: () => number
  readonly #deadlines: Deadlines
  readonly #waits = new Map<Event, Wait>()
  /** A deadline is used instead of the clock, so that a burst that blocks the event loop does not count as a stall. */
  readonly #nextReply = { deadlineAt: 0, expire: (): void => this.stop() }
  #hasReplied = false
  #isProgressing = false

  constructor(now: () => number, deadlines: Deadlines) {
    this.#now = now
    this.#deadlines = deadlines
    this.#expectReply()
  }

  get isProgressing(): boolean {
    return this.#isProgressing
  }

  /** Whether the node has replied since its queue was created. */
  get hasReplied(): boolean {
    return this.#hasReplied
  }

  handleReply(): void {
    this.#hasReplied = true
    this.#expectReply()
  }

  /** One call has had no reply for a second. That does not count against a node that is replying to earlier calls. */
  handleUnresponsive(repliedAt: number | undefined): void {
    if (this.#hasReplied) return
    if (repliedAt !== undefined && this.#now() - repliedAt < STALL_MS) this.#expectReply(repliedAt)
    else this.stop()
  }

  /** Resolves with the outcome of the delivery, or with `undefined` if the node stalls or `deadlineAt` passes first. */
  wait(event: Event, deadlineAt: number, isOptional = false): Promise<DeliveryOutcome | undefined> {
    return new Promise((resolve) => {
      const wait: Wait = { deadlineAt, isOptional, resolve, expire: () => this.endWait(event) }
      if (!isOptional) this.waiting++
      this.#waits.set(event, wait)
      this.#deadlines.add(wait)
    })
  }

  /** Does nothing if `publish` does not wait for the event. */
  endWait(event: Event, outcome?: DeliveryOutcome): void {
    const wait = this.#waits.get(event)
    if (wait === undefined) return
    if (!wait.isOptional) this.waiting--
    this.#waits.delete(event)
    this.#deadlines.remove(wait)
    wait.resolve(outcome)
  }

  /** Ends all waits. The node is not making progress until its next reply. */
  stop(): void {
    this.#isProgressing = false
    this.#deadlines.remove(this.#nextReply)
    for (const event of this.#waits.keys()) this.endWait(event)
  }

  #expectReply(since = this.#now()): void {
    this.#isProgressing = true
    this.#nextReply.deadlineAt = since + STALL_MS
    this.#deadlines.add(this.#nextReply)
  }
}
