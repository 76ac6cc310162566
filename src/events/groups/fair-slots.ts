/**
 * Shares the concurrency slots of one subscriber among the publishers that wait for them.
 *
 * A publisher sends its next event as soon as a handler has finished, so it would keep every slot that it once got. A
 * slot that becomes free is therefore reserved for a waiting publisher that uses no more slots than the slot's previous
 * user does. Publishers with equal shares take turns in the order of their requests.
 */
import { addCount } from '../../base/counters.ts'
import type { Load } from '../../rpc/index.ts'

/** How long a reserved slot stays unused if its publisher sends no event. */
const RESERVATION_MS = 1_000
/** The maximum number of waiting requests. Further publishers only offer their events again every second. */
const WAITERS_MAX = 2_000

interface Waiter {
  readonly publisher: string
  readonly event: string
  readonly resolve: (isGranted: boolean) => void
}

export class FairSlots {
  readonly #load: Pick<Load, 'count'>
  readonly #maxInFlight: number
  readonly #now: () => number
  /** The number of running handlers by publisher. Only deliveries that the publisher waits for are counted. */
  readonly #running = new Map<string, number>()
  /** The time at which the reservation of each publisher expires. */
  readonly #reservedUntil = new Map<string, number>()
  readonly #waiters = new Set<Waiter>()

  constructor(load: Pick<Load, 'count'>, maxInFlight: number, now: () => number) {
    this.#load = load
    this.#maxInFlight = maxInFlight
    this.#now = now
  }

  /** Whether a slot is free and not reserved for another publisher. */
  hasSlotFor(publisher: string): boolean {
    const free = this.#maxInFlight - this.#load.count
    if (free <= 0 || this.#reservedUntil.size === 0) return free > 0
    const now = this.#now()
    for (const [holder, until] of this.#reservedUntil) if (until <= now) this.#reservedUntil.delete(holder)
    return this.#reservedUntil.has(publisher) || free > this.#reservedUntil.size
  }

  handleStart(publisher: string): void {
    this.#reservedUntil.delete(publisher)
    addCount(this.#running, publisher, 1)
  }

  handleEnd(publisher: string): void {
    const running = addCount(this.#running, publisher, -1)
    if (this.#waiters.size > 0) this.#offerSlot(publisher, running)
  }

  /** Resolves with true when a slot is reserved for the publisher, or with false if the request ends before then. */
  awaitTurn(publisher: string, event: string, signal: AbortSignal): Promise<boolean> | boolean {
    if (this.hasSlotFor(publisher)) {
      this.#reserve(publisher)
      return true
    }
    if (this.#waiters.size >= WAITERS_MAX || signal.aborted) return false
    return new Promise((resolve) => {
      const waiter = { publisher, event, resolve }
      this.#waiters.add(waiter)
      signal.addEventListener('abort', () => this.#end(waiter, false), { once: true })
    })
  }

  /** Ends the publisher's request for this event, and passes a slot that is reserved for it to the next publisher. */
  releaseTurn(publisher: string, event: string): void {
    for (const waiter of this.#waiters)
      if (waiter.publisher === publisher && waiter.event === event) this.#end(waiter, false)
    if (this.#reservedUntil.delete(publisher)) this.#offerSlot(publisher, Number.POSITIVE_INFINITY)
  }

  /** Ends all requests, because the subscriber is stopping. */
  releaseAll(): void {
    for (const waiter of this.#waiters) this.#end(waiter, false)
    this.#reservedUntil.clear()
  }

  /** Reserves a free slot for the waiting publisher with the fewest running handlers, if those are at most `runningMax`. */
  #offerSlot(previousUser: string, runningMax: number): void {
    let next: Waiter | undefined
    let fewest = runningMax + 1
    for (const waiter of this.#waiters) {
      const running = this.#running.get(waiter.publisher) ?? 0
      if (running >= fewest || waiter.publisher === previousUser || !this.#canReserve(waiter.publisher)) continue
      next = waiter
      fewest = running
    }
    if (next === undefined) return
    this.#reserve(next.publisher)
    this.#end(next, true)
  }

  #canReserve(publisher: string): boolean {
    return this.hasSlotFor(publisher) && !this.#reservedUntil.has(publisher)
  }

  #reserve(publisher: string): void {
    this.#reservedUntil.set(publisher, this.#now() + RESERVATION_MS)
  }

  #end(waiter: Waiter, isGranted: boolean): void {
    this.#waiters.delete(waiter)
    waiter.resolve(isGranted)
  }
}
