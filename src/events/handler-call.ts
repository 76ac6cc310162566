/**
 * Runs a local function, such as an event handler, as an incoming call to a service, so that limits, middleware and
 * metrics apply to it. The call has its own deadline, and inherits the caller and the headers of the call that caused
 * it.
 */
import type { Deadlines } from '../base/deadlines.js'
import type { CancelReason, Outcome } from '../rpc/api/call-request.js'
import type { Load } from '../rpc/serving/admission/capacity.js'
import type { CallContext } from '../rpc/serving/call-context.js'
import type { FinishedCalls } from '../rpc/serving/finished-calls.js'
import { type CallServer, type CallSource, IncomingCall } from '../rpc/serving/incoming-call.js'
import { closeUnusedStreams } from '../rpc/streams/user-streams.js'

export interface Startable {
  /** A service of this node. */
  readonly service: string
  /** The name in messages, metrics and middleware. The service does not need to have a method of this name. */
  readonly method: string
  readonly handler: (...args: never[]) => unknown
  readonly timeoutMs: number
  readonly load: Load
  /** The consumer group of a subscriber. */
  readonly group?: string
  /** The limit that a subscriber enforces for `load`. */
  readonly maxInFlight?: number
  readonly finished?: FinishedCalls
}

export interface EventCallParts {
  readonly services: CallServer
  readonly now: () => number
  readonly deadlines: Deadlines
}

export interface StartedCall {
  readonly args: readonly unknown[]
  /** The call that caused this one. */
  readonly from: CallContext
  /**
   * `isCutOff` is true if the node closed while the handler was running. `sawAbort` is true if `signal` or
   * `drainSignal` may have made the handler return early.
   */
  readonly ended?: ((outcome: Outcome, isCutOff: boolean, sawAbort: boolean) => void) | undefined
  /** Called when the call has settled, even if it is refused. */
  readonly releaseMemory?: (() => void) | undefined
}

/** Starts the call, and passes its outcome to `ended`. Returns false if the service refused the call immediately. */
export function startCall(
  { services, now, deadlines }: EventCallParts,
  startable: Startable,
  { args, from, ended, releaseMemory }: StartedCall,
): boolean {
  const at = now()
  const source = new EventSource(startable, deadlines, ended, releaseMemory)
  const call = new IncomingCall(source, startable, from.caller, at + startable.timeoutMs)
  call.args = args
  call.group = startable.group
  call.accept({ cast: true, headers: from.headers })
  // An event that was accepted before its service started to drain must still run.
  call.cannotReportRefusal = true
  services.serve(call, at)
  if (!call.isSettled) deadlines.add(call)
  return !source.isRefused
}

class EventSource implements CallSource {
  readonly eventHandler: Startable['handler']
  readonly isAwaited: boolean
  readonly releaseMemory: StartedCall['releaseMemory']
  isRefused = false
  readonly subscriber: Startable
  readonly #deadlines: Deadlines
  readonly #ended: StartedCall['ended']
  #isReleased = false

  constructor(subscriber: Startable, deadlines: Deadlines, ended: StartedCall['ended'], releaseMemory?: () => void) {
    this.releaseMemory = releaseMemory
    this.eventHandler = subscriber.handler
    this.subscriber = subscriber
    this.#deadlines = deadlines
    this.#ended = ended
    this.isAwaited = ended !== undefined
    subscriber.load.add()
  }

  settled(call: IncomingCall, outcome: Outcome): void {
    this.#deadlines.remove(call)
    this.subscriber.finished?.record(call, call.now())
    if (outcome.ok) closeUnusedStreams(outcome.value)
    else this.isRefused = outcome.error.executed === 'no'
    const isCutOff = this.#isReleased && call.isCancelled()
    this.#releaseLoad()
    this.#ended?.(outcome, isCutOff, call.sawAbort)
  }

  /** When the node closes, the call stops counting as load, because its handler may never return. */
  end(call: IncomingCall, reason: CancelReason): void {
    call.end(reason)
    if (reason === 'caller-lost') this.#releaseLoad()
  }

  #releaseLoad(): void {
    if (!this.#isReleased) this.subscriber.load.remove()
    this.#isReleased = true
  }
}
