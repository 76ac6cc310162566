/**
 * Carries the output of Nest's exception filters to the client. That output is usually `{ status: 'error', message }`
 * or the payload of an `RpcException`. It is sent as the `data` of an error, which callers without Nest can read too.
 */
import { BaseRpcExceptionFilter, RpcException } from '@nestjs/microservices'
import { type Observable, throwError } from 'rxjs'
import { isRpcError, PublicRpcError, type RpcErrorFields } from '../base/errors.ts'
import { unpackExceptions } from './exception-fields.ts'
import { plainData, type Replacer } from './plain-data.ts'

const filter = new BaseRpcExceptionFilter()

/**
 * Handles an error that no filter of the application has seen, in the same way as Nest's default filter. An
 * `RpcException` is passed to the client. Any other error is logged and becomes `Internal server error`.
 */
export function applyDefaultFilter(error: unknown): Observable<never> {
  if (!(error instanceof RpcException)) return internalError(error)
  const payload = error.getError()
  return throwError(() => (typeof payload === 'string' ? { status: 'error', message: payload } : payload))
}

/** Logs the error, and gives the client only a generic message. */
export function internalError(error: unknown): Observable<never> {
  return filter.handleUnknownError(error, 'error')
}

/**
 * Converts the output of an exception filter into the error that the provider throws. An `RpcError` is kept, because a
 * handler can use it to refuse a call. Nest 12 hides such errors, so a plain object with the same fields also refuses
 * the call.
 */
export function toProviderError(payload: unknown, replace?: Replacer): Error {
  if (isRpcError(payload)) return payload
  const { name, message, code, executed, ...fields } = Object(payload) as Readonly<Record<string, unknown>>
  const text = typeof message === 'string' ? message : String(payload)
  const isError = payload instanceof Error
  // A copy of an error from shoal, as in `new RpcException({ ...error })`, is about another operation.
  const isWrittenByUser = !isError && name !== 'RpcError'
  if (isWrittenByUser && executed === 'no' && (code === 'UNAVAILABLE' || code === 'OVERLOADED'))
    return new PublicRpcError(code, text, { ...(fields as Partial<RpcErrorFields>), executed })
  const error = new Error(text)
  // Nest has already logged an unknown exception, and a stack trace would only point to this function.
  error.stack = `Error: ${text}`
  // Nest's other transports send an error as JSON, which includes its `status` and `response` but not always its
  // message.
  const data = plainData(isError ? Object.assign({ message }, payload) : payload, replace)
  return Object.assign(error, { name: isError ? name : 'RpcException', code, data })
}

/**
 * Returns the error that the client emits: the output of the exception filter if there is any, and otherwise shoal's
 * own error.
 */
export function toClientError(error: unknown): unknown {
  return (isRpcError(error, 'REMOTE') && unpackExceptions(error.remote?.data)) || error
}
