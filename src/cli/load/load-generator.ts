/** Sends the calls of a load test, on a fixed schedule or with a fixed concurrency. */
import type { Clock } from '../../base/clock.js'
import { type Arguments, IN_FLIGHT_MAX, type LoadOptions } from './load-options.js'
import type { Failure, LoadResults } from './load-results.js'

export interface SentCall {
  /** Rejects only with a `Failure`, such as an `RpcError`. */
  readonly answer: Promise<unknown>
  /** The nodes that the call has tried. It counts for the first, so a failover counts for the node that caused it. */
  readonly nodes: readonly string[]
}

interface GeneratorParts {
  readonly clock: Pick<Clock, 'monotonicMs' | 'setTimeout'>
  readonly options: Pick<LoadOptions, 'argumentLists' | 'load' | 'durationMs'>
  readonly results: LoadResults
  readonly call: (args: Arguments) => SentCall
  readonly onFailure: (failure: Failure, args: Arguments) => void
  /** Stops the run. Calls that end afterwards are not counted. */
  readonly signal: AbortSignal
}

/** A timer fires up to a millisecond late. A call may be sent this early, so that its latency does not include that. */
const EARLY_MS = 2
/** A call that is sent later than this shows that this process cannot keep the rate. */
const LATE_MS = 20
/** The generator reads replies after this many calls, and checks the signal at least this often. */
const BATCH = { calls: 200, pauseMsMax: 100 }
const IN_FLIGHT_BYTES_MAX = 64 * 2 ** 20
const NOT_SENT: Failure = { code: 'NOT_SENT', executed: 'no', message: 'too many earlier calls were still unanswered' }

export class LoadGenerator {
  inFlight = 0
  /** The scheduled calls that this process sent late, or had not sent when the time was over. */
  lateCalls = 0
  readonly #parts: GeneratorParts
  readonly #startedAt: number
  #sent = 0
  #inFlightBytes = 0
  #onIdle = (): void => {}

  constructor(parts: GeneratorParts) {
    this.#parts = parts
    this.#startedAt = parts.clock.monotonicMs()
  }

  get elapsedMs(): number {
    return this.#parts.clock.monotonicMs() - this.#startedAt
  }

  /** Resolves when the duration is over and all calls have ended. */
  async run(): Promise<void> {
    const { load } = this.#parts.options
    if ('rate' in load) await this.#keepRate(load.rate)
    else await Promise.all(Array.from({ length: load.concurrency }, () => this.#keepBusy()))
    if (this.inFlight > 0) await new Promise<void>((resolve) => (this.#onIdle = resolve))
  }

  async #keepBusy(): Promise<void> {
    const { options, signal } = this.#parts
    for (let at = this.elapsedMs; at < options.durationMs && !signal.aborted; at = this.elapsedMs) {
      // A call can fail without any I/O, and a loop of such calls would block the event loop.
      if ((await this.#send(at, at)) !== undefined) await this.#sleep(0)
    }
  }

  /** A late call is measured from its scheduled time, so a stall counts for every call that was due during the stall. */
  async #keepRate(rate: number): Promise<void> {
    const { options, results, signal } = this.#parts
    const total = Math.ceil((rate * options.durationMs) / 1_000)
    const dueAt = (index: number): number => (1_000 * index) / rate
    let next = 0
    while (next < total && !signal.aborted && this.elapsedMs < options.durationMs + 1_000) {
      for (const end = Math.min(total, next + BATCH.calls); next < end; next++) {
        const [at, now] = [dueAt(next), this.elapsedMs]
        if (at > now + EARLY_MS) break
        if (now - at > LATE_MS) this.lateCalls++
        const isFull = this.inFlight >= IN_FLIGHT_MAX || this.#inFlightBytes >= IN_FLIGHT_BYTES_MAX
        if (isFull) results.addCall(at, undefined, undefined, NOT_SENT)
        else void this.#send(at, Math.min(at, now))
      }
      await this.#sleep(Math.min(BATCH.pauseMsMax, Math.floor(dueAt(next) - this.elapsedMs - EARLY_MS / 2)))
    }
    if (!signal.aborted) this.lateCalls += total - next
  }

  async #send(dueAt: number, measuredFrom: number): Promise<Failure | undefined> {
    const { options, results, call, onFailure, signal } = this.#parts
    const args = options.argumentLists[this.#sent++ % options.argumentLists.length] as Arguments
    this.inFlight++
    this.#inFlightBytes += args.size
    const { answer, nodes } = call(args)
    let failure: Failure | undefined
    try {
      await answer
    } catch (error) {
      failure = error as Failure
      onFailure(failure, args)
    }
    if (!signal.aborted) results.addCall(dueAt, this.elapsedMs - measuredFrom, nodes[0], failure)
    this.#inFlightBytes -= args.size
    if (--this.inFlight === 0) this.#onIdle()
    return failure
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.#parts.clock.setTimeout(resolve, Math.max(0, ms)))
  }
}
