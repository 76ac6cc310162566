/**
 * Keeps a stalled or partitioned node from delaying `publish`. A node that has not replied within a second is marked
 * unresponsive, and its replies are not awaited until one of its calls settles. The calls themselves continue.
 * A burst blocks the loop that must accept it, so on the publisher's own node a reply to an earlier call restarts that second.
 * A fast publisher can fill its heap with calls within that second, so this file also counts the memory of pending calls.
 */
import type { Clock } from '../../base/clock.ts'
import { addCount } from '../../base/counters.ts'
import { Deadlines, type Expiring } from '../../base/deadlines.ts'
import { type EventMemory, LOW_MEMORY_BYTES, PENDING_EVENTS } from '../event-memory.ts'

const REPLY_TIMEOUT_MS = 1_000

export class UnresponsiveNodes {
  readonly #ownNode: string
  readonly #now: () => number
  readonly #deadlines: Deadlines
  readonly #nodes = new Set<string>()
  readonly #memory: EventMemory
  readonly #pendingBytes = new Map<string, number>()
  readonly #repliedAt = new Map<string, number>()
  #calls = 0
  #lastOwnReply: { readonly call: number; readonly at: number } | undefined

  constructor(ownNode: string, clock: Clock, memory: EventMemory) {
    this.#ownNode = ownNode
    this.#memory = memory
    this.#now = clock.monotonicMs
    this.#deadlines = new Deadlines(clock.monotonicMs, clock)
  }

  has(node: string): boolean {
    return this.#nodes.has(node)
  }

  /** Returns when the node last replied to a delivery. The time is kept only while the node has pending calls. */
  repliedAt(node: string): number | undefined {
    return this.#repliedAt.get(node)
  }

  handleReply(node: string): void {
    if (this.#pendingBytes.has(node)) this.#repliedAt.set(node, this.#now())
  }

  /** Whether pending calls take too much memory for another call to this node. */
  isAtLimit(node: string): boolean {
    const { budget, isLow } = this.#memory
    const totalBytes = budget.heldBy(PENDING_EVENTS)
    const hasRoom = totalBytes <= budget.ceiling('pendingEvents') && budget.used < 1
    if (hasRoom && !(totalBytes > LOW_MEMORY_BYTES && isLow())) return false
    return (this.#pendingBytes.get(node) ?? 0) > budget.ceiling('pendingEventsOfNode')
  }

  /**
   * Settles like `reply`, or resolves with `undefined` as soon as the node counts as unresponsive. The call counts as
   * `bytes` of memory until it ends.
   */
  wait<T>(node: string, reply: Promise<T>, bytes = 0): Promise<T | undefined> {
    this.#account(node, bytes)
    const call = this.#calls++
    return new Promise((resolve, reject) => {
      const markUnresponsive = (): void => {
        this.#nodes.add(node)
        resolve(undefined)
      }
      const deadline: Expiring & { deadlineAt: number } = {
        deadlineAt: this.#now() + REPLY_TIMEOUT_MS,
        expire: () => {
          const last = node === this.#ownNode ? this.#lastOwnReply : undefined
          if (last === undefined || last.call > call || last.at + REPLY_TIMEOUT_MS <= deadline.deadlineAt)
            return markUnresponsive()
          deadline.deadlineAt = last.at + REPLY_TIMEOUT_MS
          this.#deadlines.add(deadline)
        },
        close: markUnresponsive,
        before: undefined,
        after: undefined,
      }
      const settled = <Value>(pass: (value: Value) => void, value: Value): void => {
        this.#deadlines.remove(deadline)
        this.#nodes.delete(node)
        if (node === this.#ownNode) this.#lastOwnReply = { call, at: this.#now() }
        this.#account(node, -bytes)
        pass(value)
      }
      reply.then(
        (value) => settled(resolve, value),
        (error: unknown) => settled(reject, error),
      )
      if (this.#nodes.has(node)) resolve(undefined)
      else this.#deadlines.add(deadline)
    })
  }

  close(): void {
    this.#deadlines.close()
  }

  #account(node: string, bytes: number): void {
    this.#memory.budget.charge(PENDING_EVENTS, bytes)
    if (addCount(this.#pendingBytes, node, bytes) === 0) this.#repliedAt.delete(node)
  }
}
