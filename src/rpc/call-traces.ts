/**
 * Publishes calls on the `node:diagnostics_channel` tracing channels `shoal:rpc:call` and `shoal:rpc:serve`. This file
 * adds no trace headers: subscribers add their own.
 */
import { type TracingChannel, tracingChannel } from 'node:diagnostics_channel'
import type { Outcome } from './api/call-request.ts'
import type { Call, MakeCall } from './calls/call.ts'
import { NO_HEADERS } from './wire/envelope.ts'
import { type Headers, tryAddHeader } from './wire/headers.ts'
import type { CallerIdentity } from './wire/hello.ts'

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
  readonly headers: Readonly<Record<string, string>>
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
 * An incoming call, as published on the `node:diagnostics_channel` tracing channel `shoal:rpc:serve`. All events of one
 * call receive the same object. Local and refused calls are published too. A call ends when its handler settles, even
 * after the deadline, and a streaming call ends with its last item.
 */
export interface ServeTrace {
  readonly service: string
  readonly method: string
  /** Whether this is a one-way call. */
  readonly cast: boolean
  readonly stream: boolean
  readonly caller: CallerIdentity
  readonly headers: Readonly<Record<string, string>>
  /** The result, or `undefined` for a stream. It is present in the events after the call has ended. */
  readonly result?: unknown
  /** The error that the caller receives. It is present from the `error` event on. */
  readonly error?: unknown
}

export const callChannel: TracingChannel<CallTrace> = tracingChannel('shoal:rpc:call')
export const serveChannel: TracingChannel<ServeTrace> = tracingChannel('shoal:rpc:serve')

export function traceCall(trace: TracedCall, make: MakeCall): Promise<unknown> {
  return callChannel.tracePromise(() => {
    try {
      return make(trace.send())
    } catch (error) {
      return Promise.reject(error) // After a synchronous throw, the channel would not publish `asyncEnd`.
    }
  }, trace)
}

/** Publishes the outcome of an incoming call. `pass` delivers the outcome to the source of the call. */
export function traceOutcome(trace: ServeTrace, outcome: Outcome, pass: () => void): void {
  Object.assign(trace, outcome.ok ? { result: outcome.value } : { error: outcome.error })
  if (!outcome.ok) serveChannel.error.publish(trace)
  serveChannel.asyncStart.runStores(trace, pass)
  serveChannel.asyncEnd.publish(trace)
}

export class TracedCall implements CallTrace {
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
