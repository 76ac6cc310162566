/**
 * Suspicion timeouts (Lifeguard 3.2; memberlist suspicion.go). A suspicion starts with the maximum timeout, and each
 * independent confirmation shortens it logarithmically towards the minimum. Unlike memberlist, shoal also warns the
 * suspect directly before the timeout, so that a lost refutation does not lead to a false death.
 */
import type { SwimConfig } from '../core/config.ts'
import type { MemberEntry } from '../core/member.ts'
import { suspicionTimeoutMs } from '../core/scaling.ts'
import type { Timer, Timers } from '../core/timers.ts'

interface SuspicionLimits {
  /**
   * The number of confirmations that reduce the timeout to its minimum. It is 0 if the cluster is too small for them.
   */
  readonly confirmations: number
  readonly minMs: number
  readonly maxMs: number
}

export function suspicionLimits(
  config: Pick<SwimConfig, 'suspicionMult' | 'suspicionMaxTimeoutMult' | 'probeIntervalMs'>,
  members: number,
): SuspicionLimits {
  // Confirmations have no effect if the maximum timeout equals the minimum.
  const wanted = config.suspicionMaxTimeoutMult > 1 ? config.suspicionMult - 2 : 0
  const minMs = suspicionTimeoutMs(config.suspicionMult, members, config.probeIntervalMs)
  return { confirmations: members - 2 < wanted ? 0 : wanted, minMs, maxMs: minMs * config.suspicionMaxTimeoutMult }
}

/** How long a suspicion lasts in total after `confirmed` confirmations. */
export function suspicionTotalMs(confirmed: number, { confirmations, minMs, maxMs }: SuspicionLimits): number {
  if (confirmations < 1) return minMs
  const fraction = Math.log(confirmed + 1) / Math.log(confirmations + 1)
  return Math.max(minMs, Math.floor(maxMs - fraction * (maxMs - minMs)))
}

/**
 * The suspect is warned this many probe intervals before the timeout. There are two warnings because a packet may be
 * lost.
 */
const WARNING_LEADS = [1.5, 0.75] as const

export class Suspicion {
  readonly #limits: SuspicionLimits
  readonly #accusers: Set<string>
  #startedAt: number
  #deadlineAt: number
  /** The latest time for the first warning. The suspect may have refuted long ago without this node receiving that. */
  #warnedBy: number
  #warnings = 0

  /** `accuser` raised the suspicion and cannot confirm it. */
  constructor(accuser: string, limits: SuspicionLimits, now: number) {
    this.#limits = limits
    this.#accusers = new Set([accuser])
    this.#startedAt = now
    this.#deadlineAt = now + suspicionTotalMs(0, limits)
    this.#warnedBy = now + limits.minMs
  }

  /** When the suspect is declared dead unless a confirmation comes first. */
  get deadlineAt(): number {
    return this.#deadlineAt
  }

  /** The time of the next warning, or of the timeout if no warning is left. */
  nextAt(probeIntervalMs: number): number {
    const dueAt = this.deadlineAt - (WARNING_LEADS[this.#warnings] ?? 0) * probeIntervalMs
    return this.#warnings === 0 ? Math.min(this.#warnedBy, dueAt) : dueAt
  }

  /** Returns true if a warning is due. Each warning is returned only once. */
  takeWarning(probeIntervalMs: number, now: number): boolean {
    const before = this.#warnings
    while (this.#warnings < WARNING_LEADS.length && this.nextAt(probeIntervalMs) <= now) this.#warnings++
    return this.#warnings > before
  }

  /**
   * Returns true if the accuser is new and its confirmation counts, in which case the confirmation is worth relaying.
   * The timeout is not moved before `earliestAt`, because the suspect may not have received the suspicion yet.
   */
  confirm(accuser: string, earliestAt: number): boolean {
    if (this.#accusers.size - 1 >= this.#limits.confirmations || this.#accusers.has(accuser)) return false
    this.#accusers.add(accuser)
    const shortenedAt = this.#startedAt + suspicionTotalMs(this.#accusers.size - 1, this.#limits)
    this.#deadlineAt = Math.min(this.#deadlineAt, Math.max(shortenedAt, earliestAt))
    return true
  }

  /** Makes sure that the suspicion does not time out before `until`. */
  postpone(until: number): void {
    this.#deadlineAt = Math.max(this.#deadlineAt, until)
  }

  /** Gives the suspect at least the minimum timeout from now on, and repeats the warnings. */
  hold(now: number): void {
    this.postpone(now + this.#limits.minMs)
    this.#warnAgain(now)
  }

  /** Gives the suspect the maximum timeout from now on, and repeats the warnings. */
  restart(now: number): void {
    this.postpone(now + this.#limits.maxMs)
    this.#warnAgain(now)
  }

  /** Adds time during which this node could not have received a refutation. */
  extend(ms: number): void {
    this.#startedAt += ms
    this.#deadlineAt += ms
    this.#warnedBy += ms
  }

  #warnAgain(now: number): void {
    this.#warnings = 0
    this.#warnedBy = now + this.#limits.minMs
  }
}

interface SuspicionHandlers {
  /** The suspicion has timed out. The handler must end or postpone the suspicion. */
  onTimeout(entry: MemberEntry, now: number): void
  /** The suspicion will time out soon, and the suspect may not know about it yet. */
  onWarning(entry: MemberEntry): void
}

interface Running {
  readonly suspicion: Suspicion
  readonly timer: Timer
}

/** The running suspicions by member name, each with a timer for its next warning or its timeout. */
export class Suspicions {
  readonly #timers: Timers
  readonly #probeIntervalMs: number
  readonly #handlers: SuspicionHandlers
  readonly #byName = new Map<string, Running>()

  constructor(timers: Timers, probeIntervalMs: number, handlers: SuspicionHandlers) {
    this.#timers = timers
    this.#probeIntervalMs = probeIntervalMs
    this.#handlers = handlers
  }

  get size(): number {
    return this.#byName.size
  }

  start(entry: MemberEntry, suspicion: Suspicion): void {
    const timer = this.#timers.create('suspicion', suspicion.nextAt(this.#probeIntervalMs), (now) => {
      if (suspicion.deadlineAt <= now) this.#handlers.onTimeout(entry, now)
      else if (this.#update(entry.name, () => suspicion.takeWarning(this.#probeIntervalMs, now)))
        this.#handlers.onWarning(entry)
    })
    timer.onPostpone = (ms) => this.#update(entry.name, () => suspicion.extend(ms))
    this.#byName.set(entry.name, { suspicion, timer })
  }

  delete(name: string): void {
    this.#byName.get(name)?.timer.dispose()
    this.#byName.delete(name)
  }

  /** Returns true if the confirmation counts. The suspect keeps at least one probe interval in which to refute. */
  confirm(name: string, accuser: string, now: number): boolean {
    return this.#update(name, (suspicion) => suspicion.confirm(accuser, now + this.#probeIntervalMs)) === true
  }

  postpone(name: string, until: number): void {
    this.#update(name, (suspicion) => suspicion.postpone(until))
  }

  /** Gives every suspect at least the minimum timeout, counted from now. */
  holdAll(now: number): void {
    for (const name of this.#byName.keys()) this.#update(name, (suspicion) => suspicion.hold(now))
  }

  /** Gives every suspect the maximum timeout, counted from now. */
  restartAll(now: number): void {
    for (const name of this.#byName.keys()) this.#update(name, (suspicion) => suspicion.restart(now))
  }

  /** Changes the suspicion of this member, if there is one, and moves its timer to match. */
  #update<T>(name: string, change: (suspicion: Suspicion) => T): T | undefined {
    const running = this.#byName.get(name)
    if (running === undefined) return undefined
    const result = change(running.suspicion)
    running.timer.set(running.suspicion.nextAt(this.#probeIntervalMs))
    return result
  }
}
