/**
 * The closed list of the objects that shoal can send, and the tests for a plain object. A subclass and an object of
 * another realm, as under Jest or `node:vm`, have the same kind as the built-in class.
 */
import { isArrayBuffer, isDate, isMap, isSet } from 'node:util/types'
import { temporalClass, temporalName } from './temporal.ts'

/**
 * `binary` is a typed array, a `DataView` or an `ArrayBuffer`. `other` is every object that is not on the list, which can
 * be sent only as the result of its `toJSON()`.
 */
type ValueKind = 'array' | 'object' | 'binary' | 'date' | 'url' | 'map' | 'set' | 'error' | 'temporal' | 'other'

export function kindOf(value: object): ValueKind {
  // The common kinds come first, because most of the other tests are calls into the runtime.
  if (Array.isArray(value)) return 'array'
  const prototype: unknown = Object.getPrototypeOf(value)
  if (prototype === Object.prototype) return 'object'
  if (prototype === null) return isRawJson(value) ? 'other' : 'object'
  if (ArrayBuffer.isView(value)) return 'binary'
  if (isDate(value)) return 'date'
  if (isMap(value)) return 'map'
  if (isSet(value)) return 'set'
  if (isArrayBuffer(value)) return 'binary'
  if (isError(value)) return 'error'
  if (value instanceof URL) return 'url'
  if (temporalName(value) !== undefined) return 'temporal'
  return isPlainObject(value) && !hasFields(prototype as object) ? 'object' : 'other'
}

/**
 * Like `kindOf`, for code that replaces a value by a copy of the very same class. A subclass, another realm and a null
 * prototype therefore count as `other`, and so do URLs, errors and all binary classes except `Uint8Array` and `Buffer`.
 */
export function exactKindOf(value: object): ValueKind {
  const prototype: unknown = Object.getPrototypeOf(value)
  switch (prototype) {
    case Object.prototype:
      return 'object'
    case Array.prototype:
      return 'array'
    case Uint8Array.prototype:
    case Buffer.prototype:
      return 'binary'
    case Date.prototype:
      return 'date'
    case Map.prototype:
      return 'map'
    case Set.prototype:
      return 'set'
    default:
      return prototype === temporalClass(temporalName(value))?.prototype ? 'temporal' : 'other'
  }
}

/** Whether an object is a typed array, a `DataView`, a date or a URL. Neither its fields nor its `toJSON()` are sent. */
export function isLeaf(value: unknown): boolean {
  return ArrayBuffer.isView(value) || isDate(value) || value instanceof URL
}

/** Unlike `Error.isError`, this accepts an object that only inherits from `Error.prototype`, as older libraries create. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Object.prototype.toString.call(value) === '[object Error]'
}

/** Whether an object has no class: its prototype is null, or is the last in its chain, as `Object.prototype` of any realm is. */
export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === null ? !isRawJson(value) : Object.getPrototypeOf(prototype) === null
}

/** The codec would lose inherited fields. `Object.prototype` has none, and neither has the prototype of Fastify's `query`. */
function hasFields(prototype: object): boolean {
  return !Object.hasOwn(prototype, 'isPrototypeOf') && Reflect.ownKeys(prototype).length > 0
}

/** Whether a value has the prototype of an object literal in this realm, as the codec's copy of every plain object does. */
export function hasObjectPrototype(value: unknown): boolean {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype
}

/** The quick test for code that visits every value of a call. It rejects other realms, and accepts `JSON.rawJSON`. */
export function hasObjectOrNullPrototype(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === Object.prototype || prototype === null
}

/** A result of `JSON.rawJSON` looks like a plain object, but stands for its text. */
export function isRawJson(value: object): boolean {
  return (JSON as JSON & { isRawJSON(value: object): boolean }).isRawJSON(value)
}
