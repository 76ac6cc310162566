/** Encodes the result of a call as an HTTP reply, independently of the server that sends it. */
import { isAnyArrayBuffer, isUint8Array } from 'node:util/types'
import { temporalName } from '../../base/temporal.ts'
import type { Route } from '../routes.ts'
import { JSON_TYPE, toJson } from '../values.ts'
import type { Problem } from './problem.ts'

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
  /** Set for a shared feed. While `chunks` is being awaited, items are offered to `tryWrite` first, which is faster. */
  readonly viewer?: { tryWrite: ((chunk: Uint8Array) => boolean) | undefined }
  /** The body consists of the handler's own bytes or text, so the handler may name its media type and encoding. */
  readonly isRaw?: boolean
  /** The items of a raw stream are strings, which are sent as UTF-8. */
  readonly isText?: boolean
  /** `chunks` only carry an error, so the status and headers that the handler has set do not apply. */
  readonly isFailure?: boolean
}

export const BYTES = 'application/octet-stream'

const TEXT_TYPE = /^text\//i
const CHARSET = /; *charset=("[^"]*"|[^;]*)/i

/** `handlerType` is the media type that the handler has set. Throws if the result cannot be sent. */
export function replyOf(route: Route, result: unknown, handlerType?: string): Reply {
  if (result === undefined) return { status: route.status ?? 204, headers: {} }
  const { status = 200 } = route
  const type = handlerType ?? route.type
  const body = contentOf(result, type)
  if (isUint8Array(body) || (type !== undefined && typeof body === 'string')) {
    const headers = rawHeaders(type ?? BYTES, typeof body === 'string')
    return { status, headers, body, isRaw: true }
  }
  // Such a result could not come from another node, and its JSON form would be `{}`.
  if (isResponse(result) && 'status' in result)
    throw new TypeError(`${route.name} returned a Response; call setResponse, and return only the body`)
  return {
    status,
    headers: { 'content-type': handlerType ?? 'application/json' },
    body: toJson(route.listedOutput(body)),
  }
}

/**
 * Prepares a result or a stream item for a body of the given media type. Binary data becomes a `Uint8Array`. Other typed
 * arrays are also lists of numbers, so they count as binary only for a type that is neither text nor JSON. A Temporal
 * value becomes its text for any type but JSON.
 */
export function contentOf(value: unknown, type: string | undefined): unknown {
  if (isUint8Array(value) || typeof value !== 'object' || value === null) return value
  if (isAnyArrayBuffer(value)) return new Uint8Array(value)
  if (type === undefined || /json/i.test(type)) return value
  if (temporalName(value) !== undefined) return String(value)
  if (!ArrayBuffer.isView(value) || TEXT_TYPE.test(type)) return value
  return new Uint8Array(value.buffer, value.byteOffset, value.byteLength)
}

export function failure({ status, headers, json }: Problem, more?: Record<string, string>): Reply {
  return { status, headers: { ...headers, ...more }, body: json }
}

/** A range such as `image/*` only says what the handler may choose, so it is not sent. */
export function rawHeaders(type: string, isString = false): Record<string, string> {
  const sent = /^[^;]*\*/.test(type) ? BYTES : withCharset(type, isString)
  return { 'content-type': sent, 'x-content-type-options': 'nosniff' }
}

/**
 * Declares the charset of a text. A string is always sent as UTF-8, whatever `type` says. Bytes of a `text/*` type count
 * as UTF-8 unless `type` names another charset. JSON has no charset parameter.
 */
export function withCharset(type: string, isString: boolean): string {
  if (CHARSET.test(type)) return isString ? type.replace(CHARSET, '; charset=utf-8') : type
  return TEXT_TYPE.test(type) || (isString && !JSON_TYPE.test(type)) ? `${type}; charset=utf-8` : type
}

/** HTTP forbids a body with 204, 205 and 304, and clients discard the body of a redirect. */
export function hasBody(status: number): boolean {
  return status !== 204 && status !== 205 && (status < 300 || status >= 400)
}

/** Avoids `instanceof`, because some servers replace the global `Response` with their own class. */
export function isResponse(value: unknown): value is Response {
  return typeof (value as Partial<Response> | undefined)?.arrayBuffer === 'function'
}
