/**
 * Validates a service's health check options, and decides when consecutive failures or successes change its health.
 * This file is pure: the node runs the checks and owns the timers.
 */
import { callable, checkValue, fields, integer, or, type Rules, TIMER_MS_MAX } from '../base/options.ts'

/**
 * Checks the service. It fails if this throws, rejects, exceeds `timeout`, or gives `false` or an HTTP response with a
 * status from 500.
 */
export type HealthCheckFunction = (options: { readonly signal: AbortSignal }) => unknown

export interface HealthCheckOptions {
  readonly check: HealthCheckFunction
  /** Milliseconds between two checks. Default 10,000. */
  readonly interval?: number
  /** The longest a check may take, in ms. Default 5,000, or `interval` if that is shorter. */
  readonly timeout?: number
  /**
   * Failures in a row after which the service is `failed` and gets no calls. The default is 3, but 1 until a check has
   * passed after a start or a resume.
   */
  readonly failures?: number
  /** Successes in a row after which a failed service runs again. Default 1. */
  readonly successes?: number
  /** Milliseconds from the service's start to the first check. Default 1,000. */
  readonly delay?: number
}

export type ResolvedHealthCheck = Required<HealthCheckOptions>

const OPTION_RULES: Rules<HealthCheckOptions> = {
  check: callable,
  interval: integer(1, TIMER_MS_MAX),
  timeout: or(null, integer(1, TIMER_MS_MAX)),
  failures: integer(1, TIMER_MS_MAX),
  successes: integer(1, TIMER_MS_MAX),
  delay: integer(0, TIMER_MS_MAX),
}

/** Checks the options and fills in defaults. Throws INVALID_ARGUMENT that names the field. */
export function resolveHealthCheck(given: HealthCheckFunction | HealthCheckOptions): ResolvedHealthCheck {
  const options =
    typeof given === 'function' ? { check: given } : checkValue('healthCheck', given, fields(OPTION_RULES))
  const { interval = 10_000, failures = 3, successes = 1, delay = 1_000 } = options
  const check = checkValue('healthCheck.check', options.check, callable)
  return { check, interval, timeout: options.timeout ?? Math.min(5_000, interval), failures, successes, delay }
}

/** Tracks the health of one service by counting consecutive results that contradict its current state. */
export class HealthTracker {
  readonly #failures: number
  readonly #successes: number
  #streak = 0
  #isHealthy: boolean

  constructor({ failures, successes }: Pick<ResolvedHealthCheck, 'failures' | 'successes'>, isHealthy = true) {
    this.#failures = failures
    this.#successes = successes
    this.#isHealthy = isHealthy
  }

  get isHealthy(): boolean {
    return this.#isHealthy
  }

  /** Records the result of one check. Returns the new state if the result changes the service's health. */
  take(passed: boolean): 'healthy' | 'unhealthy' | undefined {
    if (passed === this.#isHealthy) {
      this.#streak = 0
      return undefined
    }
    this.#streak++
    if (this.#streak < (passed ? this.#successes : this.#failures)) return undefined
    this.#streak = 0
    this.#isHealthy = passed
    return passed ? 'healthy' : 'unhealthy'
  }
}
