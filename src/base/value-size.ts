/** Estimates the memory of a value by reading it. Unlike serializing, this copies nothing. Binary data is outside the heap. */

const SLOT_BYTES = 8
const OBJECT_BYTES = 32
const STRING_BYTES = 16
const BINARY_BYTES = 96
/** A value that is nested more deeply is probably circular, and the estimate ends there. */
const DEPTH_MAX = 128
/** One such character doubles the memory of a whole string. V8 answers this at once for any other string. */
const WIDE_CHARACTER = /[^\0-\xff]/
const SHARED_DEPTH_MAX = 2
/** A number that is not a small integer is usually an object of its own. */
const FLOAT_BYTES = 16
const DATE_BYTES = 96
/** An object with more keys than this is a hash table, which also stores its keys. */
const DICTIONARY = { keysAbove: 128, entryBytes: 48 }

/**
 * Never throws. An object with `toJSON` is not read, because it may refer to a whole application. With `seen`, an object
 * near the root counts only in the first value that has it.
 */
export function sizeOf(root: unknown, seen?: WeakSet<object>): { heap: number; outside: number } {
  const size = { heap: 0, outside: 0 }
  const isRepeated = (value: object, depth: number): boolean =>
    seen !== undefined && depth > 0 && depth <= SHARED_DEPTH_MAX && (seen.has(value) || !seen.add(value))
  const add = (value: unknown, depth: number): void => {
    size.heap += SLOT_BYTES
    if (typeof value === 'string') size.heap += stringBytes(value)
    else if (typeof value === 'number') size.heap += (value | 0) === value ? 0 : FLOAT_BYTES
    else if (typeof value !== 'object' || value === null || isRepeated(value, depth)) return
    else if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) {
      size.heap += BINARY_BYTES
      size.outside += value.byteLength
    } else {
      if (depth > DEPTH_MAX) throw new RangeError('the value is nested too deeply')
      const parts = partsOf(value)
      size.heap += ownBytes(value, parts)
      for (const inner of parts) add(inner, depth + 1)
    }
  }
  try {
    add(root, 0)
  } catch {
    // The part that was read is the best estimate.
  }
  return size
}

function stringBytes(text: string): number {
  return STRING_BYTES + (WIDE_CHARACTER.test(text) ? 2 : 1) * text.length
}

function partsOf(value: object): Iterable<unknown> {
  if (Array.isArray(value) || value instanceof Map || value instanceof Set) return value
  return 'toJSON' in value ? [] : Object.values(value)
}

function ownBytes(value: object, parts: Iterable<unknown>): number {
  if (value instanceof Date) return DATE_BYTES
  const keys = parts === value ? 0 : (parts as readonly unknown[]).length
  if (keys <= DICTIONARY.keysAbove) return keys === 0 ? OBJECT_BYTES + 2 * SLOT_BYTES : OBJECT_BYTES
  return Object.keys(value).reduce((sum, key) => sum + DICTIONARY.entryBytes + stringBytes(key), OBJECT_BYTES)
}
