/**
 * Lets the queues of one busy subscription share its concurrency slots. Each event name has its own queue, so with a name
 * for each entity, a freed slot would otherwise stay unused until every queue is retried at the next tick.
 */

interface Queue {
  readonly waiting: { readonly size: number }
  /** Set while the members refuse the queue's events although they are not busy. */
  readonly refusedSince: number | undefined
}

export class BusyQueues<Q extends Queue> {
  readonly #keyOf: (queue: Q) => string
  /** The queues in the order of their turns, and whether the members have refused an event since the last tick. */
  readonly #bySubscription = new Map<string, { readonly queues: Set<Q>; isSaturated: boolean }>()

  constructor(keyOf: (queue: Q) => string) {
    this.#keyOf = keyOf
  }

  /** Called when a member at its concurrency limit has refused an event of the queue. */
  add(queue: Q): void {
    const key = this.#keyOf(queue)
    const queues = this.#bySubscription.get(key)?.queues ?? new Set()
    this.#bySubscription.set(key, { queues: queues.add(queue), isSaturated: true })
  }

  /** Returns the queue that gets a slot which `queue` has freed. That is `queue` itself unless other queues wait. */
  next(queue: Q): Q {
    const queues = this.#bySubscription.size === 0 ? undefined : this.#bySubscription.get(this.#keyOf(queue))?.queues
    for (const next of queues?.add(queue) ?? []) {
      queues?.delete(next)
      if (!isWaitingForSlot(next)) continue
      queues?.add(next)
      return next
    }
    return queue
  }

  /** Returns the queues that this tick need not retry, because another queue probes their busy subscription. */
  handleTick(): Set<Q> {
    const skipped: Q[][] = []
    for (const [key, busy] of this.#bySubscription) {
      if (busy.isSaturated) skipped.push([...busy.queues].filter(isWaitingForSlot).slice(1))
      else this.#bySubscription.delete(key)
      busy.isSaturated = false
    }
    return new Set(skipped.flat())
  }
}

function isWaitingForSlot({ waiting, refusedSince }: Queue): boolean {
  return waiting.size > 0 && refusedSince === undefined
}
