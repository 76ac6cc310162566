/** Creates the faults whose code covers several causes, so that none of them can lack its reason. */
import { ShoalError } from './errors.js'
import type { FaultReasons } from './fault-reasons.js'

/** Creates an error whose code needs a reason. */
export function createFault<Code extends keyof FaultReasons>(
  code: Code,
  reason: FaultReasons[Code],
  message: string,
  cause?: unknown,
): ShoalError {
  return new ShoalError(code, message, cause === undefined ? { reason } : { cause, reason })
}
