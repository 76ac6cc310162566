/**
 * Counts calls and failures by service, for both outgoing and incoming calls. A successful call costs one increment.
 * Cancellations, errors that the contract declares, and feeds that move with their key do not count as failures.
 */

import { type CallErrorCode, declaredCode, isRpcError, markDeclared, type RpcError } from '../../base/errors.ts'
import { clip } from '../../base/names.ts'
import { CallerShares } from './caller-shares.ts'

/**
 * Bounds the table, because service names may come from HTTP clients. A further service replaces the least recently used
 * one. The counter named '' keeps the totals of replaced services, and counts for services that find no room.
 */
const SERVICES_MAX = 500
/** Each hop puts its names before a message, and the cause is at its end. */
const MESSAGE_LENGTH_MAX = 1_000
/** Callers are counted for this many calls after the last refusal. */
const CALLS_AFTER_OVERLOAD = 10_000
const OVERLOAD_GAP_MS = 60_000

/** The benchmarks call this method, which no service has, to time a round trip. Its refusal is not an error. */
export const PROBE_METHOD = 'bench:no-such-method'

/** The calls of one service since the node started. */
export interface CallCounts {
  readonly calls: number
  readonly failed: number
  /** The number of calls that this node refused to run. They are not included in `calls`. */
  readonly refused: number
}

/** The latest failure with a given error code. */
interface LastFailure {
  readonly message: string
  /** The node that was called, or '' if there was none. */
  readonly node: string
  /** The monotonic time of the failure, in milliseconds. */
  readonly at: number
  /** The service's number of calls at that time. */
  readonly calls: number
  /** The total number of failures with this code. */
  readonly count: number
}

type Failure = Pick<RpcError, 'code' | 'message'> & { readonly node?: string | undefined }

export class CallCounter {
  readonly service: string
  calls = 0
  failed = 0
  refused = 0
  /** The latest failure or refusal for each error code. `CANCELLED` has the refused calls that a signal timed out. */
  readonly byCode: Map<CallErrorCode, LastFailure> = new Map()
  /** Orders the counters of one table by their last lookup. */
  lastUse = 0
  /** Exists only after a refusal for overload, so that other services do not pay for it. */
  callers: CallerShares | undefined
  /** Kept apart from the failures, because some programs end a quiet stream by `itemTimeout` on purpose. */
  lastItemTimeout: Pick<LastFailure, 'message' | 'node' | 'at'> | undefined
  #overloadedAt = 0
  readonly #now: () => number

  constructor(service: string, now: () => number) {
    this.service = service
    this.#now = now
  }

  addFailure(failure: Failure): void {
    this.failed++
    this.#recordLatest(failure)
  }

  addRefusal(failure: Failure): void {
    this.refused++
    this.#recordLatest(failure)
  }

  /** Counts the caller of a call that has started, or that `addRefusal` has counted as an overload. */
  addCaller(caller: string, isRefused: boolean): void {
    if (isRefused) {
      const at = this.byCode.get('OVERLOADED')?.at ?? 0
      if (this.callers === undefined || at - this.#overloadedAt > OVERLOAD_GAP_MS) this.callers = new CallerShares()
      this.#overloadedAt = at
    }
    this.callers?.add(caller, isRefused)
    if ((this.callers?.acceptedCalls ?? 0) > CALLS_AFTER_OVERLOAD) this.callers = undefined
  }

  /** Counts the error of an outgoing call, unless it is a cancellation or one of the contract's `declaredErrors`. */
  addRejection(error: unknown, declaredErrors: object | undefined): void {
    if (!isRpcError(error) || error.code === 'CANCELLED' || error.code === 'CLOSED') return
    if (error.remote !== undefined && declaredCode(error, declaredErrors) !== undefined) markDeclared(error.remote)
    else this.addFailure(error)
  }

  /** Records, only for `doctor`, a refused call whose caller has timed out through a signal. */
  addAbandoned(cancellation: Failure): void {
    this.#recordLatest(cancellation)
  }

  recordItemTimeout({ message, node = '' }: Failure): void {
    this.lastItemTimeout = { message: clip(message, MESSAGE_LENGTH_MAX), node, at: this.#now() }
  }

  #recordLatest({ code, message, node = '' }: Failure): void {
    const count = (this.byCode.get(code)?.count ?? 0) + 1
    const { calls } = this
    this.byCode.set(code, { message: clip(message, MESSAGE_LENGTH_MAX), node, at: this.#now(), calls, count })
  }
}

export class CallCounters {
  failedStreams = 0
  readonly #now: () => number
  readonly #services = new Map<string, CallCounter>()
  /** Caches the last lookup, because most calls are for the same service as the call before. */
  #last: CallCounter | undefined
  #uses = 0
  readonly #isInUse: (service: string) => boolean

  /** `isInUse` protects the counters to which the owner keeps a reference. */
  constructor(now: () => number, isInUse: (service: string) => boolean = () => false) {
    this.#now = now
    this.#isInUse = isInUse
  }

  of(service: string): CallCounter {
    if (this.#last?.service !== service) this.#last = this.#services.get(service) ?? this.#add(service)
    this.#last.lastUse = ++this.#uses
    return this.#last
  }

  all(): CallCounter[] {
    return [...this.#services.values()]
  }

  #add(service: string): CallCounter {
    if (service !== '' && this.#services.size >= SERVICES_MAX && !this.#tryEvict()) return this.of('')
    const counter = new CallCounter(service, this.#now)
    this.#services.set(service, counter)
    return counter
  }

  #tryEvict(): boolean {
    let oldest: CallCounter | undefined
    for (const [name, counter] of this.#services) {
      if (counter.lastUse >= (oldest?.lastUse ?? Number.POSITIVE_INFINITY)) continue
      if (name !== '' && !name.startsWith('shoal.') && !this.#isInUse(name)) oldest = counter
    }
    if (oldest === undefined) return false
    const others = this.of('')
    Object.assign(others, sumOf([others, oldest]))
    return this.#services.delete(oldest.service)
  }
}

interface EndedCall {
  readonly handler: unknown
  readonly ticket: { readonly checkedAt: number | undefined }
  isCancelled(): boolean
  isFinished(): boolean
}

/** Remembers how long the calls of one method or task have taken, so that the CLI can tell hung from slow. */
export class FinishedCalls {
  slowestMs = 0
  lastAt: number = Number.NEGATIVE_INFINITY
  /** A call that fails or is cancelled may end early, so only a success shows how long the work takes. */
  successes = 0
  /** The calls that a task has refused at its concurrency limit since a handler last returned. */
  refusedSince = 0

  /** Records a handler that has returned or sent its first item. Ignores a handler that never ran or is overdue. */
  record(call: EndedCall, now: number): void {
    if (call.handler === undefined || (call.isCancelled() && !call.isFinished())) return
    this.slowestMs = Math.max(this.slowestMs, now - (call.ticket.checkedAt ?? now))
    this.lastAt = now
    this.refusedSince = 0
  }
}

/** Whether an outgoing call has failed. A cancellation is no failure, nor is one of the contract's `declaredErrors`. */
export function isFailure(error: unknown, declaredErrors: object | undefined): boolean {
  if (error === undefined || isRpcError(error, 'CANCELLED') || isRpcError(error, 'CLOSED')) return false
  return declaredCode(error, declaredErrors) === undefined
}

export function sumOf(counts: readonly CallCounts[]): CallCounts {
  const sum = (name: keyof CallCounts): number => counts.reduce((total, each) => total + each[name], 0)
  return { calls: sum('calls'), failed: sum('failed'), refused: sum('refused') }
}
