/**
 * The incoming calls of one connection that are waiting for their handler, by call ID.
 *
 * A plain `Map` would retain finished calls and their arguments until the next full garbage collection, because the
 * hash tables that V8 has replaced keep their entries. This table stores each call in a slot, and empties the slot when
 * the call is deleted.
 */
import type { IncomingCall } from '../serving/incoming-call.js'

export class RunningCalls {
  readonly #slots = new Map<number, { call: IncomingCall | undefined }>()

  get size(): number {
    return this.#slots.size
  }

  has(id: number): boolean {
    return this.#slots.has(id)
  }

  get(id: number): IncomingCall | undefined {
    return this.#slots.get(id)?.call
  }

  set(id: number, call: IncomingCall): void {
    this.#slots.set(id, { call })
  }

  delete(id: number): void {
    const slot = this.#slots.get(id)
    if (slot === undefined) return
    slot.call = undefined
    this.#slots.delete(id)
  }

  *values(): IterableIterator<IncomingCall> {
    for (const { call } of this.#slots.values()) if (call !== undefined) yield call
  }
}
