/**
 * Decides whether a failed call may be tried again, and collects its failed attempts for the final error. Failover and
 * retries follow the same rule: a retryable error with `executed: 'no'` allows another attempt, `'maybe'` allows one
 * only if the method is idempotent for the caller and for the instances, and `'yes'` never does.
 */
import { isNoReplyCode, retryScope } from '../../base/error-codes.ts'
import { type Executed, type FailedAttempt, isRpcError, RpcError } from '../../base/errors.ts'
import { callError, type FailedCall } from '../api/call-failure.ts'
import { isIdempotentOn } from '../api/call-request.ts'
import type { Candidate } from '../api/directory.ts'
import { usesDefaultStrategy } from '../balancing/balancer.ts'
import type { Call } from './call.ts'

/** A call that is retried for hours keeps only its newest attempts. */
const ATTEMPTS_MAX = 128

/** A failed attempt on one instance. */
export interface FailedTry {
  readonly from: Candidate
  readonly error: RpcError
  /** Attempts so far that ended with `executed: 'maybe'`, except those on lost hosts. */
  readonly maybeCount: number
}

/** The failures on instances whose contract contradicts a caller that regards the method as idempotent. */
const NOT_IDEMPOTENT = new WeakSet<RpcError>()

/** Records which instance caused a failure, so that `mayTryAgain` can respect the contract of that instance. */
export function attributeFailure(error: unknown, from: Candidate, call: Call): void {
  if (call.idempotent && !isIdempotentOn(from, call) && isRpcError(error) && error.executed === 'maybe')
    NOT_IDEMPOTENT.add(error)
}

/** Whether the call may be tried again on any instance. A stream argument that has been read cannot be sent again. */
export function mayTryAgain(error: RpcError, { idempotent, input }: Pick<Call, 'idempotent' | 'input'>): boolean {
  if (retryScope(error.code) === 'never' || input?.isOpen() === true) return false
  return error.executed === 'no' || (error.executed === 'maybe' && idempotent && !NOT_IDEMPOTENT.has(error))
}

/**
 * Whether an instance rejected the arguments, which an instance of another version may still accept. An error with a
 * `cause` was created on this node, for arguments that cannot be encoded at all.
 */
export function isArgumentRefusal({ code, executed, cause }: RpcError): boolean {
  return code === 'INVALID_ARGUMENT' && executed === 'no' && cause === undefined
}

/** Whether a call could not be sent, although it would work on a local instance that the balancer has passed over. */
export function mayRunLocallyInstead({ code, executed, cause }: RpcError, call: Call): boolean {
  const isUnsendable =
    executed === 'no' && (code === 'TOO_LARGE' || (code === 'INVALID_ARGUMENT' && cause !== undefined))
  return isUnsendable && usesDefaultStrategy(call) && call.selection.localFirst !== false && call.forceRemote !== true
}

/** Whether the last instance that was tried refused the call because it is at a concurrency limit. */
export function isAtLimit(error: RpcError): boolean {
  return error.code === 'OVERLOADED' && (error.attempts.at(-1) ?? error).executed === 'no'
}

export class AttemptHistory {
  readonly #call: FailedCall
  readonly #attempts: FailedAttempt[] = []
  #executed: Executed = 'no'

  constructor(call: FailedCall) {
    this.#call = call
  }

  /** Attempts that ended with `executed: 'maybe'`. */
  get maybeCount(): number {
    return this.#attempts.filter(({ executed }) => executed === 'maybe').length
  }

  /** Records the failure of one attempt. Any error other than an `RpcError` is a bug, and is rethrown. */
  addAttempt(node: string, error: unknown): void {
    if (!isRpcError(error)) throw error
    this.#add({ node, code: error.code, executed: error.executed, message: error.message })
  }

  /** Records the attempts of a failed retry round. */
  addRound(error: RpcError): void {
    this.#executed = worseOf(this.#executed, error.executed)
    for (const attempt of error.attempts) this.#add(attempt)
  }

  /** Returns the error of the whole call: the last error, with all attempts and the worst `executed` among them. */
  finalError(last: RpcError): RpcError {
    const executed = worseOf(this.#executed, last.executed)
    const error = callError(this.#call, this.#withEarlierFailure(last), { executed, attempts: this.#attempts })
    if (NOT_IDEMPOTENT.has(last)) NOT_IDEMPOTENT.add(error)
    return error
  }

  /** If the last instance did not respond, adds the message of an earlier attempt, which usually explains more. */
  #withEarlierFailure(last: RpcError): RpcError {
    const earlier = isNoReplyCode(last.code) ? this.#attempts.findLast(({ code }) => !isNoReplyCode(code)) : undefined
    if (earlier === undefined || last.message.includes(earlier.message)) return last
    const { code, message, node, remote, data, reason, cause, executed } = last
    const combined = `${message}; an earlier attempt failed with: ${earlier.message}`
    return new RpcError(code, combined, { executed, node, remote, data, reason, cause })
  }

  #add(attempt: FailedAttempt): void {
    if (this.#attempts.length >= ATTEMPTS_MAX) this.#attempts.shift()
    this.#attempts.push(attempt)
    this.#executed = worseOf(this.#executed, attempt.executed)
  }
}

/** Combines the `executed` of two attempts: `yes` outranks `maybe`, which outranks `no`. */
export function worseOf(a: Executed, b: Executed): Executed {
  if (a === 'yes' || b === 'yes') return 'yes'
  return a === 'maybe' || b === 'maybe' ? 'maybe' : 'no'
}
