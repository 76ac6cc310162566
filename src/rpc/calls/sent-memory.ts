/**
 * Charges the serialized arguments that a remote call keeps until its reply, in case it has to be sent again. The callee
 * charges those of a local call, and the retry loop charges those of a call that waits.
 */
import { RpcError } from '../../base/errors.js'
import type { MemoryBudget } from '../../base/memory-budget.js'
import { atDepth, depthOf, nameOf } from '../api/call-request.js'
import type { Call } from './call.js'
import type { Choice } from './round.js'

/** The charge would make a smaller call measurably slower. Such calls are limited by their number. */
const CHARGED_ABOVE_BYTES = 8_192

/** A broadcast has no `choice`. */
export function keepsLargeCopy({ sent, cast, forceRemote }: Call, choice?: Choice): boolean {
  if (sent.length <= CHARGED_ABOVE_BYTES || cast || choice === 'calls-ahead') return false
  const first = choice === undefined || 'node' in choice ? choice : choice[0]
  return first?.local !== true || forceRemote === true
}

/** Returns the error of a call that has no memory, or else a function that releases the memory the first time it runs. */
export function holdCopy(budget: MemoryBudget, call: Call): (() => void) | RpcError {
  const account = atDepth(`the running calls to ${nameOf(call)}`, depthOf(call))
  if (!budget.admits(account))
    return new RpcError('OVERLOADED', `${nameOf(call)} was not sent: ${budget.describe(account)}`, { executed: 'no' })
  let bytes = call.sent.length
  budget.charge(account, 0, bytes)
  return () => {
    budget.charge(account, 0, -bytes)
    bytes = 0
  }
}
