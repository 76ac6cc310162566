/**
 * Remembers what `toJSON()` returned for the objects of one payload. The fast path and the reference codec may both
 * visit an object, and its `toJSON()`, which may be slow or have side effects, must still run only once.
 */
import { hasObjectPrototype } from '../../base/value-kinds.ts'

/** A chain of `toJSON()` results that is longer than this counts as endless. */
const CHAIN_LENGTH_MAX = 10_000
/** Bounds the comparison of two copies, which may have circular references. */
const COMPARED_DEPTH_MAX = 8

export interface WithToJson {
  toJSON(): unknown
}

export function hasToJson(value: object): value is WithToJson {
  return typeof (value as Partial<WithToJson>).toJSON === 'function'
}

/**
 * Calls `toJSON()`, and follows results that may be copies of the value with a `toJSON` of their own. If that chain
 * is endless, the first copy is the data, as it is for `JSON.stringify`.
 */
function dataOf(value: WithToJson): unknown {
  const first = value.toJSON()
  if (!mayBeCopy(first, value)) return first
  let copy = first
  for (let length = 0; length < CHAIN_LENGTH_MAX; length++) {
    const next = copy.toJSON()
    if (length === 0 && first.toJSON !== value.toJSON && restoresFields(first, next))
      throw new Error('its toJSON() has copied another toJSON, which restores fields: list the fields to send')
    if (!mayBeCopy(next, copy)) return next
    if (isSameData(next, copy, 0)) break
    copy = next
  }
  if (!hasObjectPrototype(first))
    throw new Error('its toJSON() always returns another instance of its class: return plain data')
  const { toJSON: _, ...fields } = first
  return fields
}

function mayBeCopy(data: unknown, source: object): data is WithToJson {
  if (typeof data !== 'object' || data === null || data === source || !hasToJson(data)) return false
  return hasObjectPrototype(data) || Object.getPrototypeOf(data) === Object.getPrototypeOf(source)
}

/** Whether `next` has a field that `first` lacks or masks, as when `first` is `{ ...user, password: undefined }`. */
function restoresFields(first: object, next: unknown): boolean {
  if (!hasObjectPrototype(first) || !hasObjectPrototype(next)) return false
  return Object.entries(next as object).some(([key, item]) => {
    const shown: unknown = Reflect.get(first, key)
    return item !== undefined && Object(shown) !== shown && !Object.is(shown, item)
  })
}

/** Compares class instances by identity, because they may differ in their private fields. */
function isSameData(a: unknown, b: unknown, depth: number): boolean {
  if (Object.is(a, b)) return true
  if (depth === COMPARED_DEPTH_MAX || !([a, b].every(hasObjectPrototype) || [a, b].every(Array.isArray))) return false
  const entries = Object.entries(a as object)
  if (entries.length !== Object.keys(b as object).length) return false
  return entries.every(([key, item]) => isSameData(item, Reflect.get(b as object, key), depth + 1))
}

type Result = { readonly data: unknown } | { readonly error: unknown }

export class JsonResults {
  #results: Map<WithToJson, Result> | undefined

  /** Returns what `value.toJSON()` returns, or throws what it throws. */
  of(value: WithToJson): unknown {
    this.#results ??= new Map()
    let result = this.#results.get(value)
    if (result === undefined) {
      try {
        result = { data: dataOf(value) }
      } catch (error) {
        result = { error }
      }
      this.#results.set(value, result)
    }
    if ('error' in result) throw result.error
    return result.data
  }
}
