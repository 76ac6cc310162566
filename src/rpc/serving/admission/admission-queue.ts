/**
 * The queues of a callee. A call waits here for one of two things:
 *
 * - A concurrency slot of its service or method. Most such calls wait at their callers (`calls/slot-queue.ts`). One call of
 *   each caller and priority waits here, so that callers take turns and a free slot is filled without a round trip. One-way
 *   calls wait only here, because their callers would not learn of a refusal.
 * - The event loop, while CPU-bound handlers keep it busy. Connections take turns (`channel/fair-share.ts`). A call that
 *   exceeds its queue budget is shed, and an overloaded queue starts its newest call first (adaptive LIFO). Calls of a cheap
 *   method overtake the others before they would be shed (`cheap-calls.ts`).
 */
import { captureContext } from '../../../base/async-context.ts'
import type { RpcError } from '../../../base/errors.ts'
import { LinkedList } from '../../../base/linked-list.ts'
import { TaskBatcher } from '../../../base/task-batcher.ts'
import type { CallServer, IncomingCall, LoopShare } from '../incoming-call.ts'
import type { CallableService } from '../provided.ts'
import type { ServicesOptions } from '../serving-options.ts'
import { type Capacity, type Load, slotsFor } from './capacity.ts'
import { CheapCalls } from './cheap-calls.ts'
import { QueueBudget } from './queue-budget.ts'
import type { QueueEntry } from './ticket.ts'

/** The most one-way calls that are queued for one limit. Further one-way calls are dropped. */
const ONE_WAY_CALLS_MAX = 10_000
/** While low-priority calls wait, this many normal calls plus an eighth of the limit may wait, to cover a round trip. */
const NORMAL_BACKLOG = 3
/**
 * A call goes back to its caller after this long: another instance may have a slot by then, or this one may be
 * draining.
 */
const SLOT_WAIT_MS_MAX = 1_000
/**
 * A queued call is skipped if its caller already has its fair share of the slots. This many are skipped in a row at
 * most.
 */
const SKIPPED_MAX = 16
/** A shorter wait for the event loop is scheduling noise and never a reason to shed a call. */
const LOOP_WAIT_MS_MIN = 20
/** The gap between two sweeps grows by 1 ms per this many queued calls, which bounds their share of the time. */
const SWEPT_CALLS_PER_MS = 200

export interface AdmissionQueueOptions extends Pick<ServicesOptions, 'now' | 'clock' | 'deadlines'> {
  readonly server: CallServer
  /** Refuses a call that has waited for a concurrency slot in vain. */
  readonly reject: (call: IncomingCall, service: CallableService, refusal: RpcError) => void
  /** Refuses a call that has waited too long for the event loop. */
  readonly shed: (call: IncomingCall, service: CallableService, waitedMs: number) => void
  /** Refuses a call that was cancelled while it waited for the event loop. */
  readonly drop: (call: IncomingCall, service: CallableService) => void
  /** The calls of all services. */
  readonly load: Load
}

/** The calls that wait for one limit. */
type SlotQueues = Readonly<Record<'normal' | 'low', LinkedList<IncomingCall>>>

export class AdmissionQueue {
  readonly #options: AdmissionQueueOptions
  readonly #slotQueues = new Map<Capacity, SlotQueues>()
  /** One queue for each connection, so that a busy caller delays only its own calls. */
  readonly #loopQueues = new Map<LoopShare, LinkedList<IncomingCall>>()
  readonly #loopBudget = new QueueBudget()
  readonly #cheapCalls = new CheapCalls()
  readonly #batches: TaskBatcher
  #nextSweepAt = 0

  constructor(options: AdmissionQueueOptions) {
    this.#options = options
    this.#batches = new TaskBatcher(options.clock)
  }

  /** Queues a call that `capacity` has refused until a slot is free. Returns false if the call may not wait here. */
  tryQueueForSlot(service: CallableService, capacity: Capacity, call: IncomingCall, refusal: RpcError): boolean {
    const queues: SlotQueues = this.#slotQueues.get(capacity) ?? { normal: new LinkedList(), low: new LinkedList() }
    const priority = call.isLowPriority ? 'low' : 'normal'
    const queue = queues[priority]
    const usage = call.places?.at(capacity.load)
    const needsBacklog =
      !call.isLowPriority && queues.low.size > 0 && queue.size < NORMAL_BACKLOG + capacity.maxInFlight / 8
    const hasRoom = needsBacklog || usage?.waiting[priority] === 0
    const mayWait = call.cast ? queue.size < ONE_WAY_CALLS_MAX : call.mayWait && hasRoom
    if (!mayWait || usage === undefined) return false
    const now = this.#options.now()
    if (!call.cast) {
      // The wait ends early enough for the refusal to arrive, so that the caller knows that the call has not run.
      this.#expireAt(call, now + Math.min(SLOT_WAIT_MS_MAX, (call.endsAt - now) * 0.75))
      usage.waiting[priority]++
    }
    this.#enter(call, { queue, service, slot: { capacity, refusal } })
    if (sizeOf(queues) === 1) this.#watchSlots(capacity, queues)
    return true
  }

  /**
   * Queues a call if the event loop is behind, or if earlier calls of its connection are still queued for the event
   * loop. While other calls are being shed, a call with low priority is shed instead.
   */
  tryQueueForLoop(service: CallableService, call: IncomingCall, share: LoopShare): boolean {
    const isBehind = share.isBehind()
    if (!isBehind && (this.#loopQueues.size === 0 || !this.#loopQueues.has(share))) return false
    if (call.isLowPriority && this.#loopBudget.isShedding(this.#options.now())) {
      this.#options.shed(call, service, 0)
      return true
    }
    const known = this.#loopQueues.get(share)
    const queue = known ?? new LinkedList<IncomingCall>()
    this.#expireAt(call, this.#shedAt(call, this.#options.now()))
    this.#enter(call, { queue, service, slot: undefined })
    countDeferred(call, service, 1)
    this.#cheapCalls.add(call, service)
    if (known === undefined) {
      this.#loopQueues.set(share, queue)
      share.later(() => this.#takeTurn(share, queue))
    } else if (!isBehind) {
      // The handlers are quick again. Starting two calls for each new one drains the queue without reordering it.
      this.#startNext(queue)
      this.#startNext(queue)
    }
    return true
  }

  /** Refuses a call that has waited too long, or whose source has ended it. `now` is when it was found to be late. */
  refuse(call: IncomingCall, now: number = this.#options.now()): void {
    this.#leave(call, ({ service, slot }) => {
      const isOverBudget = now >= this.#shedAt(call, now)
      if (slot !== undefined) this.#options.reject(call, service, slot.refusal)
      else if (isOverBudget || now >= call.deadlineAt) {
        // A time limit from an overload that has since ended must not begin the next overload.
        if (isOverBudget && !call.isLowPriority) this.#loopBudget.recordShed(call.timeoutMs, now)
        this.#options.shed(call, service, now - (call.endsAt - call.timeoutMs))
      } else this.#options.drop(call, service)
    })
  }

  #expireAt(call: IncomingCall, at: number): void {
    // A call that has waited before is already in the list of deadlines, whose timer may be set for a later time.
    call.expireAt(at, call.ticket.hasWaited ? this.#options.deadlines : undefined)
  }

  #enter(call: IncomingCall, { queue, service, slot }: Omit<QueueEntry<IncomingCall>, 'node' | 'inContext'>): void {
    call.ticket.waiting = { service, slot, queue, node: queue.add(call), inContext: captureContext() }
    // A drain must wait for queued calls as well as for running ones.
    for (const load of [service.load, this.#options.load]) load.hold()
  }

  #start(call: IncomingCall): void {
    this.#leave(call, ({ inContext }) => {
      this.#expireAt(call, call.endsAt)
      call.ticket.hasWaited = true
      inContext(() => this.#options.server.serve(call))
    })
  }

  #leave(call: IncomingCall, next: (waiting: QueueEntry<IncomingCall>) => void): void {
    const { waiting } = call.ticket
    if (waiting === undefined) return
    const { service, slot, queue, node } = waiting
    call.ticket.waiting = undefined
    queue.remove(node)
    if (slot !== undefined) {
      const { capacity } = slot
      if (!call.cast && call.places) call.places.at(capacity.load).waiting[call.isLowPriority ? 'low' : 'normal']--
      if (sizeOf(this.#slotQueues.get(capacity)) === 0) {
        this.#slotQueues.delete(capacity)
        capacity.load.onFree = undefined
      }
    } else {
      countDeferred(call, service, -1)
      this.#cheapCalls.remove(call)
    }
    next(waiting)
    for (const load of [service.load, this.#options.load]) load.letGo()
  }

  /**
   * From now on a free slot starts the first call of the queue, and then the next, until no slot is free or no call
   * waits.
   */
  #watchSlots(capacity: Capacity, queues: SlotQueues): void {
    this.#slotQueues.set(capacity, queues)
    const { load } = capacity
    let isDue = false
    let skipped = 0
    const next = (): IncomingCall | undefined => {
      const call = (queues.normal.first ?? queues.low.first)?.value
      // A one-way call may take any slot, because it is lost if it gets none.
      return call && load.count < slotsFor(capacity, call.isLowPriority && !call.cast) ? call : undefined
    }
    const startFirst = (): void => {
      const first = next()
      const size = sizeOf(queues)
      load.promised = 0
      if (first !== undefined) this.#start(first)
      skipped = sizeOf(queues) < size ? 0 : skipped + 1
      isDue = next() !== undefined && skipped < SKIPPED_MAX
      if (isDue) schedule()
    }
    const schedule = (): void => {
      load.promised = sizeOf(queues)
      // The microtask lets the reply of the call that freed the slot go out first.
      queueMicrotask(() => this.#batches.run(startFirst))
    }
    load.onFree = () => {
      if (isDue || next() === undefined) return
      isDue = true
      skipped = 0
      schedule()
    }
  }

  #takeTurn(share: LoopShare, queue: LinkedList<IncomingCall>): void {
    try {
      this.#shedLate()
      const now = this.#options.now()
      const cheap = this.#cheapCalls.next(now, (call) => this.#isAtRisk(call, now))
      const call = cheap ?? this.#nextOf(queue, now)
      if (call === undefined) return
      this.#cheapCalls.recordStart(call, now)
      this.#start(call)
    } finally {
      if (queue.size === 0) this.#loopQueues.delete(share)
      else share.later(() => this.#takeTurn(share, queue))
    }
  }

  /**
   * Sheds the late calls of all connections. With many callers a connection's own turn comes too rarely, and the list
   * of deadlines ends only a few calls between two handlers.
   */
  #shedLate(): void {
    const now = this.#options.now()
    if (now < this.#nextSweepAt) return
    this.#nextSweepAt = now + LOOP_WAIT_MS_MIN
    for (const queue of this.#loopQueues.values()) {
      this.#nextSweepAt += queue.size / SWEPT_CALLS_PER_MS
      for (const { value: call } of [...queue]) if (now >= this.#shedAt(call, now)) this.refuse(call, now)
    }
  }

  /** Whether a call has used half of its budget. */
  #isAtRisk(call: IncomingCall, now: number): boolean {
    return now - (call.endsAt - call.timeoutMs) >= this.#shedAt(call, now) - now
  }

  #startNext(queue: LinkedList<IncomingCall>): void {
    const call = this.#nextOf(queue, this.#options.now())
    if (call !== undefined) this.#start(call)
  }

  /** Returns the next call of a connection, and sheds the calls that have exceeded their budget on the way. */
  #nextOf(queue: LinkedList<IncomingCall>, now: number): IncomingCall | undefined {
    for (let oldest = queue.first?.value; oldest !== undefined; oldest = queue.first?.value) {
      const isOverloaded = this.#loopBudget.isOverloadedFor(oldest.timeoutMs, now)
      const isLate = now >= this.#shedAt(oldest, now)
      const call = isOverloaded && !isLate ? (queue.last?.value ?? oldest) : oldest
      if (now < this.#shedAt(call, now)) return call
      this.refuse(call, now)
    }
    return undefined
  }

  #shedAt({ timeoutMs, endsAt, share, isLowPriority }: IncomingCall, now: number): number {
    const waitMs = this.#loopBudget.waitMs(timeoutMs, now, share?.blockedMs(), isLowPriority)
    return Math.min(endsAt, endsAt - timeoutMs + Math.max(LOOP_WAIT_MS_MIN, waitMs))
  }
}

function sizeOf(queues: SlotQueues | undefined): number {
  return queues === undefined ? 0 : queues.normal.size + queues.low.size
}

function countDeferred({ places, method }: IncomingCall, service: CallableService, change: number): void {
  const methodLoad = service.methodLoads.of(method)
  if (methodLoad !== undefined) methodLoad.deferred += change
  if (places !== undefined) places.deferred += change
}
