/** The errors with which reads, updates and feeds fail. They do not add the key, which can be personal data. */
import { KEY_MOVED, RpcError, ShoalError } from '../base/errors.ts'
import { messageOf } from '../base/names.ts'

type FailureCode = 'OVERLOADED' | 'UNAVAILABLE' | 'DEADLINE_EXCEEDED' | 'CANCELLED' | 'CONNECTION_LOST'

/**
 * The error names the service, so a handler that throws it has failed, as after a nested call. Without the service, it
 * would count as a refusal, and the caller would send a busy key to a second instance.
 */
export function keyFailure(service: string, code: FailureCode, what: string, cause?: unknown): RpcError {
  const message = `a key of '${service}' ${what}${cause === undefined ? '' : `: ${messageOf(cause)}`}`
  const executed = code === 'CONNECTION_LOST' ? 'maybe' : 'no'
  return new RpcError(code, message, { executed, service, method: 'keyedState', cause })
}

/** Removes the stack trace of an expected error, so that the node does not log it as a bug of the handler. */
export function withoutStack(error: RpcError): RpcError {
  error.stack = String(error)
  return error
}

/** Ends a feed whose key moves or whose service drains. Nodes do not count this error as a failed call. */
export function movedError(service: string): RpcError {
  return withoutStack(keyFailure(service, 'UNAVAILABLE', KEY_MOVED))
}

/** Ends a feed whose key moves because of an unstable instance. */
export function keepsMovingError(service: string): RpcError {
  const what = 'keeps moving, so watch it again. Look for an instance that restarts or fails its health check'
  return withoutStack(keyFailure(service, 'UNAVAILABLE', what))
}

/** Ends a feed that began on a node that owns neither its affinity key nor the key of its state. */
export function notServedError(service: string): RpcError {
  const what =
    'is not served by this node, so watch it again. If this error persists, give the method an affinity key, such as the key that it passes to watch'
  return withoutStack(keyFailure(service, 'UNAVAILABLE', what))
}

export function feedLimitError(service: string, maxFeeds: number): RpcError {
  const remedy =
    "give the HTTP route shared: true, start more instances, or raise maxFeeds. Viewers share no feed if their queries or forwarded headers differ, so list a token in the gateway's ignoreQuery"
  return keyFailure(service, 'OVERLOADED', `cannot be watched, because this node has ${maxFeeds} open feeds; ${remedy}`)
}

export function closedError(): ShoalError {
  return new ShoalError('CLOSED', 'keyed state cannot be used after its node has closed')
}
