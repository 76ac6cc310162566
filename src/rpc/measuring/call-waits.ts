/**
 * Measures how long the handler of one incoming call waits for the calls that it makes, and whether its failure came
 * from one of them. Time in which several calls overlap counts once.
 *
 * JavaScript does not reveal whether a promise is awaited. A call that is still in flight when its handler succeeds was
 * evidently not awaited, so it does not count. A call that ends earlier counts as awaited.
 */
import { isRpcError } from '../../base/errors.ts'
import { ReceivedItems, type WaitWatcher } from '../streams/received-items.ts'

/** Bounds the periods that are kept for merging with a call that is still in flight. */
const PERIODS_MAX = 64
/** A handler that throws this soon after a failed call has replaced that call's error with its own. */
const RETHROW_MS = 10
const CAUSES_MAX = 5

/** An outgoing call that is in flight. */
interface Wait {
  readonly startedAt: number
}

/** An uninterrupted period of waiting. */
interface Period {
  readonly from: number
  to: number
  /** The total length of all earlier periods. */
  readonly beforeMs: number
}

export class CallWaits {
  /** Whether the handler threw because of a failed call. */
  hasPassedOnError = false
  /** The calls in flight, oldest first. */
  #pending: Set<Wait> | undefined
  readonly #periods: Period[] = []
  #lastFailure: { readonly error: unknown; readonly at: number } | undefined

  begin(wait: Wait): void {
    this.#pending ??= new Set()
    this.#pending.add(wait)
  }

  end(wait: Wait, now: number): void {
    this.#pending?.delete(wait)
    this.#cover(wait.startedAt, now)
    if (this.#periods.length > PERIODS_MAX) this.#periods.splice(PERIODS_MAX / 2, 1)
  }

  /** Counts the time until the answer settles. Returns a new promise, so that an unhandled rejection is still reported. */
  track<Answer>(answer: Promise<Answer>, now: () => number, startedAt: number = now()): Promise<Answer> {
    const wait = { startedAt }
    this.begin(wait)
    return answer.finally(() => this.end(wait, now()))
  }

  /** Counts the time in which the handler waits for the data of an upload among its arguments. */
  trackUpload(args: readonly unknown[], now: () => number): void {
    for (const arg of args) if (arg instanceof ReceivedItems) arg.watchWaits(this.#newUploadWatcher(now))
  }

  recordFailure(error: unknown, now: number): void {
    this.#lastFailure = { error, at: now }
  }

  recordThrown(thrown: unknown, now: number): void {
    const isImmediate = this.#lastFailure !== undefined && now - this.#lastFailure.at <= RETHROW_MS
    this.hasPassedOnError = isImmediate || this.#isCausedByCall(thrown)
    this.#lastFailure = undefined
  }

  /** Returns the total time of waiting. A running or interrupted handler also waits for the calls in flight. */
  totalMs(now: number, isUnfinished: boolean): number {
    const oldest = isUnfinished ? this.#pending?.values().next().value : undefined
    const since = oldest?.startedAt ?? now
    const last = this.#periods.findLast(({ from }) => from < since)
    return endOf(last) + now - Math.max(since, last?.to ?? since)
  }

  /**
   * A handler that waits for data has caught up with its caller, so its work on the earlier chunks overlapped with the
   * transfer. Each wait therefore counts from the first one. Otherwise the own time would grow with the size of a file.
   */
  #newUploadWatcher(now: () => number): WaitWatcher {
    let firstWaitAt: number | undefined
    return (read) => {
      firstWaitAt ??= now()
      return this.track(read, now, firstWaitAt)
    }
  }

  /** Adds a period that ends now, and merges it with the periods that it overlaps. */
  #cover(from: number, now: number): void {
    const periods = this.#periods
    let last = periods.at(-1)
    for (; last !== undefined && last.from >= from; last = periods.at(-1)) periods.pop()
    if (last !== undefined && last.to >= from) last.to = now
    else periods.push({ from, to: now, beforeMs: endOf(last) })
  }

  #isCausedByCall(thrown: unknown): boolean {
    try {
      let error = thrown
      for (let depth = 0; depth < CAUSES_MAX && error instanceof Object; depth++) {
        if (error === this.#lastFailure?.error) return true
        if (isRpcError(error) && error.service !== undefined) return !isCallersMistake(error)
        error = (error as Error).cause
      }
    } catch {
      // A proxy or a getter threw.
    }
    return false
  }
}

export function hasUpload(args: readonly unknown[]): boolean {
  return args.some((arg) => arg instanceof ReceivedItems)
}

/** Whether a call was rejected for its arguments, which is not a failure of the service that was called. */
export function isCallersMistake(error: unknown): boolean {
  return isRpcError(error, 'INVALID_ARGUMENT') && error.executed === 'no'
}

/** Returns the total length of a period and all earlier periods. */
function endOf(period: Period | undefined): number {
  return period === undefined ? 0 : period.beforeMs + period.to - period.from
}
