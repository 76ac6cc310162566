/**
 * How a handler's status and headers reach the gateway. `setResponse` validates them on the provider and attaches them
 * to the call as reply metadata. `headOf` reads them on the gateway, and validates them again because they come from
 * the network.
 */
import { invalidInput } from '../../base/errors.ts'
import { describe } from '../../base/names.ts'
import { checkOptions, checkValue, flag, mustBe, type Rules } from '../../base/options.ts'
import { addReplyMetadata, type ReplyMetadata } from '../../rpc/index.ts'
import { statusRule } from '../routes.ts'

type HeaderValue = string | number | Date | URL | readonly string[] | null | undefined

/** Options of {@link setResponse}. */
export interface ResponseOptions {
  /** The status, from 200 to 599. List it in the route's option `statuses`, so that the OpenAPI document has it. */
  readonly status?: number | undefined
  /**
   * The response headers. Each replaces an earlier header with the same name, except that `set-cookie` adds cookies.
   * Pass an array for several values. A `Date` becomes an HTTP date, and `null` and `undefined` are omitted.
   */
  readonly headers?: Readonly<Record<string, HeaderValue>> | Headers | undefined
  /** Makes browsers save the response as a file with this name, which can contain any characters. */
  readonly filename?: string | undefined
  /** With `filename`: browsers display the file, and use the name only if the user saves it. Default false. */
  readonly inline?: boolean | undefined
}

/** The status and headers that a handler has set. Header names are in lower case. */
export interface ResponseHead {
  readonly status: number | undefined
  readonly headers: ReadonlyMap<string, string>
  readonly cookies: readonly string[]
}

/** Separates the gateway's entries from the reply metadata of other libraries. */
const PREFIX = 'http:'
/** No header can have this name. */
const STATUS = ':status'

const TOKEN = /^[\w!#$%&'*+.^`|~-]+$/
const NOT_HEADER_TEXT = /[^\t -~]/
/** Headers that describe the framing of the body or the connection, which only the HTTP server knows. */
const RESERVED = /^(content-length|transfer-encoding|trailer|te|upgrade|keep-alive|(proxy-)?connection|http2-settings)$/

const OPTIONS: Rules<ResponseOptions> = {
  status: statusRule,
  headers: mustBe('a plain object or a Headers object', (value) => isHeaders(value) || tagOf(value) === 'Object'),
  filename: mustBe('a string that is not empty', (value) => typeof value === 'string' && value !== ''),
  inline: flag,
}

/**
 * Sets the status and headers of the HTTP response to the current call. Call it in a handler or in middleware, on any
 * node. The result of the handler becomes the body as usual, and callers other than the gateway receive only that
 * result. Outside a handler, the function has no effect, and a handler that the gateway did not call cannot change the
 * response. The statuses 204, 205 and 300 to 399 are sent without a body. If the handler throws, its headers are sent
 * only with an error that the route's `errors` lists.
 *
 * A stream can start its response after 1 s without an item, so call the function before slow work. If the stream fails
 * over after that, the next instance must set the same status and headers, or the stream fails.
 *
 * @throws An error with the code INVALID_ARGUMENT for an invalid status or header, for more than 64 headers or 16 KiB,
 * and if the handler's stream has already sent an item.
 *
 * @example
 * ```ts
 * setResponse({ status: 303, headers: { location: '/account', 'set-cookie': 'session=42; HttpOnly; Secure' } })
 * ```
 */
export function setResponse(options: ResponseOptions): void {
  const { status, headers = {}, filename, inline = false } = checkOptions('setResponse', options, OPTIONS)
  const entries: (readonly [string, string])[] = status === undefined ? [] : [[STATUS, String(status)]]
  for (const [given, value] of isHeaders(headers) ? headers : Object.entries(headers)) {
    const name = given.toLowerCase()
    const texts = [value ?? []].flat().map((one) => textOf(name, one))
    const lines = name === 'set-cookie' || texts.length === 0 ? texts : [texts.join(', ')]
    for (const line of lines) entries.push([name, checkHeader(name, line)])
  }
  if (filename !== undefined) entries.push(['content-disposition', dispositionOf(filename, inline)])
  else if (inline) throw invalidInput('the option inline of setResponse needs the option filename')
  addReplyMetadata(entries.map(([name, value]) => [PREFIX + name, value]))
}

/** Reads what `setResponse` has attached to a reply. Throws INVALID_ARGUMENT if an entry is invalid. */
export function headOf(metadata: ReplyMetadata): ResponseHead {
  let status: number | undefined
  const headers = new Map<string, string>()
  const cookies: string[] = []
  for (const [key, value] of metadata) {
    if (!key.startsWith(PREFIX)) continue
    const name = key.slice(PREFIX.length).toLowerCase()
    if (name === STATUS) status = checkValue('status', Number(value), statusRule)
    else if (name === 'set-cookie') cookies.push(checkHeader(name, value))
    else headers.set(name, checkHeader(name, value))
  }
  return { status, headers, cookies }
}

/** Whether the metadata has an entry of `setResponse`. */
export function hasHead(metadata: ReplyMetadata): boolean {
  return metadata.some(([key]) => key.startsWith(PREFIX))
}

function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice(8, -1)
}

function isHeaders(value: unknown): value is Headers {
  return tagOf(value) === 'Headers'
}

function textOf(name: string, value: unknown): string {
  if (typeof value === 'string') return name === 'location' ? value.replace(/[^!-~]+/g, percentEncode) : value
  if (Number.isFinite(value) || tagOf(value) === 'URL') return String(value)
  if (tagOf(value) === 'Date' && !Number.isNaN(Number(value))) return (value as Date).toUTCString()
  throw invalidInput(
    `the response header ${describe(name)} must be a string, a number, a valid Date or a URL, got ${describe(value)}`,
  )
}

/** Returns the value unchanged. An error message never contains the value, because a cookie is a secret. */
function checkHeader(name: string, value: string): string {
  if (!TOKEN.test(name) || name === '__proto__')
    throw invalidInput(`${describe(name)} is not a valid header name; use only letters, digits and hyphens`)
  if (RESERVED.test(name)) throw invalidInput(`the response header '${name}' is set by the HTTP server; remove it`)
  const at = value.search(NOT_HEADER_TEXT)
  if (at === -1) return value
  const character = `U+${(value.codePointAt(at) as number).toString(16).toUpperCase().padStart(4, '0')}`
  const fix = name === 'content-disposition' ? 'use the option filename' : 'encode the text with encodeURIComponent'
  throw invalidInput(`the response header '${name}' must be printable ASCII, but contains ${character}; ${fix}`)
}

/**
 * Builds `Content-Disposition` as RFC 6266 recommends: a name in plain ASCII for old clients, followed by the exact name
 * in UTF-8 if that is different. Path separators and control characters are replaced in both names.
 */
function dispositionOf(filename: string, isInline: boolean): string {
  const name = filename.replace(/[/\\\p{Cc}]/gu, '_')
  const ascii = name.replace(/[^ -~]|["%]/gu, '_')
  const exact = ascii === name ? '' : `; filename*=UTF-8''${name.replace(/[^\w.~-]+/g, percentEncode)}`
  return `${isInline ? 'inline' : 'attachment'}; filename="${ascii}"${exact}`
}

/** Encodes every byte. Unlike `encodeURIComponent`, it does not throw for a lone surrogate. */
function percentEncode(text: string): string {
  return Buffer.from(text).toString('hex').toUpperCase().replace(/../g, '%$&')
}
