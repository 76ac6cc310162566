/** Compares a value with its decoded copy, to find a part that serialization turns into another type. */
import { isMap, isNativeError, isSet } from 'node:util/types'
import { tryOrUndefined } from '../../base/errors.js'
import { pathText } from '../../base/names.js'
import { hasToJson } from './json-results.js'
import { className } from './values.js'

/** Describes the first object in `value` that has another type in `copy`. `root` begins the path in the description. */
export function findChangedType(value: unknown, copy: unknown, root: string): string | undefined {
  // A custom codec may support circular references.
  const seen = new Set<unknown>()
  const visit = (sent: unknown, received: unknown, path: readonly (string | number)[]): string | undefined => {
    if (typeof sent !== 'object' || sent === null || seen.has(sent)) return undefined
    seen.add(sent)
    if (typeOf(sent) !== typeOf(received))
      return `${pathText(root, path)} is ${typeOf(sent)}, but would arrive as ${typeOf(received)}`
    if (ArrayBuffer.isView(sent)) return undefined
    if (isMap(sent) || isSet(sent)) return visit([...sent], [...(received as Iterable<unknown>)], path)
    // An application type is compared by its data, because its fields may be caches or describe how it was created.
    const data = tryDataOf(received as object)
    return data === undefined ? visitFields(sent, received as object, path) : visit(tryDataOf(sent), data, path)
  }
  const visitFields = (sent: object, received: object, path: readonly (string | number)[]): string | undefined => {
    for (const key of Array.isArray(sent) ? sent.keys() : Object.keys(received)) {
      const part: unknown = Reflect.get(sent, key)
      const change = typeof part === 'object' && visit(part, Reflect.get(received, key), [...path, key])
      if (change) return change
    }
    return undefined
  }
  return visit(value, copy, [])
}

function tryDataOf(value: object): unknown {
  return hasToJson(value) ? tryOrUndefined(() => value.toJSON()) : undefined
}

/** Classes are compared by name, because of other realms. Subclasses of arrays and errors count as ordinary values. */
function typeOf(value: unknown): string {
  if (value === null || value === undefined) return String(value)
  if (typeof value !== 'object') return `a ${typeof value}`
  if (Array.isArray(value)) return 'an array'
  if (value instanceof Error || isNativeError(value)) return 'an error'
  const prototype: unknown = Object.getPrototypeOf(value)
  const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null
  return isPlain ? 'a plain object' : `an instance of ${className(value)}`
}
