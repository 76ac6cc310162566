/** The options that all stages of an incoming call share. */
import type { Clock } from '../../base/clock.ts'
import type { Deadlines } from '../../base/deadlines.ts'
import type { UnexpectedError } from '../../base/error-places.ts'
import type { ShoalError } from '../../base/errors.ts'
import type { MemoryBudget } from '../../base/memory-budget.ts'
import type { CallContext } from './call-context.ts'
import type { Middleware } from './middleware.ts'

/**
 * The result of the `authorize` hook. `true` allows the call. `false` or a string refuses the call with UNAUTHORIZED,
 * and the caller receives the string as `error.reason`.
 */
export type AuthorizeVerdict = boolean | string

/**
 * A hook that allows or refuses each incoming call, including local calls, before any middleware or handler runs. If
 * the hook throws, the call is refused.
 *
 * @example
 * ```ts
 * const authorize: Authorize = (call) => ('tenant' in call.headers ? true : 'tenant-missing')
 * ```
 */
export type Authorize = (call: CallContext) => AuthorizeVerdict | PromiseLike<AuthorizeVerdict>

/**
 * A service whose calls start tasks. The tasks count as its calls, and the service charges their arguments itself. Its
 * `methods` skip the middleware, which runs around each task instead.
 */
export interface Relay {
  readonly service: string
  readonly methods: ReadonlySet<string>
}

/** The options that apply to all incoming calls of a node. */
export interface ServingOptions {
  readonly node: string
  readonly budget: MemoryBudget
  /** Middleware for every incoming call. It runs outside the middleware of the service. */
  readonly use?: readonly Middleware[] | undefined
  readonly authorize?: Authorize | undefined
  readonly relay?: Relay | undefined
  /** `false` turns load shedding off for all services. Default true. */
  readonly loadShedding?: boolean | undefined
  /**
   * Sends the stack of a thrown error to the caller. The default is false, because a stack reveals local file paths.
   */
  readonly exposeStacks?: boolean | undefined
  /**
   * Reports a failed one-way call, whose caller never sees the error, a likely bug in a handler, hourly for each source
   * location, and a result that does not match its schema.
   */
  readonly onFault?: ((error: ShoalError) => void) | undefined
  /** Reports an unexpected error once an hour for each source location and error code. */
  readonly onUnexpectedError?: ((error: UnexpectedError) => void) | undefined
}

export interface ServicesOptions extends ServingOptions {
  readonly now: () => number
  readonly clock: Pick<Clock, 'setImmediate'>
  readonly deadlines: Deadlines
}
