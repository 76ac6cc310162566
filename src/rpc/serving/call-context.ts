/** The public view of an incoming call, which handlers, middleware and the `authorize` hook receive. */
import type { CallerIdentity } from '../wire/hello.ts'

/** The context of an incoming call, as returned by `currentCall()`. */
export interface CallContext {
  readonly service: string
  readonly method: string
  /** The calling node, and whether its name is authenticated. */
  readonly caller: CallerIdentity
  /** Returns the milliseconds until the deadline, or 0 if the deadline has passed. */
  remaining(): number
  /**
   * Aborted when the caller cancels the call or disconnects, or when the deadline passes. If an HTTP client or a Nest
   * subscriber leaves, the calls that the handler makes continue, unless you pass this signal to them. An idempotent GET
   * route and a stream cancel their calls without that.
   */
  readonly signal: AbortSignal
  /**
   * Aborted when the service or its node starts to drain and waits for this call to finish. Use this signal to end an
   * endless stream. A stream with a finite timeout fails if its handler has read this signal and returns during a drain.
   * The signal is never aborted inside `detached`.
   */
  readonly drainSignal: AbortSignal
  /** The headers that the caller sent. Calls that the handler makes inherit these headers. */
  readonly headers: Readonly<Record<string, string>>
  /** W3C trace context that the caller sent, if any. */
  readonly traceparent: string | undefined
}

/** An incoming call with its arguments, as passed to middleware. */
export interface MiddlewareContext extends CallContext {
  readonly args: readonly unknown[]
}
