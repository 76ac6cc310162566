/** The public view of an `IncomingCall`, which `shoal/rpc` exports under the name `IncomingCall`. */
import type { MiddlewareContext } from './call-context.js'

/** An incoming call, as passed to the hooks for metrics and tracing. */
export interface ServedCall extends MiddlewareContext {
  args: readonly unknown[]
  headers: Readonly<Record<string, string>>
  /** Whether this is a one-way call. */
  cast: boolean
  /** The code of the error that the handler threw, if a contract lists that error. */
  listedError: string | undefined
  /** @internal */
  group: string | undefined
  /** @internal */
  readonly eventHandler: object | undefined
  isCancelled(): boolean
  /** @internal */
  isUntimedStream(ms: number): boolean
  /** Returns the service, the method and the caller, for logs. */
  toJSON(): object
}
