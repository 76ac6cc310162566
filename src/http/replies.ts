/** Encodes the result of a call as an HTTP reply, independently of the server that sends it. */
import { isUint8Array } from 'node:util/types'
import type { Route } from './routes.js'
import { toJson } from './values.js'

export interface Reply {
  readonly status: number
  readonly headers: Record<string, string>
  /** The values of `Set-Cookie` headers. They are added to the cookies that middleware has set. */
  readonly cookies?: readonly string[] | undefined
  readonly body?: string | Uint8Array | undefined
  /**
   * A streamed body, used instead of `body`. If it throws, the connection must be aborted, so that the client sees that
   * the body is incomplete.
   */
  readonly chunks?: AsyncGenerator<string | Uint8Array, void>
  /** Ends `chunks` and cancels the call immediately, even while the next item is pending. */
  readonly cancel?: () => void
  /** Aborted when the client has not read `chunks` in time. The connection must then be aborted. */
  readonly expired?: AbortSignal
  /** True if `chunks` are the handler's own bytes or text, and not events or JSON lines. */
  readonly isRaw?: boolean
}

export const BYTES = 'application/octet-stream'

export function replyOf({ status, type }: Route, result: unknown): Reply {
  if (result === undefined) return { status: status ?? 204, headers: {} }
  if (isUint8Array(result) || (type !== undefined && typeof result === 'string'))
    return { status: status ?? 200, headers: rawHeaders(type ?? BYTES), body: result }
  return { status: status ?? 200, headers: { 'content-type': 'application/json' }, body: toJson(result) }
}

export function rawHeaders(type: string): Record<string, string> {
  return { 'content-type': type, 'x-content-type-options': 'nosniff' }
}
