/**
 * Load shedding for CPU-bound services in the gateway's own process. While their handlers block the event loop, new
 * requests wait in the kernel, where nothing can measure their wait. Node.js may accept only one connection in each turn
 * of the loop, so even a backlog of many seconds shows neither as concurrency nor as a long turn.
 *
 * While the loop is behind, this queue therefore alternates between reading requests and starting their calls. It
 * refuses a request only once the request has waited for its whole timeout.
 */
import { nextTick } from 'node:process'
import type { Clock } from '../base/clock.ts'
import { Problem } from './responses/problem.ts'

/** The event loop is behind once it has been busy this long without a break. */
const BUSY_MS = 10
/** Cheaper requests are not queued, because refusing one would cost about as much as serving it. */
const REQUEST_MS_MIN = 1
/** The sockets count as empty after this many turns without a request. A new connection needs several turns. */
const QUIET_TURNS = 8
/** Further requests are not queued, which blocks the loop and leaves later requests in their sockets. */
const QUEUED_MAX = 10_000

interface LoopQueueOptions<Route> {
  readonly clock: Pick<Clock, 'monotonicMs' | 'setImmediate'>
  /** How long a request may wait, or `undefined` if the route is never shed. Called only while the loop is behind. */
  readonly timeoutOf: (route: Route) => number | undefined
}

interface Waiting {
  readonly arrivedAt: number
  readonly timeoutMs: number
  readonly start: () => void
  readonly refuse: (problem: Problem) => void
}

/** The requests of one route, oldest first. */
interface Lane {
  readonly requests: Waiting[]
  /** The time for which the route's calls have blocked the loop. The lane with the least time goes first. */
  spentMs: number
}

export class LoopQueue<Route> {
  readonly #options: LoopQueueOptions<Route>
  readonly #lanes = new Map<Route, Lane>()
  #queued = 0
  /** The `spentMs` of the lane that went last. A lane cannot save up time while it is empty. */
  #spentMsMin = 0
  /** Whether a turn is scheduled. The loop does not sleep meanwhile, so all time that passes is busy time. */
  #isWatching = false
  #hasNewRequest = false
  #quietTurns = 0
  #isBehind = false
  #busySince = 0
  #started = 0
  /** When calls were last started, and for how long. Reading may then take equally long. */
  #sliceEndedAt = 0
  #sliceMs = 0
  /** The longest recent pause, such as a garbage collection. One pause is not overload, so it is not counted as a wait. */
  #pause = { ms: 0, endedAt: 0 }
  #steppedAt = 0

  constructor(options: LoopQueueOptions<Route>) {
    this.#options = options
  }

  /** Reports that a request has been read, so more may be waiting in the sockets. */
  recordRequest(): void {
    this.#hasNewRequest = true
  }

  /**
   * Returns `undefined` if the call may start now. Otherwise the promise resolves when the call may start, or rejects
   * with status 503.
   */
  wait(route: Route): Promise<void> | undefined {
    const { clock, timeoutOf } = this.#options
    const now = clock.monotonicMs()
    if (this.#isWatching) this.#measure(now)
    else this.#watch(now)
    const mayQueue = (this.#isBehind || this.#queued > 0) && this.#queued < QUEUED_MAX
    const timeoutMs = mayQueue ? timeoutOf(route) : undefined
    if (timeoutMs === undefined) {
      this.#started++
      return undefined
    }
    this.#recordStep(now)
    if (this.#queued++ === 0) this.#sliceEndedAt = now
    const lane = this.#lanes.getOrInsert(route, { requests: [], spentMs: 0 })
    lane.spentMs = Math.max(lane.spentMs, this.#spentMsMin)
    return new Promise((start, refuse) => lane.requests.push({ arrivedAt: now, timeoutMs, start, refuse }))
  }

  #watch(now: number): void {
    this.#isWatching = true
    this.#isBehind = false
    this.#busySince = now
    this.#started = 0
    this.#options.clock.setImmediate(this.#turn)
  }

  #measure(now: number): void {
    const busyMs = now - this.#busySince
    if (busyMs < BUSY_MS || this.#started === 0) return
    this.#isBehind = busyMs >= this.#started * REQUEST_MS_MIN
    this.#busySince = now
    this.#started = 0
  }

  readonly #turn = (): void => {
    const { clock } = this.#options
    const hasNewRequest = this.#hasNewRequest
    this.#hasNewRequest = false
    this.#quietTurns = hasNewRequest ? 0 : this.#quietTurns + 1
    if (this.#queued === 0) {
      // A request on a new connection is read one turn after the connection was accepted.
      this.#isWatching = this.#quietTurns < 2
      if (this.#isWatching) clock.setImmediate(this.#turn)
      return
    }
    const now = clock.monotonicMs()
    this.#recordStep(now)
    const readMs = now - this.#sliceEndedAt
    if (this.#quietTurns < QUIET_TURNS && readMs < this.#sliceMs) clock.setImmediate(this.#turn)
    // Calls get as much time as everything else took, so that other work in the process cannot starve them.
    else this.#startCalls(now, now + Math.max(REQUEST_MS_MIN, readMs))
  }

  /** Starts calls one by one until `endsAt`, and then schedules the next turn. */
  #startCalls(beganAt: number, endsAt: number): void {
    const { clock } = this.#options
    const now = clock.monotonicMs()
    const lane = this.#nextLane(now)
    if (lane === undefined || now >= endsAt) {
      this.#sliceMs = now - beganAt
      this.#sliceEndedAt = now
      this.#quietTurns = 0
      clock.setImmediate(this.#turn)
      return
    }
    this.#spentMsMin = lane.spentMs
    this.#queued--
    this.#started++
    lane.requests.shift()?.start()
    afterMicrotasks(() => {
      const endedAt = clock.monotonicMs()
      lane.spentMs += endedAt - now
      this.#recordStep(endedAt)
      this.#startCalls(beganAt, endsAt)
    })
  }

  /** Refuses the requests that are late, and returns the lane whose request goes next. */
  #nextLane(now: number): Lane | undefined {
    let next: Lane | undefined
    let oldestAt = now
    for (const lane of this.#lanes.values()) {
      const { requests } = lane
      while (requests[0] !== undefined && this.#isLate(requests[0], now)) {
        const detail = 'the server is overloaded, and the request could not be started within its timeout'
        this.#queued--
        requests.shift()?.refuse(new Problem(503, 'OVERLOADED', { detail }))
      }
      if (requests[0] === undefined) continue
      oldestAt = Math.min(oldestAt, requests[0].arrivedAt)
      if (next === undefined || lane.spentMs < next.spentMs) next = lane
    }
    if (this.#pause.endedAt <= oldestAt) this.#pause.ms = 0
    if (next === undefined) this.#lanes.clear()
    return next
  }

  #isLate({ arrivedAt, timeoutMs }: Waiting, now: number): boolean {
    const { ms, endedAt } = this.#pause
    return now - arrivedAt - (arrivedAt < endedAt ? ms : 0) >= timeoutMs
  }

  #recordStep(now: number): void {
    const ms = now - this.#steppedAt
    this.#steppedAt = now
    if (this.#queued > 0 && ms > this.#pause.ms) this.#pause = { ms, endedAt: now }
  }
}

/** A tick that a microtask schedules runs only when no microtask is left. */
function afterMicrotasks(callback: () => void): void {
  void Promise.resolve().then(() => nextTick(callback))
}
