/**
 * The timer queue of the membership core. The core has no clock: the driver sets one real timer for `nextDeadline()`
 * and passes the current time back in.
 *
 * Timers that are due together fire in the order of the table below, and within one kind in the order of their
 * creation. The order does not depend on how late the real timer is, which keeps simulations reproducible.
 */

interface KindOptions {
  /** The timer waits for a reply. A stall of the event loop postpones it, because the reply may still be unread. */
  readonly isPostponedByStall?: boolean
  /** A node that has left receives no more updates, so it runs only those timers that do not judge other members. */
  readonly runsAfterLeave?: boolean
  /** The timer is checked at the end of every input, so that it also sees the changes that the input caused. */
  readonly runsAfterInput?: boolean
}

const KINDS = {
  userPing: { isPostponedByStall: true, runsAfterLeave: true },
  admissionHook: { isPostponedByStall: true, runsAfterLeave: true },
  probeInterval: {},
  probeTimeout: { isPostponedByStall: true },
  monitorPing: { isPostponedByStall: true },
  monitor: {},
  verification: { isPostponedByStall: true },
  lateJoin: {},
  bulkSync: {},
  pushPull: {},
  suspicion: { isPostponedByStall: true },
  relayedPing: { isPostponedByStall: true, runsAfterLeave: true },
  nameConflict: { runsAfterLeave: true },
  nameChallenge: { isPostponedByStall: true, runsAfterLeave: true },
  reconnect: {},
  reconnectPing: {},
  serf: { runsAfterLeave: true },
  reap: { runsAfterLeave: true },
  gossip: { runsAfterLeave: true, runsAfterInput: true },
} as const

type TimerKind = keyof typeof KINDS

/** The deadline of a timer that is not armed. */
export const NEVER: number = Number.POSITIVE_INFINITY

/**
 * A loop whose deadline is derived from other state. It is called on every timeout, and checks by itself what is due.
 */
interface PolledLoop {
  nextDeadline(): number | undefined
  handleTimeout(now: number): void
}

/** All timers of one kind, or its polled loop. */
interface Lane extends Required<KindOptions> {
  readonly kind: TimerKind
  readonly timers: Set<Timer>
  /** The earliest deadline of `timers`, or undefined if it must be recomputed. */
  earliest: number | undefined
  loop: PolledLoop | undefined
}

/** A one-shot timer that can be armed again. Its owner must call `dispose` when the timer is no longer needed. */
export class Timer {
  readonly #lane: Lane
  #at = NEVER
  readonly onFire: (now: number) => void
  /** Called after a stall has postponed this timer, for owners that keep further timestamps. */
  onPostpone: ((ms: number) => void) | undefined

  constructor(lane: Lane, onFire: (now: number) => void) {
    this.#lane = lane
    this.onFire = onFire
    lane.timers.add(this)
  }

  get at(): number {
    return this.#at
  }

  /** Replaces the deadline. `NEVER` disarms the timer. */
  set(at: number): void {
    const lane = this.#lane
    if (lane.earliest !== undefined && at <= lane.earliest) lane.earliest = at
    else if (this.#at === lane.earliest) lane.earliest = undefined
    this.#at = at
  }

  dispose(): void {
    this.set(NEVER)
    this.#lane.timers.delete(this)
  }
}

export class Timers {
  /** While this is set, only the kinds with `runsAfterLeave` run. */
  hasLeft: boolean = false
  #rejoinedAt = Number.NEGATIVE_INFINITY
  /** Lets a simulator suspend a kind, as a blocked send suspends a goroutine of memberlist. */
  isSuspended: ((kind: TimerKind) => boolean) | undefined
  readonly #lanes: readonly Lane[] = Object.entries<KindOptions>(KINDS).map(([kind, options]) => ({
    kind: kind as TimerKind,
    isPostponedByStall: options.isPostponedByStall === true,
    runsAfterLeave: options.runsAfterLeave === true,
    runsAfterInput: options.runsAfterInput === true,
    timers: new Set(),
    earliest: NEVER,
    loop: undefined,
  }))
  readonly #laneByKind = Object.fromEntries(this.#lanes.map((lane) => [lane.kind, lane])) as Record<TimerKind, Lane>
  readonly #timeoutLanes = this.#lanes.filter((lane) => !lane.runsAfterInput)
  readonly #inputLanes = this.#lanes.filter((lane) => lane.runsAfterInput)

  create(kind: TimerKind, at: number, onFire: (now: number) => void): Timer {
    const timer = new Timer(this.#laneByKind[kind], onFire)
    timer.set(at)
    return timer
  }

  /** A kind has either timers or one polled loop. */
  poll(kind: TimerKind, loop: PolledLoop): void {
    this.#laneByKind[kind].loop = loop
  }

  nextDeadline(): number {
    let next = NEVER
    for (const lane of this.#lanes) {
      const at = lane.loop === undefined ? earliestOf(lane) : (lane.loop.nextDeadline() ?? NEVER)
      if (at < next && this.#isRunning(lane)) next = at
    }
    return Math.max(next, this.#rejoinedAt)
  }

  /** Runs all kinds again. Deadlines that passed meanwhile are due now, or the driver would take their age for a stall. */
  handleRejoin(now: number): void {
    this.hasLeft = false
    this.#rejoinedAt = now
  }

  /** Fires each timer that is due, once. A timer that is due again afterwards fires on the next call. */
  handleTimeout(now: number): void {
    for (const lane of this.#timeoutLanes) this.#fire(lane, now)
  }

  handleInputEnd(now: number): void {
    for (const lane of this.#inputLanes) this.#fire(lane, now)
  }

  handleStall(ms: number): void {
    for (const { kind, isPostponedByStall } of this.#lanes) if (isPostponedByStall) this.postpone(kind, ms)
  }

  postpone(kind: TimerKind, ms: number): void {
    for (const timer of this.#laneByKind[kind].timers) {
      timer.set(timer.at + ms)
      timer.onPostpone?.(ms)
    }
  }

  #fire(lane: Lane, now: number): void {
    if ((lane.loop === undefined && earliestOf(lane) > now) || !this.#isRunning(lane)) return
    lane.loop?.handleTimeout(now)
    for (const timer of lane.timers) {
      if (timer.at > now) continue
      timer.set(NEVER)
      timer.onFire(now)
    }
  }

  #isRunning({ kind, runsAfterLeave }: Lane): boolean {
    return (!this.hasLeft || runsAfterLeave) && this.isSuspended?.(kind) !== true
  }
}

function earliestOf(lane: Lane): number {
  if (lane.earliest !== undefined) return lane.earliest
  let earliest = NEVER
  for (const { at } of lane.timers) if (at < earliest) earliest = at
  lane.earliest = earliest
  return earliest
}
