/**
 * Bounds the memory that a publisher spends on an unresponsive node. A pending call keeps the event's data, an encoded
 * copy and several kilobytes of call state, so only a small window of events is sent to such a node. The other events
 * wait in a queue in encoded form, and each call that ends makes room for the next. Queued events therefore need no
 * timer: while a queue has events, a call with a deadline is in flight.
 *
 * All queues share one limit, and an event that waits for several nodes is stored once. At the limit, the longest queue
 * gives way, so a stalled node cannot take the share of a node that is only a little behind. A node that is making
 * progress does not give way. Its events use a reserve, and `publish` waits for them (`backpressure.ts`).
 *
 * A subscriber that has no memory for an event gets a queue of its own, so that the other subscribers of its node do not
 * wait. That queue sends one window at a time. After a refusal it pauses, and then offers a single event.
 */
import type { Clock, Timer } from '../../base/clock.ts'
import { addCount } from '../../base/counters.ts'
import type { Deadlines } from '../../base/deadlines.ts'
import { LinkedList } from '../../base/linked-list.ts'
import { within } from '../../base/promises.ts'
import { TaskBatcher } from '../../base/task-batcher.ts'
import type { DeliveryOutcome, StoredEvent, Target } from '../delivery.ts'
import { type EventMemory, LOW_MEMORY_BYTES } from '../event-memory.ts'
import { Backpressure, STALL_MS } from './backpressure.ts'

/** Memory for the events that are queued for one unresponsive node. */
const BACKLOG_BYTES_MAX = 64 * 1024 * 1024
/** Memory for the calls in flight from one queue. A single larger event is sent alone. */
const WINDOW_BYTES_MAX = 4 * 1024 * 1024
/** Approximate memory of a queued event, and of its entry in one queue, without the event's data and headers. */
const QUEUED_OVERHEAD_BYTES = 1_024
const ENTRY_BYTES = 256
/** Approximate memory of a call in a window, without the event's data and headers. */
const CALL_OVERHEAD_BYTES = 4_096
/** Approximate memory of a call of `publish` that waits for a queued event. */
const WAIT_BYTES = 4_096
const PAUSE_MS = 100

export interface QueuedEvent {
  /** The queues of all nodes share this object. */
  readonly stored: StoredEvent
  readonly to: Target
  readonly queuedAt: number
  /** Whether each of the groups has another member that is responsive, so that a full queue does not lose the event. */
  readonly canFailOver?: boolean
  /** The key of the subscriber's own queue, and why the subscriber has no memory. Any other key is a node's name. */
  readonly key?: string
  readonly refusal?: string
}

/**
 * Sends a queued event, or only fails it over if it was evicted. Resolves when its call has ended, with `undefined` if the
 * event could not be sent, and with `isFull` if it must stay in its queue. Never rejects.
 */
type SendQueued = (event: QueuedEvent, isEvicted: boolean) => Promise<DeliveryOutcome | undefined>

interface Backlog {
  readonly key: string
  readonly refusal: string | undefined
  /** The events of the current window that must return to the queue. */
  readonly refused: QueuedEvent[]
  pause?: Timer | undefined
  readonly queue: LinkedList<QueuedEvent>
  readonly backpressure: Backpressure<QueuedEvent>
  /** The number of queued events by name. */
  readonly names: Map<string, number>
  queuedBytes: number
  inFlight: number
  inFlightBytes: number
  /** False while the node has only fallen behind in a burst. Its queue may then use the whole shared limit. */
  wasUnresponsive: boolean
  /** Whether the queue reached the limit for a stalled node before its first reply. It then keeps that limit. */
  isCapped: boolean
}

export class Backlogs {
  readonly #clock: Clock
  readonly #deadlines: Deadlines
  readonly #send: SendQueued
  /** Calls to a dead node fail at once, and a full queue of them would block the event loop. */
  readonly #batcher: TaskBatcher
  readonly #byKey = new Map<string, Backlog>()
  /** The backlogs whose node answered the call that ended last. */
  readonly #answering = new Set<Backlog>()
  readonly #memory: EventMemory
  /** The number of queues that contain each event. */
  readonly #queueCounts = new Map<StoredEvent, number>()
  #onEmpty = (): void => {}

  /** The backlogs own `deadlines`, and close it. */
  constructor(clock: Clock, deadlines: Deadlines, memory: EventMemory, send: SendQueued) {
    this.#memory = memory
    this.#clock = clock
    this.#deadlines = deadlines
    this.#send = send
    this.#batcher = new TaskBatcher(clock)
  }

  get #totalBytes(): number {
    return this.#memory.budget.heldBy(this)
  }

  /** The number of events in all queues and windows. */
  get size(): number {
    let size = 0
    for (const node of this.#byKey.keys()) size += this.eventsOf(node)
    return size
  }

  eventsOf(node: string): number {
    const backlog = this.#byKey.get(node)
    return backlog === undefined ? 0 : backlog.queue.size + backlog.inFlight
  }

  refusalOf(key: string): string | undefined {
    return this.#byKey.get(key)?.refusal
  }

  /** Whether events are queued for this node and it has not started to answer again. */
  isStalled(node: string): boolean {
    const backlog = this.#byKey.get(node)
    return backlog !== undefined && backlog.queue.size > 0 && !this.#answering.has(backlog)
  }

  /**
   * Whether a new event must queue behind events for which `publish` waits. Once the reserve is full, it is better that
   * the event overtakes them than that it is lost.
   */
  mustKeepOrder(node: string): boolean {
    const backlog = this.#byKey.get(node)
    if (backlog === undefined || backlog.backpressure.waiting === 0) return false
    return this.#hasReserve() && !this.#lacksMemoryToWait(backlog)
  }

  /** Called when the node has replied to a delivery, whether or not that event was queued. */
  handleReply(node: string): void {
    this.#byKey.get(node)?.backpressure.handleReply()
  }

  *queued(): Generator<QueuedEvent> {
    for (const { queue, refused } of this.#byKey.values()) {
      yield* refused
      for (const { value } of queue) yield value
    }
  }

  /** Queues an event, or returns false if the queue of its node is full. `repliedAt` is the node's last reply. */
  tryAdd(event: QueuedEvent, isUnresponsive: boolean, repliedAt?: number): boolean {
    const backlog = this.#byKey.get(event.key ?? event.to.node) ?? this.#emptyBacklog(event)
    if (isUnresponsive && !backlog.wasUnresponsive) backlog.backpressure.handleUnresponsive(repliedAt)
    backlog.wasUnresponsive ||= isUnresponsive
    const isAtNodeLimit = (): boolean =>
      backlog.wasUnresponsive && backlog.queuedBytes + queuedSizeOf(event) > BACKLOG_BYTES_MAX
    while ((isAtNodeLimit() || this.#isTooLongForMemory(backlog)) && !isWorthWaiting(backlog, event)) {
      if (!isBehindFlood(backlog, event)) return false
      this.#evictFirst(backlog)
    }
    if (!this.#makeRoom(backlog, event) || this.#lacksMemoryToWait(backlog)) return false
    this.#byKey.set(backlog.key, backlog)
    backlog.queue.add(event)
    this.#account(backlog, event, 1)
    this.#fillWindow(backlog)
    return true
  }

  /**
   * Returns the wait of `publish` for an event that was just queued, or `undefined` if `publish` need not wait. The wait
   * resolves with `undefined` if it ends before the delivery does.
   */
  waitFor(event: QueuedEvent, deadlineAt: number): Promise<DeliveryOutcome | undefined> | undefined {
    const backlog = this.#byKey.get(event.key ?? event.to.node)
    if (backlog === undefined || !isWorthWaiting(backlog, event)) return this.#waitInBurst(backlog, event, deadlineAt)
    const { backpressure } = backlog
    // A loop that awaits `publish` has one wait at a time, and further waits would not slow any other program down.
    if (backpressure.waiting > 0 && !this.#fitsHeap()) return undefined
    // A late node may be only slow, so `publish` waits. If the node stops replying, the excess is given up.
    if (this.#exceedsStalledLimit(backlog)) {
      backlog.isCapped = true
      return backpressure.wait(event, deadlineAt).finally(() => {
        if (!backpressure.isProgressing && this.#exceedsStalledLimit(backlog)) this.#evictFirst(backlog)
      })
    }
    const usesReserve = this.#totalBytes - queuedSizeOf(event) > this.#memory.budget.ceiling('queuedEvents')
    const mustWait = usesReserve || backpressure.waiting > 0 || this.#isTooLongForMemory(backlog)
    if (mustWait || event.refusal !== undefined) return backpressure.wait(event, deadlineAt)
    return this.#waitInBurst(backlog, event, deadlineAt)
  }

  /** A responsive node will accept the event, so `publish` must not report a miss. These waits have their own limit. */
  #waitInBurst(backlog: Backlog | undefined, event: QueuedEvent, deadlineAt: number): ReturnType<Backlogs['waitFor']> {
    if (backlog === undefined || backlog.wasUnresponsive || !backlog.backpressure.isProgressing) return undefined
    if (this.size * WAIT_BYTES > this.#memory.budget.ceiling('queuedEvents')) return undefined
    const endsAt = event.canFailOver === true ? Math.min(deadlineAt, event.queuedAt + STALL_MS) : deadlineAt
    return backlog.backpressure.wait(event, endsAt, true)
  }

  /** Resolves when all events have been sent and their calls have ended, or after `ms`. */
  async drain(ms: number): Promise<void> {
    if (this.#byKey.size === 0) return
    const empty = Promise.withResolvers<void>()
    this.#onEmpty = empty.resolve
    await within(empty.promise, ms, this.#clock)
  }

  /** Empties all queues, ends all waits, and returns the events that were not sent. */
  close(): QueuedEvent[] {
    const unsent = [...this.queued()]
    for (const backlog of this.#byKey.values()) {
      while (backlog.queue.size > 0) this.#takeFirst(backlog)
      backlog.refused.length = 0
      this.#clock.clearTimer(backlog.pause)
      backlog.backpressure.stop()
    }
    this.#deadlines.close()
    this.#byKey.clear()
    this.#onEmpty()
    return unsent
  }

  /** Whether the node may have stalled, and has more queued events than a stalled node may have. */
  #exceedsStalledLimit(backlog: Backlog): boolean {
    if (!backlog.wasUnresponsive || (backlog.backpressure.hasReplied && !backlog.isCapped)) return false
    const bytesMax = Math.min(BACKLOG_BYTES_MAX, this.#memory.budget.ceiling('queuedEvents'))
    return backlog.queuedBytes > bytesMax || this.#isTooLongForMemory(backlog)
  }

  #isTooLongForMemory({ queuedBytes }: Backlog): boolean {
    return queuedBytes > LOW_MEMORY_BYTES && this.#memory.isLow()
  }

  /**
   * Waiting does not slow down independent requests, so little of the reserve is used while memory is low. One event can
   * always wait, which is enough to slow down a loop that awaits `publish`.
   */
  #lacksMemoryToWait(backlog: Backlog): boolean {
    const reserveBytes = this.#totalBytes - this.#memory.budget.ceiling('queuedEvents')
    return reserveBytes > LOW_MEMORY_BYTES && backlog.backpressure.waiting > 0 && this.#isTooLongForMemory(backlog)
  }

  #emptyBacklog(event: QueuedEvent): Backlog {
    return {
      key: event.key ?? event.to.node,
      refusal: event.refusal,
      refused: [],
      queue: new LinkedList(),
      backpressure: new Backpressure(this.#clock.monotonicMs, this.#deadlines),
      names: new Map(),
      queuedBytes: 0,
      inFlight: 0,
      inFlightBytes: 0,
      wasUnresponsive: false,
      isCapped: false,
    }
  }

  /** Evicts events from longer queues until the event fits. Returns false if the event itself must give way. */
  #makeRoom(backlog: Backlog, event: QueuedEvent): boolean {
    while (this.#totalBytes > this.#memory.budget.ceiling('queuedEvents')) {
      let longest = backlog
      for (const other of this.#byKey.values()) if (other.queuedBytes > longest.queuedBytes) longest = other
      // Queues of about the same length do not evict each other's events.
      const mustYield =
        longest === backlog ? isBehindFlood(backlog, event) : longest.queuedBytes > 2 * backlog.queuedBytes
      const evicted = mustYield ? longest.queue.first?.value : undefined
      if (evicted === undefined) return isWorthWaiting(backlog, event) && this.#hasReserve()
      if (isWorthWaiting(longest, evicted) && this.#hasReserve()) break
      this.#evictFirst(longest)
    }
    return true
  }

  #evictFirst(backlog: Backlog): void {
    const evicted = this.#takeFirst(backlog)
    if (evicted === undefined) return
    backlog.backpressure.endWait(evicted)
    // A failover can queue the event for another node, so it must not start while the queues are being changed.
    void Promise.resolve().then(() => this.#send(evicted, true))
  }

  /** The reserve is limited, because an application that does not await `publish` cannot be slowed down. */
  #hasReserve(): boolean {
    return this.#fitsHeap() && this.#totalBytes <= this.#memory.budget.ceiling('queuedEventsWithWaits')
  }

  #fitsHeap(): boolean {
    let overheadBytes = this.#queueCounts.size * QUEUED_OVERHEAD_BYTES
    for (const { queue, backpressure } of this.#byKey.values())
      overheadBytes += queue.size * ENTRY_BYTES + backpressure.waiting * WAIT_BYTES
    return overheadBytes <= this.#memory.budget.ceiling('queuedEventsInHeap')
  }

  #takeFirst(backlog: Backlog): QueuedEvent | undefined {
    const { first } = backlog.queue
    if (first === undefined) return undefined
    backlog.queue.remove(first)
    this.#account(backlog, first.value, -1)
    return first.value
  }

  /** Records that an event has entered or left a queue. */
  #account(backlog: Backlog, event: QueuedEvent, change: 1 | -1): void {
    const count = addCount(this.#queueCounts, event.stored, change)
    const isOnlyEntry = count === (change === 1 ? 1 : 0)
    addCount(backlog.names, event.stored.event, change)
    backlog.queuedBytes += change * queuedSizeOf(event)
    if (isOnlyEntry) this.#memory.budget.charge(this, change * QUEUED_OVERHEAD_BYTES, change * event.stored.size)
    else this.#memory.budget.charge(this, change * ENTRY_BYTES)
  }

  #fillWindow(backlog: Backlog, bytesMax = WINDOW_BYTES_MAX): void {
    if (backlog.refusal !== undefined && (backlog.inFlight > 0 || backlog.pause !== undefined)) return
    // Stalled nodes must not shrink the window of a node that answers.
    const nodes = this.#answering.has(backlog) ? this.#answering.size : this.#byKey.size
    const share = this.#memory.budget.ceiling('queuedEventsInFlight') / nodes
    while (backlog.inFlightBytes < Math.min(bytesMax, share)) {
      const event = this.#takeFirst(backlog)
      if (event === undefined) return
      backlog.inFlight++
      backlog.inFlightBytes += inFlightSizeOf(event)
      this.#batcher.run(() => void this.#run(backlog, event))
    }
  }

  async #run(backlog: Backlog, event: QueuedEvent): Promise<void> {
    const outcome = await this.#send(event, false)
    if (outcome?.hasReplied === true) backlog.backpressure.handleReply()
    if (outcome?.isFull === true) backlog.refused.push(event)
    else backlog.backpressure.endWait(event, outcome)
    if (outcome?.hasReplied === true) this.#answering.add(backlog)
    else this.#answering.delete(backlog)
    backlog.inFlight--
    backlog.inFlightBytes -= inFlightSizeOf(event)
    if (backlog.refused.length === 0) this.#advance(backlog)
    else if (backlog.inFlight === 0) this.#pause(backlog)
  }

  #pause(backlog: Backlog): void {
    for (const event of backlog.refused.splice(0).reverse()) {
      backlog.queue.addFirst(event)
      this.#account(backlog, event, 1)
    }
    backlog.pause = this.#clock.setTimeout(() => this.#advance(backlog, 1), PAUSE_MS)
  }

  /** Sends the next events, or deletes the queue if it has none. */
  #advance(backlog: Backlog, bytesMax?: number): void {
    backlog.pause = undefined
    this.#fillWindow(backlog, bytesMax)
    if (backlog.inFlightBytes > 0) return
    backlog.backpressure.stop()
    this.#byKey.delete(backlog.key)
    this.#answering.delete(backlog)
    if (this.#byKey.size === 0) this.#onEmpty()
  }
}

/** Whether waiting for the node is better than giving up the event, or failing it over. */
function isWorthWaiting({ backpressure }: Backlog, { canFailOver }: QueuedEvent): boolean {
  return backpressure.isProgressing && canFailOver !== true
}

/** Whether the first event of a full queue must give way, because its name has far more queued events. */
function isBehindFlood({ queue, names }: Backlog, { stored, canFailOver }: QueuedEvent): boolean {
  const firstCount = names.get(queue.first?.value.stored.event ?? '') ?? 0
  return canFailOver !== true && firstCount > 2 * (names.get(stored.event) ?? 1)
}

function queuedSizeOf({ stored }: QueuedEvent): number {
  return stored.size + QUEUED_OVERHEAD_BYTES
}

/** A call holds the queued bytes, the decoded data and its own encoded copy. */
function inFlightSizeOf({ stored }: QueuedEvent): number {
  return 3 * stored.size + CALL_OVERHEAD_BYTES
}
