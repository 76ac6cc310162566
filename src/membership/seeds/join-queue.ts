/**
 * Limits the concurrent joins of one round, because every reply carries the whole state of the cluster.
 *
 * Once an address has answered, the addresses of live members are skipped. All other addresses are still joined,
 * because a separate cluster may have formed there. Unresponsive addresses must not block the queue, so the limit
 * doubles at a short interval while joins are waiting.
 */
import { formatHostPort, type HostPort } from '../../base/address.ts'
import type { Clock, Timer } from '../../base/clock.ts'
import type { JoinFailure } from '../core/effects.ts'

/** Receives the reason why a join failed, or undefined if the join succeeded. */
export type JoinCallback = (failure: JoinFailure | undefined) => void

interface JoinQueueOptions {
  readonly clock: Pick<Clock, 'setTimeout' | 'clearTimer'>
  readonly liveAddresses: () => ReadonlySet<string>
  readonly join: (to: HostPort, done: JoinCallback) => void
  /** Called in place of `join` for the address of a live member. */
  readonly skip: (to: HostPort, done: JoinCallback) => void
}

interface QueuedJoin {
  readonly to: HostPort
  readonly done: JoinCallback
}

/** A single seed may be new itself and know only a part of the cluster. */
const INITIAL_CONCURRENCY = 3
/** At this interval, the last of the 32 addresses of a round is contacted after 1 s. */
const DOUBLE_AFTER_MS = 250

export class JoinQueue {
  readonly #options: JoinQueueOptions
  /** The caller limits the number of addresses in a round. */
  #waiting: QueuedJoin[] = []
  #inFlight = 0
  #inFlightMax = INITIAL_CONCURRENCY
  #isAnswered = false
  #cancellation: JoinFailure | undefined
  #timer: Timer | undefined

  constructor(options: JoinQueueOptions) {
    this.#options = options
  }

  /** Calls `done` exactly once. */
  add(to: HostPort, done: JoinCallback): void {
    if (this.#cancellation !== undefined) done(this.#cancellation)
    else {
      this.#waiting.push({ to, done })
      this.#advance()
    }
  }

  /** Fails the joins that have not started. Joins in flight still report their results. */
  close(failure: JoinFailure): void {
    this.#cancellation = failure
    this.#clearTimer()
    for (const { done } of this.#waiting.splice(0)) done(failure)
  }

  #advance(): void {
    if (this.#isAnswered && this.#waiting.length > 0) this.#skipLiveMembers()
    while (this.#inFlight < this.#inFlightMax) {
      const next = this.#waiting.shift()
      if (next === undefined) break
      this.#start(next)
    }
    if (this.#waiting.length === 0) this.#clearTimer()
    else this.#timer ??= this.#options.clock.setTimeout(() => this.#doubleLimit(), DOUBLE_AFTER_MS)
  }

  #skipLiveMembers(): void {
    const live = this.#options.liveAddresses()
    const isLive = ({ to }: QueuedJoin): boolean => live.has(formatHostPort(to))
    const skipped = this.#waiting.filter(isLive)
    this.#waiting = this.#waiting.filter((join) => !isLive(join))
    for (const { to, done } of skipped) this.#options.skip(to, done)
  }

  #start({ to, done }: QueuedJoin): void {
    this.#inFlight++
    this.#options.join(to, (failure) => {
      this.#inFlight--
      this.#isAnswered ||= failure === undefined
      done(failure)
      this.#advance()
    })
  }

  #doubleLimit(): void {
    this.#timer = undefined
    this.#inFlightMax *= 2
    this.#advance()
  }

  #clearTimer(): void {
    this.#options.clock.clearTimer(this.#timer)
    this.#timer = undefined
  }
}
