/** The tables in which the calling side of a connection finds its calls by ID. */
import { withoutStack } from '../../../base/error-values.ts'
import { RpcError } from '../../../base/errors.ts'
import { nameOf } from '../../api/call-request.ts'
import type { ErrorHead } from '../../wire/envelope.ts'
import { isLaterId } from '../../wire/frame.ts'
import type { RemoteAttempt } from './attempt.ts'

const SLOTS_MIN = 64

/**
 * The calls that a caller has in flight, in a table indexed by the low bits of the call ID. IDs only increase (modulo
 * 2^32), so they show which of two requests was sent first, and a late reply cannot match the call that now occupies
 * its slot. Calls have no timers of their own: a periodic sweep finds the expired ones.
 */
export class PendingCalls<T extends Pick<RemoteAttempt, 'id' | 'deadlineAt'>> {
  readonly #sizeMax: number
  #slots: (T | undefined)[] = new Array<T | undefined>(SLOTS_MIN).fill(undefined)
  #nextId: number
  size = 0
  /** A lower bound of all pending deadlines. */
  #earliestAt = Number.POSITIVE_INFINITY

  constructor(sizeMax: number, firstId = 1) {
    this.#sizeMax = sizeMax
    this.#nextId = firstId
  }

  /** A lower bound of all pending deadlines; `Infinity` if there is no call. */
  nextDeadlineAt(): number {
    return this.size === 0 ? Number.POSITIVE_INFINITY : Math.min(this.#earliestAt, Number.MAX_VALUE)
  }

  isFull(): boolean {
    return this.size >= this.#sizeMax
  }

  /** Adds the call and assigns its ID. Check `isFull` first. */
  add(call: T): void {
    if (this.size * 2 >= this.#slots.length) this.#grow()
    const mask = this.#slots.length - 1
    let id = this.#nextId
    while (id === 0 || this.#slots[id & mask] !== undefined) id = (id + 1) >>> 0
    this.#nextId = (id + 1) >>> 0
    call.id = id
    this.#slots[id & mask] = call
    this.size++
    if (call.deadlineAt < this.#earliestAt) this.#earliestAt = call.deadlineAt
  }

  /** Returns the call with this ID, or `undefined` if it has ended. */
  get(id: number): T | undefined {
    const call = this.#slots[id & (this.#slots.length - 1)]
    return call?.id === id ? call : undefined
  }

  /** Like `get`, but also removes the call. */
  take(id: number): T | undefined {
    const slot = id & (this.#slots.length - 1)
    const call = this.#slots[slot]
    if (call === undefined || call.id !== id) return undefined
    this.#slots[slot] = undefined
    this.size--
    return call
  }

  /** Removes and returns the calls whose deadline has passed, in any order. */
  sweep(now: number): T[] {
    if (now < this.#earliestAt) return []
    let earliestAt = Number.POSITIVE_INFINITY
    const expired: T[] = []
    for (const call of this.#slots) {
      if (call === undefined) continue
      if (call.deadlineAt <= now) expired.push(call)
      else if (call.deadlineAt < earliestAt) earliestAt = call.deadlineAt
    }
    this.#earliestAt = earliestAt
    for (const call of expired) this.take(call.id)
    return expired
  }

  takeAll(matches: (call: T) => boolean): T[] {
    const taken = this.list(matches)
    for (const call of taken) this.take(call.id)
    return taken
  }

  list(matches: (call: T) => boolean): T[] {
    return this.#slots.filter((call) => call !== undefined && matches(call)) as T[]
  }

  #grow(): void {
    const size = this.#slots.length * 2
    const slots = new Array<T | undefined>(size).fill(undefined)
    // Ids with different low bits still differ when one more bit counts, so no two calls share a slot.
    for (const call of this.#slots) if (call !== undefined) slots[call.id & (size - 1)] = call
    this.#slots = slots
  }
}

/** The size of the ring. A one-way call overwrites the one that was sent this many calls earlier. */
const RING_SIZE = 1_024
const KEPT_MS = 1_000
/** The older calls are forgotten early when the arguments of the recent calls exceed this size. */
const RECENT_BYTES_MAX = 33_554_432
/** Added to the size of a call's arguments, so that at most 4,096 small unconfirmed calls stay in memory. */
const CALL_BYTES = 8_192

/**
 * Remembers the one-way calls of the last one to two seconds. If the callee refuses one, or shuts down before accepting
 * it, the call can be sent to another instance. A call is unconfirmed until a ping behind it is answered.
 */
export class SentOneWayCalls {
  #recent: RemoteAttempt[] = []
  #older: RemoteAttempt[] = []
  #rotatedAt = 0
  #recentBytes = 0
  /** By ID, in the order of sending. A refused call leaves its ID here, because a pong may still name it. */
  unconfirmed: Map<number, RemoteAttempt | undefined> = new Map()
  /** The ID of the latest call while it is unconfirmed, and otherwise 0. */
  unconfirmedId = 0
  /** To limit memory, one call of each method represents the later calls of a burst, which then cannot be resent. */
  readonly #standIns = new Map<string, RemoteAttempt>()

  /** The callee has read this call, and therefore all calls that were sent before it. */
  confirm(id: number): void {
    if (!this.unconfirmed.has(id)) return
    for (const earlier of this.unconfirmed.keys()) {
      this.unconfirmed.delete(earlier)
      if (earlier === id) break
    }
    // V8 links the discarded tables of a long-lived map, which keeps their entries alive until a full collection.
    if (this.unconfirmed.size < RING_SIZE) this.unconfirmed = new Map(this.unconfirmed)
    if (id === this.unconfirmedId) this.unconfirmedId = 0
    this.#standIns.clear()
  }

  add(call: RemoteAttempt): void {
    this.unconfirmed.set(call.id, call)
    this.unconfirmedId = call.id
    // A fragmented request is not remembered, because it would retain too much memory.
    if (call.isFragmented) return
    if (this.unconfirmed.size * (CALL_BYTES + call.payloadBytes) > RECENT_BYTES_MAX)
      this.unconfirmed.set(call.id, this.#standIns.getOrInsert(nameOf(call.request), call))
    this.#recent[call.id % RING_SIZE] = call
    this.#recentBytes += call.payloadBytes
    if (this.#recentBytes > RECENT_BYTES_MAX) this.#rotate(call.request.triedAt ?? this.#rotatedAt)
  }

  sweep(now: number): void {
    if (now - this.#rotatedAt >= KEPT_MS) this.#rotate(now)
  }

  #rotate(now: number): void {
    this.#recentBytes = 0
    this.#rotatedAt = now
    this.#older = this.#recent
    this.#recent = []
  }

  /** Reports that a call was refused or lost. Returns false if the ID is not that of a remembered call. */
  refuse(id: number, { code, executed, message }: ErrorHead): boolean {
    const rings = [this.#recent, this.#older].filter((calls) => calls[id % RING_SIZE]?.id === id)
    const call = rings[0]?.[id % RING_SIZE] ?? this.unconfirmed.get(id)
    if (call === undefined) return false
    if (this.unconfirmed.has(id)) this.unconfirmed.set(id, undefined)
    for (const calls of rings) delete calls[id % RING_SIZE]
    const error = withoutStack(() => new RpcError(code, message, { executed, node: call.node }))
    call.request.onRefused?.(error, call.id === id)
    return true
  }

  /** Fails the unconfirmed calls after `lastAcceptedId`, or all of them if it is 0, and confirms the others. */
  failAfter(lastAcceptedId: number, head: ErrorHead): void {
    for (const id of this.unconfirmed.keys())
      if (lastAcceptedId === 0 || isLaterId(id, lastAcceptedId)) this.refuse(id, head)
    // An accepted call may have overtaken a fragmented one, whose refusal then arrives before the next pong.
    if (this.unconfirmed.values().every((call) => call?.isFragmented !== true)) this.confirm(this.unconfirmedId)
  }
}
