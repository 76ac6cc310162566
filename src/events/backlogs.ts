/**
 * Bounds the memory that a publisher spends on an unresponsive node. A pending call keeps the event's data, an encoded
 * copy and several kilobytes of call state, so only a small window of events is sent to such a node. The other events
 * wait in a queue in encoded form, and each call that ends makes room for the next. A queue therefore needs no timer:
 * while it has events, a call with a deadline is in flight.
 */
import type { InContext } from '../base/async-context.js'
import type { Clock } from '../base/clock.js'
import { LinkedList } from '../base/linked-list.js'
import { within } from '../base/promises.js'
import { TaskBatcher } from '../base/task-batcher.js'
import type { PublishedEvent } from './delivery.js'

/** Memory for the events that are queued for one node. */
export const BACKLOG_BYTES_MAX: number = 64 * 1024 * 1024
/** Memory for the calls in flight from one queue. A single larger event is sent alone. */
const WINDOW_BYTES_MAX = 4 * 1024 * 1024
/** Approximate memory of a queued event and of a pending call, without the event's data and headers. */
const QUEUED_OVERHEAD_BYTES = 1_024
const CALL_OVERHEAD_BYTES = 4_096

export interface QueuedEvent extends Omit<PublishedEvent, 'data'> {
  readonly node: string
  readonly groups: readonly string[]
  /** The nodes that have already refused the event for these groups. */
  readonly refusedBy: readonly string[]
  /** The encoded data. */
  readonly bytes: Uint8Array
  /** The size of the data, name, ID and headers. */
  readonly size: number
  readonly queuedAt: number
  /** The async context of the publisher, for headers and traces. */
  readonly inContext: InContext
}

/** Sends a queued event. Resolves when its call has ended, with true if the node answered. Never rejects. */
export type SendQueued = (event: QueuedEvent) => Promise<boolean>

interface Backlog {
  readonly queue: LinkedList<QueuedEvent>
  queuedBytes: number
  inFlightBytes: number
  /** Whether the node answered the call that ended last. */
  isAnswering: boolean
}

export class Backlogs {
  readonly #clock: Clock
  readonly #send: SendQueued
  /** Calls to a dead node fail at once, and a full queue of them would block the event loop. */
  readonly #batcher: TaskBatcher
  readonly #byNode = new Map<string, Backlog>()
  #onEmpty = (): void => {}

  constructor(clock: Clock, send: SendQueued) {
    this.#clock = clock
    this.#send = send
    this.#batcher = new TaskBatcher(clock)
  }

  /** Whether events are queued for this node and it has not started to answer again. */
  isStalled(node: string): boolean {
    const backlog = this.#byNode.get(node)
    return backlog !== undefined && backlog.queue.size > 0 && !backlog.isAnswering
  }

  *queued(): Generator<QueuedEvent> {
    for (const { queue } of this.#byNode.values()) for (const { value } of queue) yield value
  }

  /** Queues an event, or returns false if the queue of its node is full. The bytes are copied. */
  tryAdd(event: QueuedEvent): boolean {
    const backlog = this.#byNode.get(event.node) ?? emptyBacklog()
    const size = queuedSizeOf(event)
    if (backlog.queuedBytes > 0 && backlog.queuedBytes + size > BACKLOG_BYTES_MAX) return false
    this.#byNode.set(event.node, backlog)
    backlog.queue.add({ ...event, bytes: new Uint8Array(event.bytes) })
    backlog.queuedBytes += size
    this.#fillWindow(backlog)
    return true
  }

  /** Resolves when all events have been sent and their calls have ended, or after `ms`. */
  async drain(ms: number): Promise<void> {
    if (this.#byNode.size === 0) return
    const empty = new Promise<void>((resolve) => {
      this.#onEmpty = resolve
    })
    await within(empty, ms, this.#clock)
  }

  /** Empties all queues and returns the events that were not sent. */
  close(): QueuedEvent[] {
    const unsent: QueuedEvent[] = []
    for (const { queue } of this.#byNode.values()) {
      for (const entry of queue) {
        queue.remove(entry)
        unsent.push(entry.value)
      }
    }
    this.#byNode.clear()
    this.#onEmpty()
    return unsent
  }

  #fillWindow(backlog: Backlog): void {
    const { queue } = backlog
    for (let next = queue.first; next !== undefined && backlog.inFlightBytes < WINDOW_BYTES_MAX; next = queue.first) {
      const event = next.value
      queue.remove(next)
      backlog.queuedBytes -= queuedSizeOf(event)
      backlog.inFlightBytes += inFlightSizeOf(event)
      this.#batcher.run(() => void this.#run(backlog, event))
    }
  }

  async #run(backlog: Backlog, event: QueuedEvent): Promise<void> {
    backlog.isAnswering = await this.#send(event)
    backlog.inFlightBytes -= inFlightSizeOf(event)
    this.#fillWindow(backlog)
    if (backlog.inFlightBytes > 0) return
    this.#byNode.delete(event.node)
    if (this.#byNode.size === 0) this.#onEmpty()
  }
}

function emptyBacklog(): Backlog {
  return { queue: new LinkedList(), queuedBytes: 0, inFlightBytes: 0, isAnswering: false }
}

function queuedSizeOf({ size }: QueuedEvent): number {
  return size + QUEUED_OVERHEAD_BYTES
}

/** A call holds the queued bytes, the decoded data and its own encoded copy. */
function inFlightSizeOf({ size }: QueuedEvent): number {
  return 3 * size + CALL_OVERHEAD_BYTES
}
