/**
 * Carries the fields of Nest's exceptions inside a response. The codec sends only an error's name,
 * message, code, data and cause, but Nest applications read fields such as `status`. These fields travel as JSON in the
 * error's `data`, as they would over Nest's TCP transport. Other errors are left alone, because their fields can hold
 * secrets.
 */
import { RpcException } from '@nestjs/microservices'
import { tryOrUndefined } from '../base/errors.ts'
import { hasObjectPrototype } from '../base/value-kinds.ts'

const FIELDS_KEY = 'shoal.nestjs.fields'
/** Larger fields are not sent, so that they do not push a response over the size limit of a message. */
const JSON_LENGTH_MAX = 65_536
/** Tracking visited objects is slow, so it starts only when a response is nested deeply enough to be circular. */
const UNTRACKED_DEPTH_MAX = 32

type AnyError = Error & { code?: unknown; data?: unknown }

/** Replaces a Nest exception with an error that carries its fields, if they can be sent. Keeps any other value. */
export function packException(value: unknown): unknown {
  if (!isNestException(value)) return value
  const json = tryOrUndefined(() => JSON.stringify(value, withoutPrivateFields))
  if (json?.[0] !== '{' || json.length > JSON_LENGTH_MAX) return value
  const { name, message, code, data, cause } = value
  // A custom codec may rely on the class and the own fields of the exception. A getter may not work on the copy.
  const packed = Object.defineProperties(new Error(), {
    ...Object.fromEntries(Object.entries({ name, message, code, cause }).map(([key, value]) => [key, { value }])),
    ...Object.getOwnPropertyDescriptors({ ...value, data: { [FIELDS_KEY]: json, data } }),
  })
  return Object.setPrototypeOf(packed, Object.getPrototypeOf(value))
}

/** Restores the fields of each packed exception in a response, in place. Returns the response. */
export function unpackExceptions(response: unknown): unknown {
  const seen = new Set<object>()
  const visit = (value: unknown, depth: number): void => {
    if (value instanceof Error) unpack(value)
    if (!isContainer(value) || (seen.size > 0 && seen.has(value))) return
    if (depth > UNTRACKED_DEPTH_MAX || seen.size > 0) seen.add(value)
    unpack(value) // A custom codec may deliver an exception as a plain object.
    for (const item of Array.isArray(value) ? value : Object.values(value))
      if (typeof item === 'object') visit(item, depth + 1)
  }
  visit(response, 0)
  return response
}

function unpack(error: Partial<AnyError>): void {
  if (typeof error.data !== 'object') return
  const { [FIELDS_KEY]: json, data } = Object(error.data)
  if (typeof json !== 'string') return
  if (data === undefined) delete error.data
  else error.data = data
  // The codec has already delivered `cause` and `data`, with their types.
  const { cause: _cause, data: _data, ...fields } = tryOrUndefined(() => JSON.parse(json)) ?? {}
  // So has a custom codec for the fields that it sends.
  for (const key of Object.keys(error)) delete fields[key]
  // The exception's `toJSON` may have other values for the standard fields.
  for (const key of ['name', 'message'] as const) if (key in fields) fields[key] = error[key] ?? fields[key]
  // An assignment to `__proto__` would replace the prototype of the error.
  Object.defineProperties(error, Object.getOwnPropertyDescriptors(fields))
}

/** An `HttpException` is recognized by its methods, because this package does not depend on `@nestjs/common`. */
function isNestException(value: unknown): value is AnyError {
  return value instanceof RpcException || (value instanceof Error && 'getStatus' in value && 'getResponse' in value)
}

/** A replacer for `JSON.stringify`. It reads the original, because `item` is the result of the error's `toJSON`. */
function withoutPrivateFields(this: Record<string, unknown>, key: string, item: unknown): unknown {
  const original = this[key]
  if (!(original instanceof Error) || isNestException(original)) return item
  const { name, message, code } = original as AnyError
  return { name, message, code }
}

function isContainer(value: unknown): value is object {
  return Array.isArray(value) || hasObjectPrototype(value)
}
