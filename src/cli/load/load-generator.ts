/** Sends the calls of a load test, on a fixed schedule or with a fixed concurrency. */
import type { Clock } from '../../base/clock.ts'
import { Step, type TimedCall } from './capacity.ts'
import type { Arguments } from './load-arguments.ts'
import { IN_FLIGHT_MAX, type LoadOptions } from './load-options.ts'
import type { Failure, LoadResults } from './load-results.ts'

export interface SentCall {
  /** Rejects only with a `Failure`, such as an `RpcError`. */
  readonly answer: Promise<unknown>
  /** The nodes that the call has tried. It counts for the first, so a failover counts for the node that caused it. */
  readonly nodes: readonly string[]
}

interface GeneratorParts {
  readonly clock: Pick<Clock, 'monotonicMs' | 'setTimeout'>
  readonly platform: string
  readonly options: LoadOptions
  readonly results: LoadResults
  readonly call: (args: Arguments) => SentCall
  readonly onFailure: (failure: Failure, args: Arguments) => void
  /** Stops the run. Calls that end afterwards are not counted. */
  readonly signal: AbortSignal
}

/** A timer fires up to a tick late. A call may be sent two ticks early, so that its latency does not include that. */
const TICK_MS = { windows: 16, other: 1 }
/** A call that is sent later than this shows that this process cannot keep the rate. */
const LATE_MS = 20
/** The generator reads replies after this many calls, and checks the signal at least this often. */
const BATCH = { calls: 200, pauseMsMax: 100 }
const IN_FLIGHT_BYTES_MAX = 64 * 2 ** 20
const NOT_SENT: Failure = { code: 'NOT_SENT', executed: 'no', message: 'too many earlier calls were still unanswered' }

export class LoadGenerator {
  readonly steps: readonly Step[]
  readonly #parts: GeneratorParts
  readonly #startedAt: number
  readonly #inFlight = new Set<TimedCall>()
  /** The steps of a search that have sent their calls. */
  readonly #sentSteps: Step[] = []
  #sendsUntil: number
  #sent = 0
  #inFlightBytes = 0
  #onIdle = (): void => {}

  constructor(parts: GeneratorParts) {
    const { load, durationMs, warmupMs } = parts.options
    const rates = 'rates' in load ? load.rates : []
    const stepMs = durationMs / rates.length
    this.steps = rates.map((rate, index) => new Step(rate, index * stepMs, stepMs))
    this.#parts = parts
    this.#startedAt = parts.clock.monotonicMs() + warmupMs
    this.#sendsUntil = durationMs
  }

  /** The time is negative during the warm-up. */
  get elapsedMs(): number {
    return this.#parts.clock.monotonicMs() - this.#startedAt
  }

  /** The period in which counted calls were sent. It excludes the wait for the last answers. */
  get sendingMs(): number {
    return Math.max(1, Math.min(this.#sendsUntil, this.#parts.signal.aborted ? this.elapsedMs : Infinity))
  }

  /** The scheduled calls that this process sent late, or had not sent when the time was over. */
  get lateCalls(): number {
    return this.steps.reduce((sum, { lateCalls }) => sum + lateCalls, 0)
  }

  /** Returns the ages of the unanswered calls of a step, or of the whole run after the warm-up. */
  unansweredAges(step?: Step): number[] {
    const now = this.elapsedMs
    const calls = [...this.#inFlight].filter((call) => (step === undefined ? call.dueAt >= 0 : call.step === step))
    return calls.map(({ measuredFrom }) => now - measuredFrom)
  }

  /** Resolves when sending is over and all calls have ended. Rejects if a call cannot be made from its arguments. */
  async run(): Promise<void> {
    const { load, warmupMs } = this.#parts.options
    if ('rates' in load) await this.#keepRate(new Step(load.rates[0] as number, -warmupMs, warmupMs))
    else await Promise.all(Array.from({ length: load.concurrency }, () => this.#keepBusy()))
    for (const step of this.steps) {
      const isComplete = await this.#keepRate(step)
      if (isComplete && this.steps.length > 1) this.#sentSteps.push(step)
      if (isComplete && step !== this.steps.at(-1)) continue
      this.#sendsUntil = Math.max(this.elapsedMs, step.startsAt + (isComplete ? step.durationMs : 0))
      break
    }
    if (this.#inFlight.size > 0) await new Promise<void>((resolve) => (this.#onIdle = resolve))
  }

  /** Gives each step of a search its verdict as soon as that is certain. Returns false if a step has broken. */
  judgeSteps(): boolean {
    return this.#sentSteps.every((step) => {
      step.verdict ??= step.judge(this.#parts.options, this.elapsedMs, this.unansweredAges(step))
      return step.verdict === undefined || step.verdict === 'held'
    })
  }

  async #keepBusy(): Promise<void> {
    const { options, signal } = this.#parts
    for (let at = this.elapsedMs; at < options.durationMs && !signal.aborted; at = this.elapsedMs) {
      // A call can fail without any I/O, and a loop of such calls would block the event loop.
      if ((await this.#send(at, undefined)) !== undefined) await this.#sleep(0)
    }
  }

  /** Returns false if a stop or an earlier step has ended the run. */
  async #keepRate(step: Step): Promise<boolean> {
    const { rate, startsAt, durationMs, plannedCalls } = step
    const tickMs = this.#parts.platform === 'win32' ? TICK_MS.windows : TICK_MS.other
    const dueAt = (index: number): number => startsAt + Math.min(durationMs, (1_000 * index) / rate)
    let next = 0
    let judgeAt = -Infinity
    while (next < plannedCalls && this.elapsedMs < startsAt + durationMs + 1_000) {
      if (this.#parts.signal.aborted) return false
      if (this.elapsedMs >= judgeAt) {
        if (!this.judgeSteps()) return false
        judgeAt = this.elapsedMs + BATCH.pauseMsMax
      }
      for (const end = Math.min(plannedCalls, next + BATCH.calls); next < end; next++) {
        const [at, now] = [dueAt(next), this.elapsedMs]
        if (at > now + 2 * tickMs) break
        if (now - at > LATE_MS) step.lateCalls++
        step.lateMsMax = Math.max(step.lateMsMax, now - at)
        const isFull = this.#inFlight.size >= IN_FLIGHT_MAX || this.#inFlightBytes >= IN_FLIGHT_BYTES_MAX
        if (isFull) this.#count({ dueAt: at, measuredFrom: at, step }, undefined, NOT_SENT)
        else void this.#send(at, step)
      }
      await this.#sleep(Math.min(BATCH.pauseMsMax, Math.floor(dueAt(next) - this.elapsedMs - tickMs)))
    }
    step.lateCalls += plannedCalls - next
    return true
  }

  /**
   * A late call is measured from its scheduled time, so a stall counts for every call that was due during the stall.
   * The time to create its own arguments does not count.
   */
  #send(dueAt: number, step: Step | undefined): Promise<Failure | undefined> {
    const lateMs = Math.max(0, this.elapsedMs - dueAt)
    const args = this.#parts.options.argumentsOf(this.#sent++)
    const call: TimedCall = { dueAt, measuredFrom: this.elapsedMs - lateMs, step }
    const { answer, nodes } = this.#parts.call(args)
    step?.addSent(call)
    this.#inFlight.add(call)
    this.#inFlightBytes += args.size
    const end = (failure?: Failure): Failure | undefined => {
      if (failure !== undefined) this.#parts.onFailure(failure, args)
      call.endedAt = this.elapsedMs
      call.hasFailed = failure !== undefined
      this.#count(call, nodes[0], failure)
      this.#inFlightBytes -= args.size
      this.#inFlight.delete(call)
      if (this.#inFlight.size === 0) this.#onIdle()
      return failure
    }
    return answer.then(() => end(), end)
  }

  #count({ dueAt, measuredFrom, endedAt, step }: TimedCall, node: string | undefined, failure?: Failure): void {
    if (dueAt < 0 || this.#parts.signal.aborted) return
    const ms = endedAt === undefined ? undefined : endedAt - measuredFrom
    this.#parts.results.addCall(dueAt, ms, node, failure)
    if (this.steps.length > 1) step?.results.addCall(dueAt - step.startsAt, ms, undefined, failure)
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.#parts.clock.setTimeout(resolve, Math.max(0, ms)))
  }
}
