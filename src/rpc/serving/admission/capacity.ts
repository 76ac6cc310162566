/**
 * Counts the calls in flight for each service and method, and decides whether a concurrency limit admits another call.
 * The last eighth of the slots is reserved for connections that use less than their fair share, so that one caller
 * cannot take them all. Calls with low priority leave an eighth of the slots to other calls.
 */
import { FinishedCalls } from '../../measuring/call-counters.ts'
import { AdaptiveLimit } from './adaptive-limit.ts'
import { BusyKeys } from './busy-keys.ts'
import { Backlog } from './normal-traffic.ts'

/** A fixed concurrency limit, and the calls that count toward it. */
export interface Capacity {
  readonly load: Load
  readonly maxInFlight: number
}

/** The calls of one method, and the limits that apply to this method alone. */
export class MethodSlots {
  count = 0
  /** Calls that are queued for the event loop. */
  deferred = 0
  /** The method's account in the memory budget. Building and hashing its name for each call would cost 1% of the call. */
  account?: string
  readonly capacity: Capacity | undefined
  readonly adaptive: AdaptiveLimit = new AdaptiveLimit()
  readonly keys: BusyKeys = new BusyKeys()
  readonly backlog: Backlog = new Backlog()
  readonly finished: FinishedCalls = new FinishedCalls()

  constructor(maxInFlight: number | undefined) {
    this.capacity = maxInFlight === undefined ? undefined : { load: new Load(), maxInFlight }
  }
}

/**
 * Bounds the table, because a service that is a Proxy has a method for any name. Further methods have no adaptive
 * limit.
 */
const METHODS_MAX = 1_024

/** The methods of one service that have a fixed limit or have been called. */
export class MethodSlotsTable {
  readonly byName: Map<string, MethodSlots> = new Map()
  /** Caches the last lookup, because most calls are for the same method as the call before. */
  #lastName = ''
  #last: MethodSlots | undefined

  constructor(limits: ReadonlyMap<string, number> = new Map()) {
    for (const [method, maxInFlight] of limits) this.byName.set(method, new MethodSlots(maxInFlight))
  }

  of(method: string): MethodSlots | undefined {
    if (method === this.#lastName) return this.#last
    if (!this.byName.has(method) && this.byName.size < METHODS_MAX) this.byName.set(method, new MethodSlots(undefined))
    this.#lastName = method
    this.#last = this.byName.get(method)
    return this.#last
  }
}

/** Counts the running and queued calls of a service, of a method with a fixed limit, or of the whole node. */
export class Load {
  count = 0
  /** The number of open connections that have called this service. */
  callers = 0
  /** Called when a slot becomes free. It is set only while calls are queued for a slot. */
  onFree: (() => void) | undefined
  /** The number of free slots that are reserved for queued calls which are about to start. */
  promised = 0
  #queued = 0
  #idle: PromiseWithResolvers<void> | undefined

  add(caller?: CallerSlots): void {
    this.count++
    if (caller !== undefined) caller.at(this).count++
  }

  remove(caller?: CallerSlots): void {
    this.count--
    if (caller !== undefined) caller.at(this).count--
    this.onFree?.()
    this.#resolveIfIdle()
  }

  /** Counts a call that is queued at this callee. */
  hold(): void {
    this.#queued++
  }

  /** A queued call has started or was refused. */
  letGo(): void {
    this.#queued--
    this.#resolveIfIdle()
  }

  /**
   * Resolves when no call is running or queued. All waiters share one promise, so a waiter that gives up leaks nothing.
   */
  idle(): Promise<void> {
    if (this.isIdle()) return Promise.resolve()
    this.#idle ??= Promise.withResolvers()
    return this.#idle.promise
  }

  /** Whether no call is queued, and at most `apartFrom` calls are running. */
  isIdle(apartFrom = 0): boolean {
    return this.count <= apartFrom && this.#queued === 0
  }

  #resolveIfIdle(): void {
    if (this.#idle === undefined || !this.isIdle()) return
    this.#idle.resolve()
    this.#idle = undefined
  }
}

/** One slot in this many is reserved for callers below their fair share. */
const RESERVE_DIVISOR = 8
/**
 * When a connection has called this many services, its entries for idle services are dropped. A connection may outlive
 * many services.
 */
const IDLE_SERVICES_MAX = 64

interface SlotUsage {
  readonly load: Load
  count: number
  /** The two-way calls of this connection that are queued for a slot. */
  readonly waiting: Record<'normal' | 'low', number>
}

/** The concurrency slots that the calls of one connection use at each service. */
export class CallerSlots {
  /** Calls of the connection that are queued for the event loop. */
  deferred = 0
  #usages: SlotUsage[] = []
  /** Caches the last result of `at`, because most connections call only one service. */
  #last: SlotUsage | undefined
  #isClosed = false

  /** Returns the connection's usage of a service, and registers the connection as a caller of that service. */
  at(load: Load): SlotUsage {
    if (this.#last?.load === load) return this.#last
    this.#last = this.#usages.find((usage) => usage.load === load)
    if (this.#last !== undefined) return this.#last
    if (this.#usages.length >= IDLE_SERVICES_MAX) this.#forgetIdle()
    this.#last = { load, count: 0, waiting: { normal: 0, low: 0 } }
    this.#usages.push(this.#last)
    // A one-way call may start after its connection has closed.
    if (!this.#isClosed) load.callers++
    return this.#last
  }

  /** Must be called when the connection closes, even if its calls are still running. It is idempotent. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    for (const { load } of this.#usages) load.callers--
  }

  #forgetIdle(): void {
    for (const { load, count } of this.#usages) if (count === 0 && !this.#isClosed) load.callers--
    this.#usages = this.#usages.filter(({ count }) => count > 0)
  }
}

/**
 * Whether an adaptive limit refuses a call. The reserve lies above the limit, so that no call is refused while it would
 * be in time. It is for callers with at most half their fair share of the calls to the whole service.
 */
export function exceedsLimit(count: number, limit: number, service: Load, caller: CallerSlots | undefined): boolean {
  if (count < limit) return false
  if ((count - limit) * RESERVE_DIVISOR >= limit || service.callers < 2) return true
  return 2 * ((caller?.at(service).count ?? 0) + 1) * service.callers > service.count
}

export function slotsFor({ maxInFlight }: Capacity, isLowPriority: boolean): number {
  return maxInFlight - (isLowPriority ? Math.floor(maxInFlight / RESERVE_DIVISOR) : 0)
}

/** Whether only the reserve is free, which a busy caller cannot use. */
export function isFull(capacity: Capacity | undefined): boolean {
  return capacity !== undefined && capacity.load.count >= slotsFor(capacity, true)
}

/**
 * Returns why a fixed limit refuses a call, as part of a sentence, or `undefined` if the limit admits the call. A call
 * that has been queued may take a reserved slot. Otherwise two queues could pass their calls back and forth forever.
 */
export function capacityProblem(
  capacity: Capacity,
  caller: CallerSlots | undefined,
  hasWaited: boolean,
  isLowPriority = false,
): string | undefined {
  const { load, maxInFlight } = capacity
  const slotsMax = slotsFor(capacity, isLowPriority && !hasWaited)
  const left = slotsMax - load.count - (hasWaited ? 0 : load.promised)
  const own = left * RESERVE_DIVISOR > slotsMax ? 0 : (caller?.at(load).count ?? 0)
  if (left <= 0) return `is at its concurrency limit (maxInFlight) of ${maxInFlight} calls`
  if (own * load.callers < slotsMax) return undefined
  return `is running ${own} calls from this caller, which is the caller's fair share of the limit of ${maxInFlight} calls`
}
