/** Options of `leave`, `watch`, `drain` and other operations. */
import { or, type Rules, waitLimit } from '../../base/options.ts'

export interface WaitForServicesOptions {
  /** Limit in ms for the whole list. Default 10,000. */
  readonly timeout?: number
  /** The same limit in seconds, as in Malla. Ignored if `timeout` is given. */
  readonly retries?: number
  /** How many running instances each service must have. Default 1. */
  readonly min?: number
  readonly signal?: AbortSignal
}

/** The default `drain` option of `leave`. */
export const DEFAULT_DRAIN_MS = 5_000

export interface LeaveOptions {
  /** How long to wait for in-flight calls, in ms. Default 5,000. */
  readonly drain?: number
}

export interface WatchOptions {
  readonly signal?: AbortSignal
}

/** Options of a registration's `drain`, `deactivate` and `stop`. */
export interface TimeoutOptions {
  /** How long to wait for running calls, in ms. */
  readonly timeout?: number
}

export const LEAVE_RULES: Rules<LeaveOptions> = { drain: or(null, waitLimit) }
export const TIMEOUT_RULES: Rules<TimeoutOptions> = { timeout: waitLimit }
