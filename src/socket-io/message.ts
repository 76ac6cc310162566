/**
 * The messages between Socket.IO servers, and their encoding. A message is encoded once for all recipients. The format
 * is JSON, like Socket.IO's own packets, so remote clients receive the same values as local clients. Binary data,
 * dates, bigints and `undefined` are encoded as strings that begin with a NUL character and a type letter.
 */

import { isAnyArrayBuffer, isDate } from 'node:util/types'
import { ShoalError } from '../base/errors.ts'
import { copyOf } from '../base/index-keys.ts'
import { unpooled } from '../base/owned-bytes.ts'

const KINDS = ['emit', 'join', 'leave', 'disconnect', 'fetch', 'serverEmit'] as const

export interface Command {
  readonly kind: (typeof KINDS)[number]
  readonly nsp: string
  /** Identifies the adapter on the sending node, which must not execute its own command a second time. */
  readonly from: number
  readonly rooms: readonly string[]
  readonly except: readonly string[]
  readonly flags: { readonly timeout?: number }
  readonly values: readonly unknown[]
  /** The request ID. It is set only if the sender waits for replies. */
  readonly id?: number
}

/** A command with an ID gets any number of replies with an `answer`, followed by one reply with `done`. */
export type Reply = { readonly id: number; readonly answer?: unknown; readonly done?: true; readonly failure?: string }

/** A message of this size still fits into one stream item, together with the other messages of its frame. */
const BYTES_MAX = 15 * 1_048_576
const TAG_PREFIX = '\0'

/** Throws if the message is too large or circular, or if a getter or `toJSON` throws. */
export function encode(message: Command | Reply): string {
  const text = JSON.stringify(withTags(message, []))
  if (text.length * 3 <= BYTES_MAX || Buffer.byteLength(text) <= BYTES_MAX) return text
  throw new ShoalError(
    'TOO_LARGE',
    `the message is ${Buffer.byteLength(text)} bytes and the limit is ${BYTES_MAX}; split it into smaller messages`,
  )
}

/** Returns undefined if the text is malformed. */
export function decode(text: string): unknown {
  try {
    return JSON.parse(text, text.includes('"\\u0000') ? reviveTagged : undefined)
  } catch {
    return undefined // the caller counts it
  }
}

export function isCommand(value: unknown): value is Command {
  const { kind, rooms, except, flags, values } = (value ?? {}) as Command
  return KINDS.includes(kind) && [rooms, except, values].every(Array.isArray) && flags instanceof Object
}

/**
 * Returns a copy for `JSON.stringify` in which special values are tagged strings. As in `JSON.stringify`, `toJSON` is
 * not called again on its own result.
 */
function withTags(value: unknown, ancestors: object[], isConverted = false): unknown {
  if (typeof value === 'function') return undefined
  if (value === undefined) return `${TAG_PREFIX}u`
  if (typeof value === 'bigint') return `${TAG_PREFIX}n${value}`
  if (typeof value === 'string' && value.startsWith(TAG_PREFIX)) return `${TAG_PREFIX}s${value}`
  if (typeof value !== 'object' || value === null) return value
  if (isDate(value)) return `${TAG_PREFIX}d${value.getTime()}`
  if (isAnyArrayBuffer(value)) return withTags(new Uint8Array(value), ancestors)
  if (ArrayBuffer.isView(value))
    return `${TAG_PREFIX}b${Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString('base64')}`
  if (ancestors.includes(value)) throw new TypeError('the message contains a circular reference')
  const data: unknown = !isConverted && 'toJSON' in value && typeof value.toJSON === 'function' ? value.toJSON() : value
  if (data !== value) return withTags(data, [...ancestors, value], true)
  ancestors.push(value)
  const copy = Array.isArray(value)
    ? value.map((item) => withTags(item, ancestors))
    : fieldsWithTags(copyOf(value), ancestors)
  ancestors.pop()
  return copy
}

function fieldsWithTags(fields: Record<string, unknown>, ancestors: object[]): object {
  for (const key of Object.keys(fields)) fields[key] = withTags(fields[key], ancestors)
  return fields
}

function reviveTagged(_key: string, value: unknown): unknown {
  if (typeof value !== 'string' || !value.startsWith(TAG_PREFIX)) return value
  const text = value.slice(2)
  if (value[1] === 'b') return unpooled(Buffer.from(text, 'base64')) // Recovery keeps it for minutes.
  if (value[1] === 'd') return new Date(Number(text))
  if (value[1] === 'n') return BigInt(text)
  return value[1] === 's' ? text : undefined
}
