/**
 * Runs an event handler as an incoming call of the built-in service, so that limits, middleware and metrics apply to
 * it. The call has its own deadline, and inherits the caller and the headers of the call that delivered the event.
 */
import { EVENTS_SERVICE } from '../base/names.ts'
import {
  type CallContext,
  type CallPolicy,
  type CallSource,
  type CancelReason,
  closeUnusedStreams,
  IncomingCall,
  type Outcome,
  type Relay,
  type Rpc,
  type Task,
} from '../rpc/index.ts'

/** `canAdopt` and `adopt` are not listed: adoption changes the caller of an event, so middleware must be able to refuse it. */
export const EVENTS_RELAY: Relay = {
  service: EVENTS_SERVICE,
  methods: new Set(['deliver', 'awaitTurn', 'releaseTurn']),
}

const HANDLER_POLICY: CallPolicy = {
  needsAuthorization: false, // The call that delivered the event was authorized.
  mayRefuse: false, // An event has no other instance to go to.
  endsAgainAtClose: true, // A cancelled handler that ignores its signal counts as load until the node closes.
  failureReason: 'event-failed',
  abortAdvice: 'throw',
  closeResult: closeUnusedStreams,
}

export interface HandlerTask extends Task {
  /** The name of the call's method in messages, metrics and middleware. */
  readonly pattern: string
  readonly group: string
  readonly timeoutMs: number
}

export interface HandlerRun {
  readonly args: readonly unknown[]
  /** The call that delivered the event. */
  readonly from: CallContext
  /**
   * `isCutOff` is true if the node closed while the handler was running. `sawAbort` is true if `signal` or
   * `drainSignal` may have made the handler return early.
   */
  readonly ended?: ((outcome: Outcome, isCutOff: boolean, sawAbort: boolean) => void) | undefined
  /** Called when the call has settled, even if it is refused. */
  readonly releaseMemory?: (() => void) | undefined
}

/** Starts the handler, and passes its outcome to `ended`. Returns false if the service refused the call immediately. */
export function startHandler(rpc: Rpc, task: HandlerTask, run: HandlerRun, now: number): boolean {
  const source = new HandlerSource(task, rpc.deadlines, run)
  const name = { service: EVENTS_SERVICE, method: task.pattern }
  const call = new IncomingCall(source, name, run.from.caller, now + task.timeoutMs)
  call.args = run.args
  call.group = task.group
  call.accept({ cast: true, headers: run.from.headers })
  // An event that was accepted before its service started to drain must still run.
  call.cannotReportRefusal = true
  rpc.monitor.serve(call, now)
  if (!call.isSettled) rpc.deadlines.add(call)
  return !source.isRefused
}

class HandlerSource implements CallSource {
  readonly task: Task
  readonly policy = HANDLER_POLICY
  readonly isAwaited: boolean
  readonly releaseMemory: HandlerRun['releaseMemory']
  isRefused = false
  readonly #deadlines: Rpc['deadlines']
  readonly #ended: HandlerRun['ended']
  #isReleased = false

  constructor(task: Task, deadlines: Rpc['deadlines'], { ended, releaseMemory }: HandlerRun) {
    this.task = task
    this.isAwaited = ended !== undefined
    this.releaseMemory = releaseMemory
    this.#deadlines = deadlines
    this.#ended = ended
    task.load.add()
  }

  settled(call: IncomingCall, outcome: Outcome): void {
    this.#deadlines.remove(call)
    this.task.finished.record(call, call.now())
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
    if (!this.#isReleased) this.task.load.remove()
    this.#isReleased = true
  }
}
