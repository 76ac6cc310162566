/** Decides when the next health check runs. This file is pure: `HealthProbe` runs the checks and owns the timer. */

import { unreachable } from '../../base/errors.ts'
import type { ResolvedHealthCheck } from '../../registry/index.ts'

export interface ProbeState {
  readonly options: ResolvedHealthCheck
  readonly isUnproven: boolean
  /** The number of checks that are still running. */
  readonly hanging: number
}

export type ProbeEvent =
  /** The service has started or resumed. */
  | { readonly kind: 'started' }
  /** A check is about to run or to be skipped. */
  | { readonly kind: 'due' }
  /** The function of a failed check has returned or thrown, possibly long after its timeout. */
  | { readonly kind: 'failed-check-ended'; readonly isFirstHung: boolean }
  /** A check has been counted as passed. */
  | { readonly kind: 'passed' }
  /** A check has been counted as failed. `isRescheduled` is true if the timer was set again while the check ran. */
  | { readonly kind: 'failed'; readonly isRescheduled: boolean }

/** The time from the end of a check of an unproven service to the next check. */
const RETRY_MS = 1_000
/** The time from the timeout of the only hung check to the next check. More retries could exhaust a connection pool. */
const HUNG_RETRY_MS = 5_000

/** Returns the time from the event to the next check, or undefined to keep the time that is already scheduled. */
export function nextDelayMs(state: ProbeState, event: ProbeEvent): number | undefined {
  const { options, isUnproven, hanging } = state
  const retryMs = Math.min(RETRY_MS, options.interval)
  switch (event.kind) {
    case 'started':
      return options.delay
    case 'due':
      return options.interval
    case 'failed-check-ended': {
      // A retry waits for all running checks, except for the early repeat of the first hung check.
      const hangingMax = event.isFirstHung ? 1 : 0
      return isUnproven && hanging <= hangingMax ? retryMs : undefined
    }
    case 'passed':
      // A service that is still unproven needs further successes.
      return isUnproven ? retryMs : undefined
    case 'failed':
      return repeatsHungCheck(state) && !event.isRescheduled ? HUNG_RETRY_MS : undefined
    default:
      return unreachable(event)
  }
}

/** Whether a check that has timed out is repeated before the interval ends, although that check is still running. */
export function repeatsHungCheck({ options, isUnproven, hanging }: ProbeState): boolean {
  return isUnproven && hanging === 1 && options.interval > options.timeout + HUNG_RETRY_MS
}
