/**
 * Finds the calls that are queued for the event loop only because another method uses it up. A method is cheap while it
 * has lately used much less of the loop than another method with queued calls. A method that overtakes too often stops
 * being cheap, so it cannot starve the others.
 */
import { LinkedList } from '../../../base/linked-list.ts'
import type { IncomingCall } from '../incoming-call.ts'
import type { CallableService } from '../provided.ts'
import type { MethodQueue } from './ticket.ts'

/** A cheap method has used less than this share of the time of the most expensive method. */
const CHEAP_SHARE = 1 / 2
const HALF_LIFE_MS = 1_000

export class CheapCalls {
  readonly #methods = new Map<object, MethodQueue<IncomingCall>>()
  #size = 0
  /** The method that was started last. It is charged until the next turn, which includes the work after an `await`. */
  #running: MethodQueue<IncomingCall> | undefined
  #startedAt = 0
  #halveAt = 0
  /** Calls keep their order until one is at risk of being shed. Cheap calls then go first until the queue is empty. */
  #mayOvertake = false

  add(call: IncomingCall, service: CallableService): void {
    const key = service.methodLoads.of(call.method) ?? service
    const method = this.#methods.getOrInsertComputed(key, () => ({ calls: new LinkedList(), spentMs: 0 }))
    call.ticket.methodQueueEntry = { method, node: method.calls.add(call) }
    this.#size++
  }

  remove(call: IncomingCall): void {
    const entry = call.ticket.methodQueueEntry
    if (entry === undefined) return
    call.ticket.methodQueueEntry = undefined
    entry.method.calls.remove(entry.node)
    if (--this.#size > 0) return
    this.#methods.clear()
    this.#mayOvertake = false
  }

  /** Must be called before the call is removed. */
  recordStart(call: IncomingCall, now: number): void {
    this.#running = call.ticket.methodQueueEntry?.method
    this.#startedAt = now
  }

  /** Called at the start of each turn. Returns the oldest call of the cheapest method that may overtake, if any. */
  next(now: number, isAtRisk: (call: IncomingCall) => boolean): IncomingCall | undefined {
    if (this.#running !== undefined) this.#running.spentMs += now - this.#startedAt
    this.#running = undefined
    if (now >= this.#halveAt) this.#halve(now)
    let limitMs = 0
    for (const { calls, spentMs } of this.#methods.values()) {
      if (calls.first === undefined) continue
      limitMs = Math.max(limitMs, spentMs * CHEAP_SHARE)
      this.#mayOvertake ||= isAtRisk(calls.first.value)
    }
    if (!this.#mayOvertake) return undefined
    let next: IncomingCall | undefined
    for (const { calls, spentMs } of this.#methods.values()) {
      if (calls.first === undefined || spentMs >= limitMs) continue
      next = calls.first.value
      limitMs = spentMs
    }
    return next
  }

  #halve(now: number): void {
    this.#halveAt = now + HALF_LIFE_MS
    for (const [key, method] of this.#methods) {
      method.spentMs /= 2
      if (method.calls.size === 0 && method.spentMs < 1) this.#methods.delete(key)
    }
  }
}
