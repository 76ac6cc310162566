/** The public view of `Services`, which `shoal/rpc` offers as `rpc.services`, and its options. */
import type { ShoalError } from '../../base/errors.js'
import type { CountsByService } from '../api/call-counters.js'
import type { Authorize } from './authorization.js'
import type { Middleware } from './middleware.js'
import type { HandlersStats, Provided } from './provided.js'

/** The options that apply to all incoming calls of a node. */
export interface ServingOptions {
  /** Middleware for every incoming call. It runs outside the middleware of the service. */
  readonly use?: readonly Middleware[] | undefined
  readonly authorize?: Authorize | undefined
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

/** The services and modules that can be called on this node. */
export interface ServiceTable {
  /** The counters of incoming calls. */
  readonly counters: CountsByService
  /** The number of calls that were refused. */
  refused: number
  /** The call whose handler was started last, as `service.method`. */
  readonly latestCall: string | undefined
  readonly inFlight: number
  /** Makes a service callable. Throws INVALID_ARGUMENT, and changes nothing, if its name is invalid or taken. */
  provide(service: string, provided: Provided): void
  /** Makes the functions of a module callable on this node, without announcing the module. Throws like `provide`. */
  expose(module: string, functions: object, settings?: Pick<Provided, 'loadShedding' | 'guard'>): void
  /** Like `expose`, but a service of the same name takes precedence while it is provided. */
  exposeFallback(name: string, functions: object): void
  /** Removes a service or module and lets its running calls continue. Returns false if there is none with this name. */
  remove(name: string): boolean
  /** Resolves when the service has no running or queued call. Never rejects. */
  idle(name: string): Promise<void>
  /**
   * Whether the named service, or else any service, has a running or queued call. Streams without a reader do not
   * count.
   */
  isBusy(name?: string): boolean
  /** With `method`, counts only the calls of that method, and a stream only until its first item. */
  running(name: string, method?: string): number
  /** The number of handlers that are still running long after their calls ended. `running` does not count them. */
  overdueOf(name: string): number
  /** Aborts or resets `drainSignal` for the named service, or else for all services and modules. */
  setDraining(isDraining: boolean, name?: string): void
  stats(): HandlersStats
}
