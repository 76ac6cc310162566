/**
 * Recovers a request body that a framework's middleware has already read. Text and parsed forms are encoded as bytes
 * again, so that the gateway parses and validates them like a body that it has read itself.
 */

import { branchesOf, typesOf } from '../../base/schemas/json-schema.ts'
import type { Route } from '../routes.ts'
import { JSON_TYPE, MULTIPART_TYPE } from '../values.ts'
import { type Inbound, type InboundBody, withHeader } from './inbound.ts'

/** What a framework has kept of a body. */
export interface Kept {
  /** Bytes, text, parsed JSON or a parsed form. */
  readonly body?: unknown
  /** The bytes of a parsed body. NestJS, Firebase and the usual `verify` hook of Express set this field. */
  readonly rawBody?: unknown
}

const URL_ENCODED_TYPE = /^application\/x-www-form-urlencoded *(;|$)/i
const OTHER_CHARSET = /; *charset *= *(?!"?utf-?8\b)[^;]*/i

/** Returns `inbound` with the kept body in place of the stream. `fix` tells the user how to keep a body that is lost. */
export function withKeptBody(inbound: Inbound, kept: Kept, fix: string): Inbound {
  const type = inbound.header('content-type') ?? ''
  const body = (isUpload = false): InboundBody => {
    const needsBytes = isUpload || MULTIPART_TYPE.test(type) || kept.body === undefined
    const read = needsBytes ? exactBytesOf(inbound, kept) : contentOf(inbound, kept.body)
    if (read !== undefined) return { read }
    const loss =
      kept.body === undefined
        ? 'the request body was read before it reached the gateway'
        : `the body of an upload was parsed before it reached the gateway, so its exact bytes (${type}) are lost`
    throw new Error(`${loss}; ${fix}`)
  }
  // The framework has decoded the body's own charset, and the text is encoded again as UTF-8.
  const isDecoded = kept.body !== undefined && !(kept.body instanceof Uint8Array)
  if (!isDecoded || !OTHER_CHARSET.test(type)) return { ...inbound, body }
  return withHeader({ ...inbound, body }, 'content-type', type.replace(OTHER_CHARSET, ''))
}

/** Returns bytes or parsed JSON with the content of `body`, including any changes that middleware has made to it. */
function contentOf(inbound: Inbound, body: unknown): unknown {
  const type = inbound.header('content-type') ?? ''
  if (body instanceof Uint8Array) return body
  // A string is either the text of a JSON body or a parsed JSON string, which is shorter because it has no quotes.
  if (typeof body === 'string') return JSON_TYPE.test(type) && !hasSentLength(inbound, body) ? body : Buffer.from(body)
  if (!URL_ENCODED_TYPE.test(type)) return body
  const form = new URLSearchParams()
  for (const [name, value] of Object.entries(body ?? {})) appendField(form, name, value)
  return Buffer.from(form.toString())
}

/**
 * The length of a chunked or compressed body is unknown, so a kept string can be either its text or a parsed JSON
 * string. It is the text if the route's input cannot be a string. Returns that text as bytes, and other content unchanged.
 */
export function resolveKeptString(content: unknown, inbound: Inbound, { input }: Route): unknown {
  if (typeof content !== 'string' || sentLengthOf(inbound) !== undefined) return content
  const types = branchesOf(input).map((branch) => typesOf(branch))
  const mayBeString = types.length === 0 || types.some((names) => names.length === 0 || names.includes('string'))
  return mayBeString ? content : Buffer.from(content)
}

/** Writes a field of a parsed form as the client did: nested fields with brackets, and repeated fields repeatedly. */
function appendField(form: URLSearchParams, name: string, value: unknown): void {
  if (value === undefined) return
  if (!isNested(value)) form.append(name, String(value ?? ''))
  else if (Array.isArray(value) && value.length > 1 && !value.some(isNested))
    for (const item of value) appendField(form, name, item)
  else for (const [key, inner] of Object.entries(value)) appendField(form, `${name}[${key}]`, inner)
}

function isNested(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

/** Returns the bytes that the client sent, or `undefined` if they cannot be known for certain. */
function exactBytesOf(inbound: Inbound, { body, rawBody }: Kept): Uint8Array | undefined {
  if (body instanceof Uint8Array) return body
  if (rawBody instanceof Uint8Array) return rawBody
  // Decoding UTF-8 loses only invalid bytes, which become U+FFFD, and a byte order mark, which changes the length.
  const isUtf8 = !OTHER_CHARSET.test(inbound.header('content-type') ?? '')
  const isExact = typeof body === 'string' && isUtf8 && !body.includes('\uFFFD') && hasSentLength(inbound, body)
  return isExact ? Buffer.from(body) : undefined
}

function hasSentLength(inbound: Inbound, text: string): boolean {
  return Buffer.byteLength(text) === sentLengthOf(inbound)
}

/** Returns the size of the uncompressed body in bytes, if the headers give it. */
function sentLengthOf(inbound: Inbound): number | undefined {
  const length = inbound.header('content-length')
  const isCompressed = (inbound.header('content-encoding') ?? 'identity') !== 'identity'
  return isCompressed || length === undefined ? undefined : Number(length)
}
