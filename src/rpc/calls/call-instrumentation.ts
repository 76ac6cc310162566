/**
 * Reports each outgoing call to the metrics, to the span tracer and to the `node:diagnostics_channel` tracing channel
 * `shoal:rpc:call`. Without a subscriber, a call costs only a few checks. This file adds no trace headers: subscribers
 * add their own. `serving/instrumented-services.ts` does the same job for incoming calls.
 */
import { type TracingChannel, tracingChannel } from 'node:diagnostics_channel'
import { isRpcError, RpcError } from '../../base/errors.js'
import { ITEM_TIMED_OUT } from '../api/call-failure.js'
import type { CallRequest } from '../api/call-request.js'
import type { ServedListener, ServeInSpan } from '../serving/instrumented-services.js'
import { NO_HEADERS } from '../wire/envelope.js'
import { type Headers, tryAddHeader } from '../wire/headers.js'
import { type Call, type EndCall, type EndCallWithResult, type MakeCall, notifyingEnd } from './call.js'

/** The hooks through which the metrics of a node observe its calls. They must not throw. */
export interface CallObserver {
  /**
   * An outgoing call has ended, including all its attempts and its stream. `error` can be any value that middleware
   * threw.
   */
  readonly called: (ms: number, call: CallRequest, error: unknown) => void
  readonly attempted: (call: CallRequest, error: RpcError | undefined) => void
  readonly served: ServedListener
}

/**
 * An outgoing call, as published on the `node:diagnostics_channel` tracing channel `shoal:rpc:call`. All events of one
 * call receive the same object. A call with invalid arguments or options is rejected before it is made, and is not
 * published.
 */
export interface CallTrace {
  readonly service: string
  readonly method: string
  /** Whether this is a one-way call. */
  readonly cast: boolean
  /** Whether the result is a stream. On this channel, a streaming call ends with its first item. */
  readonly stream: boolean
  /** Whether every instance is called (`callCbAll`). */
  readonly all: boolean
  /** The headers that will be sent. */
  readonly headers: Headers
  /** The nodes tried so far, in order. */
  readonly nodes: readonly string[]
  /**
   * Adds or replaces a header. It works only during the `start` event. Returns `false` and changes nothing if the
   * header cannot be sent. A `traceparent` of a different trace removes the inherited `tracestate`.
   */
  readonly setHeader: (name: string, value: string) => boolean
  /** The result. It is present in the events after the call has ended. */
  readonly result?: unknown
  /** An `RpcError`, or the value that outgoing middleware threw. It is present from the `error` event on. */
  readonly error?: unknown
  /** @internal The typed errors of the caller's contract. */
  readonly listed?: object | undefined
}

/**
 * Creates the tracing spans of one node. It is separate from the tracing channels, which all nodes of a process share.
 */
export interface CallSpans {
  /** Starts the span of an outgoing call. The returned function ends the span. */
  readonly called: (trace: CallTrace) => EndCall
  /** Runs `serve` inside the span of an incoming call, and returns the result of `serve`. */
  readonly served: ServeInSpan
}

/** Follows outgoing calls from their start, in the async context of the code that makes them. */
export interface CallWatcher {
  /** Returns the function that receives the outcome, or undefined if the call is of no interest. */
  called(call: Call): EndCallWithResult | undefined
  /** The caller reads the next item of a stream. Returns a promise with the same outcome as `step`. */
  reading<Step>(step: Promise<Step>): Promise<Step>
}

const calls: TracingChannel<unknown, CallTrace> = tracingChannel('shoal:rpc:call')

export class CallInstrumentation {
  observer: Pick<CallObserver, 'attempted'> | undefined
  watcher: CallWatcher | undefined
  #listeners: readonly CallObserver['called'][] = []
  readonly #now: () => number
  readonly #spans: CallSpans | undefined

  constructor(now: () => number, spans: CallSpans | undefined) {
    this.#now = now
    this.#spans = spans
  }

  /** Reports the duration of each call to the listener. Returns a function that removes the listener. */
  listen(listener: CallObserver['called']): () => void {
    this.#listeners = [...this.#listeners, listener]
    return () => {
      this.#listeners = this.#listeners.filter((other) => other !== listener)
    }
  }

  get isIdle(): boolean {
    return (
      this.#listeners.length === 0 && this.watcher === undefined && this.#spans === undefined && !calls.hasSubscribers
    )
  }

  run(call: Call, make: MakeCall): Promise<unknown> {
    const spans = this.#spans
    const startedAt = this.#now()
    const trace = spans === undefined && !calls.hasSubscribers ? undefined : new TracedCall(call)
    const endSpan = trace === undefined ? undefined : spans?.called(trace)
    const endWatch = this.watcher?.called(call)
    const answer = trace === undefined ? make(call) : traced(trace, make)
    if (endSpan === undefined && endWatch === undefined && this.#listeners.length === 0) return answer
    const end: EndCallWithResult = (failure, value) => {
      const error = asSeenByReader(call, failure)
      endSpan?.(error)
      endWatch?.(error, value)
      for (const listener of this.#listeners) listener(this.#now() - startedAt, call, error)
    }
    return notifyingEnd(answer, end, call.onStreamEnd)
  }
}

/** An `itemTimeout` stops its call by cancelling it, but the reader gets a timeout. Other errors are unchanged. */
function asSeenByReader({ service, method, signal }: Call, error: unknown): unknown {
  if (!isRpcError(error, 'CANCELLED') || signal?.reason !== ITEM_TIMED_OUT) return error
  const message = `no item arrived within the itemTimeout: ${error.message}`
  return new RpcError('DEADLINE_EXCEEDED', message, { executed: error.executed, service, method, node: error.node })
}

function traced(trace: TracedCall, make: MakeCall): Promise<unknown> {
  return calls.tracePromise(() => {
    try {
      return make(trace.send())
    } catch (error) {
      return Promise.reject(error) // After a synchronous throw, the channel would not publish `asyncEnd`.
    }
  }, trace)
}

class TracedCall implements CallTrace {
  readonly service: string
  readonly method: string
  readonly cast: boolean
  readonly stream: boolean
  readonly all: boolean
  readonly nodes: string[] = []
  headers: Headers
  // The tracing channel adds these properties, and subscribers may test for them with `in`.
  declare result?: unknown
  declare error?: unknown
  readonly #call: Call
  #isSent = false

  constructor(call: Call) {
    const { service, method, cast, stream, headers } = call
    this.service = service
    this.method = method
    this.cast = cast
    this.stream = stream === true
    this.all = call.all === true
    this.headers = headers ?? NO_HEADERS
    this.#call = call
  }

  readonly setHeader = (name: string, value: string): boolean => {
    const headers = this.#isSent ? undefined : tryAddHeader(this.headers, name, value)
    if (headers === undefined) return false
    this.headers = headers
    return true
  }

  get listed(): object | undefined {
    return this.#call.listed
  }

  tried(node: string): void {
    this.nodes.push(node)
  }

  send(): Call {
    this.#isSent = true
    const headers = this.headers === NO_HEADERS ? undefined : this.headers
    return { ...this.#call, headers, trace: this }
  }
}
