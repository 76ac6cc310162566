/** Creates the faults whose code covers several causes, so that none of them can lack its reason. */
import { ShoalError } from './errors.js'
import type { FaultReasons } from './fault-reasons.js'
import { messageOf } from './names.js'
import { runGuarded } from './promises.js'

/** Creates an error whose code needs a reason. */
export function createFault<Code extends keyof FaultReasons>(
  code: Code,
  reason: FaultReasons[Code],
  message: string,
  cause?: unknown,
): ShoalError {
  return new ShoalError(code, message, cause === undefined ? { reason } : { cause, reason })
}

/** Runs user code whose failure must not affect a call. Returns undefined if the code throws or returns a promise. */
export type Guard = <T>(work: () => T) => T | undefined

/** Creates a guard that reports only the first failure, because the code may fail on every call. */
export function createGuard(
  reason: FaultReasons['HOOK_FAILED'],
  what: string,
  onFault?: (fault: ShoalError) => void,
): Guard {
  let hasFailed = false
  const onError = (cause: unknown): void => {
    if (hasFailed) return
    hasFailed = true
    const message = `${what} failed: ${messageOf(cause)}. Calls continue, and further failures are not reported`
    onFault?.(createFault('HOOK_FAILED', reason, message, cause))
  }
  return (work) => runGuarded(work, onError)
}
