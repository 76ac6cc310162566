/**
 * The fingerprint of an operation shows whether a repeat has the same input and method. It is stored for ever, so its
 * text must never change, and must not depend on the codec, on the order of fields or on the libraries of a program.
 */
import { isMap, isSet, isTypedArray } from 'node:util/types'
import { invalidInput, tryOrUndefined } from '../../base/errors.ts'
import { isPlainObject } from '../../base/value-kinds.ts'
import { digest } from './receipts.ts'

/**
 * A client chooses both the ID and the input, so the hash is long enough that nobody can search for two inputs that share
 * it. The ID keeps a reader of the table from guessing the input. Throws INVALID_ARGUMENT.
 */
export function fingerprintOf(id: string, input: unknown, method: string | undefined): string {
  const text = tryOrUndefined(() => JSON.stringify([id, input], canonical))
  if (text === undefined)
    throw invalidInput(
      'the input of updateOnce is circular, too deep, or has a function or a class instance without toJSON; pass plain data, such as { to, amount }',
    )
  const hash = digest(text, 22)
  return `${hash.slice(0, 8)}${method === undefined ? '' : digest(method, 4)}.${hash.slice(8)}`
}

/** A fingerprint without a method matches every method, and the part behind the dot is optional. */
export function isSameOperation(stored: string, given: string): boolean {
  const [[head = '', tail], [givenHead = '', givenTail]] = [stored.split('.'), given.split('.')]
  return (head.startsWith(givenHead) || givenHead.startsWith(head)) && (tail === undefined || tail === givenTail)
}

/** `value` has passed through `toJSON`. A program can add that method to `BigInt`, so built-in types use the original. */
function canonical(this: Record<string, unknown>, name: string, value: unknown): unknown {
  const original = this[name]
  if (typeof original === 'bigint') return `${original}n`
  if (isMap(original) || isSet(original) || (isTypedArray(original) && !Buffer.isBuffer(original))) return [...original]
  if (typeof value === 'bigint' || (typeof value === 'number' && !Number.isFinite(value))) return `${value}n`
  if (isPlainObject(value)) return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
  // JSON omits functions and private fields, so another amount would get the result of the first.
  if (Object(value) === value && !Array.isArray(value)) throw new TypeError()
  return value
}
