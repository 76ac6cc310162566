/** Applies `toJSON()`. */
import { isLeaf } from './value-kinds.ts'

/** A chain of `toJSON()` results that is longer than this counts as endless. */
const TO_JSON_CALLS_MAX = 8

/**
 * Returns the final result of `toJSON()`. A result that still has the method `applied`, such as `this`, is already
 * converted.
 */
export function dataOf(value: unknown, applied?: unknown, calls = 0): unknown {
  const toJSON = toJsonMethodOf(value)
  if (typeof toJSON !== 'function' || calls === TO_JSON_CALLS_MAX || isLeaf(value)) return value
  // A spread can copy the method of another object into a result, and that method may restore hidden fields.
  if (typeof applied === 'function' && (toJSON === applied || Object.hasOwn(value as object, 'toJSON'))) return value
  return dataOf(toJSON.call(value, ''), toJSON, calls + 1)
}

export function toJsonMethodOf(value: unknown): unknown {
  return typeof value === 'object' && value !== null && 'toJSON' in value ? value.toJSON : undefined
}
