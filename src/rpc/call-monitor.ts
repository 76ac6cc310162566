/**
 * Times each outgoing and incoming call of a node once, and reports it to the listeners, to the span tracer and to the
 * tracing channels. While nothing observes calls, a call is not timed, and costs only a few checks.
 */
import { isRpcError, RpcError } from '../base/errors.ts'
import { ITEM_TIMED_OUT } from './api/call-failure.ts'
import type { CallRequest } from './api/call-request.ts'
import {
  type CallTrace,
  callChannel,
  type ServeTrace,
  serveChannel,
  TracedCall,
  traceCall,
  traceOutcome,
} from './call-traces.ts'
import {
  type Call,
  type EndCall,
  type EndCallWithResult,
  type MakeCall,
  notifyingEnd,
  type OutgoingMonitor,
} from './calls/call.ts'
import { PROBE_METHOD } from './measuring/call-counters.ts'
import type { CallServer, IncomingCall } from './serving/incoming-call.ts'

/** Receives each call that has ended. Its functions must not throw. */
export interface CallListener {
  /** An outgoing call has ended, including its attempts and its stream. Middleware can throw any value as `error`. */
  called?(ms: number, call: CallRequest, error: unknown): void
  attempted?(call: CallRequest, error: RpcError | undefined): void
  /** An incoming call has ended. `error` is set if the call failed or was refused. */
  served?(ms: number, call: IncomingCall, error: RpcError | undefined): void
}

/** Follows calls from their start. For an outgoing call, it runs in the async context of the code that makes the call. */
export interface CallWatcher {
  /** Returns the function that receives the outcome, or undefined if the call is of no interest. */
  calling(call: Call): EndCallWithResult | undefined
  /** The caller reads the next item of a stream. Returns a promise with the same outcome as `step`. */
  reading<Step>(step: Promise<Step>): Promise<Step>
  /** An incoming call has arrived, and has not been admitted yet. */
  serving(call: IncomingCall): void
}

/**
 * Creates the tracing spans of one node. It is separate from the tracing channels, which all nodes of a process share.
 */
export interface CallSpans {
  /** Starts the span of an outgoing call. The returned function ends the span. */
  readonly called: (trace: CallTrace) => EndCall
  /** Runs `serve` inside the span of an incoming call, and returns its result. `serve` must call `end`. */
  readonly served: <Result>(call: IncomingCall, serve: (end: EndCall) => Result) => Result
}

export class CallMonitor implements OutgoingMonitor, CallServer {
  /** There is one watcher at a time, and it is notified only while there is a listener. */
  watcher: CallWatcher | undefined
  readonly #services: CallServer
  readonly #now: () => number
  readonly #spans: CallSpans | undefined
  /** An array, because it is faster to iterate than a set. */
  #listeners: readonly CallListener[] = []

  constructor(services: CallServer, now: () => number, spans?: CallSpans) {
    this.#services = services
    this.#now = now
    this.#spans = spans
  }

  /** Reports each call to the listener until the returned function is called. */
  listen(listener: CallListener): () => void {
    this.#listeners = [...this.#listeners, listener]
    return () => {
      this.#listeners = this.#listeners.filter((other) => other !== listener)
    }
  }

  get isIdle(): boolean {
    return this.#listeners.length === 0 && this.#spans === undefined && !callChannel.hasSubscribers
  }

  run(call: Call, make: MakeCall): Promise<unknown> {
    const spans = this.#spans
    const startedAt = this.#now()
    const trace = spans === undefined && !callChannel.hasSubscribers ? undefined : new TracedCall(call)
    const endSpan = trace === undefined ? undefined : spans?.called(trace)
    const endWatch = this.watcher?.calling(call)
    const answer = trace === undefined ? make(call) : traceCall(trace, make)
    if (endSpan === undefined && this.#listeners.length === 0) return answer
    const end: EndCallWithResult = (failure, value) => {
      const error = asSeenByReader(call, failure)
      endSpan?.(error)
      endWatch?.(error, value)
      const ms = this.#now() - startedAt
      for (const listener of this.#listeners) listener.called?.(ms, call, error)
    }
    return notifyingEnd(answer, end, call.onStreamEnd)
  }

  attempted(call: CallRequest, error: RpcError | undefined): void {
    for (const listener of this.#listeners) listener.attempted?.(call, error)
  }

  serve(call: IncomingCall, now?: number): void {
    if (call.method === PROBE_METHOD) this.#services.serve(call, now)
    else if (this.#spans !== undefined || serveChannel.hasSubscribers) this.#serveTraced(call, now)
    else {
      if (this.#listeners.length > 0) call.intercept = this.#newInterceptor(call, now)
      this.#services.serve(call, now)
    }
  }

  #serveTraced(call: IncomingCall, now: number | undefined): void {
    const { service, method, cast, caller, headers, output } = call
    const stream = output !== undefined
    const trace = serveChannel.hasSubscribers ? { service, method, cast, stream, caller, headers } : undefined
    const serve = (endSpan?: EndCall): void => {
      call.intercept = this.#newInterceptor(call, now, trace, endSpan)
      if (trace === undefined) this.#services.serve(call, now)
      else {
        serveChannel.start.runStores(trace, () => this.#services.serve(call, now))
        serveChannel.end.publish(trace)
      }
    }
    if (this.#spans === undefined) serve()
    else this.#spans.served(call, serve)
  }

  /**
   * Returns the function that intercepts the outcome of a call. Listeners are notified before the reply is sent, and the
   * span ends after it.
   *
   * The function is returned instead of assigned here, because V8 allocates a function literal that is assigned to a
   * property in the old generation. It would keep the call and its arguments alive until the next full collection.
   */
  #newInterceptor(call: IncomingCall, at?: number, trace?: ServeTrace, endSpan?: EndCall): IncomingCall['intercept'] {
    const startedAt = at ?? this.#now()
    this.watcher?.serving(call)
    return (outcome, pass) => {
      const error = outcome.ok ? undefined : outcome.error
      try {
        const ms = this.#now() - startedAt
        for (const listener of this.#listeners) listener.served?.(ms, call, error)
      } finally {
        if (trace === undefined) pass()
        else traceOutcome(trace, outcome, pass)
        endSpan?.(error)
      }
    }
  }
}

/** An `itemTimeout` stops its call by cancelling it, but the reader gets a timeout. Other errors are unchanged. */
function asSeenByReader({ service, method, signal }: Call, error: unknown): unknown {
  if (!isRpcError(error, 'CANCELLED') || signal?.reason !== ITEM_TIMED_OUT) return error
  const message = `no item arrived within the itemTimeout: ${error.message}`
  return new RpcError('DEADLINE_EXCEEDED', message, { executed: error.executed, service, method, node: error.node })
}
