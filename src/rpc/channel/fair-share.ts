/**
 * Shares the event loop fairly among incoming connections. A connection may work for about a millisecond, and its
 * remaining work is deferred until the loop has read the other sockets. Connections with deferred work are served
 * round-robin, and share one millisecond per turn of the loop.
 *
 * The scheduler also detects when CPU-bound handlers make the event loop fall behind. Requests are then read and queued
 * by `serving/` instead of being started, because nothing can measure or limit how long they wait in a socket buffer.
 */
import { EMPTY_BYTES } from '../../base/bytes.ts'
import type { Clock } from '../../base/clock.ts'
import { LinkedList } from '../../base/linked-list.ts'
import type { LoopShare } from '../serving/incoming-call.ts'
import type { ByteBudget } from '../wire/memory.ts'
import type { ReceiveSlabs } from '../wire/slabs.ts'
import type { Flusher } from './flusher.ts'

/** The time per turn for all deferred work. It is also the time slice for fresh input if no connection is waiting. */
const TURN_MS = 1
/** The shortest time slice, enough for about ten small calls. */
const SLICE_MS_MIN = 0.1
/**
 * The maximum number of tasks per turn. It matters only in virtual time, where the clock does not advance during work.
 */
const TURN_TASKS_MAX = 1_000
/** The event loop is behind once handlers have kept it busy this long without a break of `TURN_MS`. */
const BUSY_MS = 10
/** Faster handlers do not count, because refusing a request would cost about as much as serving it. */
const HANDLER_MS_MIN = 0.1

/** One connection's handle on the scheduler. */
export interface FairShare extends LoopShare {
  /** Whether the time slice is used up. Check between two steps of work, and defer the rest with `later`. */
  shouldYield(): boolean
  /** The time of the scheduler's last clock reading, in monotonic ms. Using it saves another clock read. */
  lastClockReading?(): number
}

/** The share of a connection that never has to yield. */
export const UNLIMITED_SHARE: FairShare = {
  shouldYield: () => false,
  isBehind: () => false,
  recordHandler: () => {},
  watchLoop: () => {},
  blockedMs: () => 0,
  later: (task) => task(),
}

export class FairShareScheduler {
  readonly #clock: Pick<Clock, 'monotonicMs' | 'setImmediate'>
  readonly #flusher: Pick<Flusher, 'afterMicrotasks'>
  /** The task queues of the connections that have deferred work, in round-robin order. */
  readonly #waiting: LinkedList<() => void>[] = []
  /** Whether a time slice is running. It ends at `#sliceEndsAt`. */
  #isInSlice = false
  #sliceEndsAt = 0
  #isTurnScheduled = false
  #turnScheduledAt = 0
  #turnEndsAt = 0
  #tasksLeft = 0
  #lastClockReading = 0
  #sliceStartedAt = 0
  /**
   * The current stretch of work without a break: how long it is, how many handlers it started, and when it last ended.
   */
  #busyMs = 0
  #handlers = 0
  #endedAt = 0
  #isBehind = false
  /** The longest stretch since the loop fell behind. */
  #blockedMs = 0

  constructor(clock: Pick<Clock, 'monotonicMs' | 'setImmediate'>, flusher: Pick<Flusher, 'afterMicrotasks'>) {
    this.#clock = clock
    this.#flusher = flusher
  }

  /** Creates the share of a new connection. It does not have to be closed. */
  open(): FairShare {
    const tasks = new LinkedList<() => void>()
    const lastClockReading = (): number => this.#lastClockReading
    return {
      shouldYield: this.#shouldYield,
      isBehind: () => this.#isBehind,
      recordHandler: () => void this.#handlers++,
      blockedMs: () => (this.#isBehind ? this.#blockedMs : 0),
      watchLoop: this.#watchLoop,
      lastClockReading,
      later: (task) => this.#add(tasks, task),
    }
  }

  /** Starts a time slice for one connection. */
  begin(now: number): void {
    this.#isInSlice = true
    this.#lastClockReading = now
    this.#sliceStartedAt = now
    // The loop does not sleep while a turn is scheduled, so the gap was spent on other work, such as resumed handlers.
    if (this.#isTurnScheduled) this.#addBusy(now - Math.max(this.#endedAt, this.#turnScheduledAt))
    else if (now - this.#endedAt > TURN_MS) this.#restartStretch()
    // While the loop is behind, most connections wait with queued calls, and reading must still keep up with the
    // callers.
    this.#sliceEndsAt = now + (this.#isBehind ? TURN_MS : Math.max(SLICE_MS_MIN, TURN_MS / (this.#waiting.length + 1)))
  }

  /** Ends the time slice. If it left calls running (`hasPromises`), their pending microtasks count toward its cost. */
  end(hasPromises = false): void {
    this.#isInSlice = false
    if (hasPromises) this.#flusher.afterMicrotasks(this.#measure)
    else this.#measure()
  }

  readonly #measure = (): void => {
    this.#endedAt = this.#clock.monotonicMs()
    this.#addBusy(this.#endedAt - this.#sliceStartedAt)
    this.#sliceStartedAt = this.#endedAt
  }

  readonly #watchLoop = (): void => {
    this.#handlers++
    this.#scheduleTurn()
  }

  #addBusy(ms: number): void {
    this.#busyMs += ms
    if (this.#busyMs < BUSY_MS) return
    this.#blockedMs = Math.max(this.#busyMs, this.#isBehind ? this.#blockedMs : 0)
    if (this.#handlers > 0) this.#isBehind = this.#busyMs >= this.#handlers * HANDLER_MS_MIN
    this.#restartStretch()
    // `#isBehind` is reset by the first turn that finds no work, so such a turn must be scheduled.
    if (this.#isBehind) this.#scheduleTurn()
  }

  #restartStretch(): void {
    this.#busyMs = 0
    this.#handlers = 0
  }

  readonly #shouldYield = (): boolean => {
    const now = this.#clock.monotonicMs()
    this.#lastClockReading = now
    if (this.#isInSlice) return now >= this.#sliceEndsAt
    // This work was started by neither a socket nor the scheduler, but by a timer for example. Give it a new slice.
    this.begin(now)
    this.#scheduleTurn()
    return false
  }

  #add(tasks: LinkedList<() => void>, task: () => void): void {
    // Schedule before queueing, so that a stack overflow in between cannot leave a task that never runs.
    this.#scheduleTurn()
    if (tasks.size === 0) this.#waiting.push(tasks)
    tasks.add(task)
  }

  #scheduleTurn(): void {
    if (this.#isTurnScheduled) return
    this.#turnScheduledAt = this.#clock.monotonicMs()
    this.#clock.setImmediate(this.#runTurn)
    this.#isTurnScheduled = true
  }

  readonly #runTurn = (): void => {
    this.#turnEndsAt = this.#clock.monotonicMs() + TURN_MS
    this.#tasksLeft = TURN_TASKS_MAX
    this.#runNextTask()
  }

  #runNextTask(): void {
    const tasks = this.#waiting.shift()
    const task = tasks?.first
    if (tasks === undefined || task === undefined) {
      this.#isTurnScheduled = false
      this.#isInSlice = false
      this.#isBehind = false
      return
    }
    tasks.remove(task)
    if (tasks.size > 0) this.#waiting.push(tasks)
    this.begin(this.#clock.monotonicMs())
    try {
      task.value()
    } finally {
      // The microtasks that the task has started count as part of it.
      this.#flusher.afterMicrotasks(this.#afterTask)
    }
  }

  readonly #afterTask = (): void => {
    this.end()
    if (--this.#tasksLeft > 0 && this.#endedAt < this.#turnEndsAt) this.#runNextTask()
    else this.#clock.setImmediate(this.#runTurn)
  }
}

interface DeferredInputOptions {
  readonly slabs: ReceiveSlabs
  readonly budget: ByteBudget
  readonly share: FairShare
  /** Called on a later turn after `serveLater`, unless no input is left by then. */
  readonly serve: () => void
}

/**
 * Input that was read from a caller's socket but not processed yet. It is kept in one buffer, which counts toward the
 * limit on received bytes.
 */
export class DeferredInput {
  readonly #options: DeferredInputOptions
  /** The buffer. `bytes` is the part of it that has not been processed. */
  #slab = EMPTY_BYTES
  bytes: Uint8Array = EMPTY_BYTES
  /** When the latest input arrived. The deadlines of its requests count from then, not from when they are processed. */
  receivedAt = 0
  #isTurnScheduled = false

  constructor(options: DeferredInputOptions) {
    this.#options = options
  }

  get isEmpty(): boolean {
    return this.bytes.length === 0
  }

  /** Appends a copy of `more`. If the budget has no room, drops all input and returns false. */
  add(more: Uint8Array, now: number): boolean {
    const { slabs, budget } = this.#options
    const { bytes } = this
    const length = bytes.length + more.length
    const slab = slabs.takeFor(length)
    slab.set(bytes)
    slab.set(more, bytes.length)
    this.clear()
    if (!budget.tryTake(slab.length)) return false
    this.#slab = slab
    this.bytes = slab.subarray(0, length)
    this.receivedAt = now
    return true
  }

  /** Removes the first `count` bytes, which have been processed. */
  skip(count: number): void {
    if (count < this.bytes.length) this.bytes = this.bytes.subarray(count)
    else this.clear()
  }

  clear(): void {
    const slab = this.#slab
    this.#slab = EMPTY_BYTES
    this.bytes = EMPTY_BYTES
    this.#options.budget.release(slab.length)
    this.#options.slabs.release(slab)
  }

  serveLater(): void {
    if (this.#isTurnScheduled) return
    this.#options.share.later(this.#serve)
    this.#isTurnScheduled = true
  }

  readonly #serve = (): void => {
    this.#isTurnScheduled = false
    if (!this.isEmpty) this.#options.serve()
  }
}
