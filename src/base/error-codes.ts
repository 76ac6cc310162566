/** The error codes of failed calls, with their numbers on the wire and the retries that they allow. */

/**
 * Whether the handler of a failed call ran.
 *
 * - `no`: the handler did not run, so it is safe to repeat the call.
 * - `maybe`: the request was sent, but the outcome is unknown.
 * - `yes`: the handler ran.
 */
export type Executed = 'no' | 'maybe' | 'yes'

interface CodeInfo {
  /** The number on the wire. Never change an existing number. A new code gets the next free one. */
  readonly wire: number
  /**
   * Where a retry could succeed.
   *
   * - `never`: nowhere, because the caller made a mistake or gave up.
   * - `another`: on another instance.
   * - `soon`: also on the same instances after a backoff, because an instance may start, recover or get a free
   *   concurrency slot.
   */
  readonly retry: 'never' | 'another' | 'soon'
  /** True if the instance did not reply. A refusal or an error from the handler counts as a reply. */
  readonly isNoReply?: boolean
}

const CODES = {
  NO_INSTANCES: { wire: 1, retry: 'soon' }, // no running instance is known
  NOT_PROVIDED: { wire: 2, retry: 'soon' }, // the node does not provide the service
  NO_METHOD: { wire: 3, retry: 'another' }, // the service does not have the method
  UNAVAILABLE: { wire: 4, retry: 'soon' }, // the service is paused, failed, starting or stopping
  DRAINING: { wire: 5, retry: 'soon' }, // the service finishes its running calls and takes no new ones
  OVERLOADED: { wire: 6, retry: 'soon' }, // too many calls at once
  UNREACHABLE: { wire: 7, retry: 'soon', isNoReply: true }, // no connection, or another node answered at the address
  CONNECTION_LOST: { wire: 8, retry: 'another', isNoReply: true }, // the connection broke before the answer came
  DEADLINE_EXCEEDED: { wire: 9, retry: 'another', isNoReply: true }, // the timeout passed
  CANCELLED: { wire: 10, retry: 'never' }, // the caller's signal was aborted
  REMOTE: { wire: 11, retry: 'another' }, // the handler threw; see `remote`
  INVALID_ARGUMENT: { wire: 12, retry: 'never' }, // an argument or option of the call is invalid
  UNAUTHORIZED: { wire: 13, retry: 'another' }, // refused by the option `authorize`
  SERVICE_ID_MISSING: { wire: 14, retry: 'another' }, // `call` was given neither nodes nor a service
  TOO_LARGE: { wire: 15, retry: 'never' }, // arguments or result exceed the limit
  CLOSED: { wire: 16, retry: 'never' }, // the node is closed
} as const

/** The codes of failed calls, as found in `RpcError.code`. */
export type CallErrorCode = keyof typeof CODES

const EXECUTED: readonly Executed[] = ['no', 'maybe', 'yes']

const CODE_INFO: Readonly<Record<CallErrorCode, CodeInfo>> = CODES
const byNumber = new Map(Object.entries(CODE_INFO).map(([code, { wire }]) => [wire, code as CallErrorCode]))

/** Returns where the code allows a retry. Whether a retry is safe also depends on `executed`. */
export function retryScope(code: CallErrorCode): CodeInfo['retry'] {
  return CODE_INFO[code].retry
}

/** Whether the code means that the instance did not reply. */
export function isNoReplyCode(code: CallErrorCode): boolean {
  return CODE_INFO[code].isNoReply === true
}

/**
 * Whether an error counts as a failure of the instance when instances are compared. OVERLOADED is only backpressure,
 * and UNAVAILABLE may apply to this one call, so neither counts. Errors that the caller caused do not count either.
 */
export function countsAsInstanceFailure(error: { readonly code: CallErrorCode } | undefined): boolean {
  if (error === undefined || error.code === 'OVERLOADED' || error.code === 'UNAVAILABLE') return false
  return CODE_INFO[error.code].retry !== 'never'
}

export function errorCodeToWire(code: CallErrorCode): number {
  return CODE_INFO[code].wire
}

/**
 * Decodes an error code. An unknown number from a later version becomes UNAVAILABLE if the call did not run, and REMOTE
 * otherwise.
 */
export function errorCodeFromWire(wire: number, executed: Executed): CallErrorCode {
  return byNumber.get(wire) ?? (executed === 'no' ? 'UNAVAILABLE' : 'REMOTE')
}

export function executedToWire(executed: Executed): number {
  return EXECUTED.indexOf(executed)
}

/** Returns `undefined` for an unknown number. */
export function executedFromWire(wire: number): Executed | undefined {
  return EXECUTED[wire]
}

/** Returns the fields that identify a failed call, or `undefined` if one of them is missing or invalid. */
export function failedCallOf(error: object): object | undefined {
  const { service, method, executed } = error as Record<string, unknown>
  const isValid = typeof service === 'string' && typeof method === 'string' && EXECUTED.includes(executed as Executed)
  return isValid ? { service, method, executed } : undefined
}
