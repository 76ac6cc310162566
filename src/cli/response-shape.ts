/** Copies the expected fields of a node's response, and bounds their size. */
import { clip } from '../base/names.ts'

const TEXT_LENGTH_MAX = 1_000
const ITEMS_MAX = 1_000

export function clipResponseText(text: string): string {
  return clip(text, TEXT_LENGTH_MAX)
}

/**
 * Copies the fields of `shape` from `value`, and limits the length of strings and arrays. Returns undefined if a
 * field is missing or has another type. A field that is `null` in the shape is an optional number, and a field that is
 * `undefined` is an optional string, which defaults to ''.
 */
export function parse<Value>(shape: Value, value: unknown): Value | undefined {
  if (shape === undefined) return (parse('', value) ?? '') as Value
  if (shape === null) return (parse(0, value) ?? null) as Value
  if (typeof value !== typeof shape || value === null) return undefined
  if (typeof value === 'number') return value >= 0 && value <= Number.MAX_SAFE_INTEGER ? (value as Value) : undefined
  if (typeof value !== 'object') return (typeof value === 'string' ? clipResponseText(value) : value) as Value
  if (Array.isArray(shape)) {
    const items = Array.isArray(value) ? value.slice(0, ITEMS_MAX).map((item) => parse(shape[0], item)) : [undefined]
    return items.includes(undefined) ? undefined : (items as Value)
  }
  const fields = Object.entries(shape as object).map(([name, field]) => [name, parse(field, Reflect.get(value, name))])
  return fields.some(([, field]) => field === undefined) ? undefined : Object.fromEntries(fields)
}
