/** The options of `Services`. */
import type { ShoalError } from '../../base/errors.js'
import type { Authorize } from './authorization.js'
import type { Middleware } from './middleware.js'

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
}
