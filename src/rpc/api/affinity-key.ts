/**
 * Computes the affinity key of a call with the `key` function of its method. The function runs on the caller and gets
 * the arguments as the caller passed them, because schemas are applied only on the provider.
 */
import { invalidInput, RpcError } from '../../base/errors.ts'
import { describe, messageOf } from '../../base/names.ts'
import { ignoreRejection } from '../../base/promises.ts'
import { type CallOptions, KEY_LENGTH_MAX } from './call-options.ts'
import { checkArguments, type MethodSchemas } from './schemas.ts'

/**
 * What the `key` function of a method returns. A number or bigint is the same key as its decimal string. With
 * `undefined` or `null` the call has no affinity. Only the first 1,024 characters of a string count. If the function
 * throws or returns anything else, including a promise, the call fails with INVALID_ARGUMENT and `executed: 'no'`.
 * The function must depend only on its arguments, so `currentCall()` throws inside it.
 */
export type AffinityKey = string | number | bigint | null | undefined

/** The parts of a contract's method that decide its key. */
export interface KeyedMethod {
  readonly key?: ((...args: never) => AffinityKey) | undefined
  readonly schemas?: MethodSchemas | undefined
}

/** The key function that is running, and the error with which `currentCall` has refused it. */
let running: { readonly name: string; refusal?: Error } | undefined

/** Throws INVALID_ARGUMENT inside a key function, which must give the same key wherever it runs. */
export function assertOutsideKeyFunction(): void {
  if (running === undefined) return
  running.refusal = invalidInput(
    `${running.name} was not called because its key function uses currentCall(), which differs between a gateway, a script and a handler, so one key would reach several instances; compute the key from the arguments alone, or pass it with $with({ key })`,
  )
  throw running.refusal
}

/** Whether the options of a call override the key of its method. */
export function overridesMethodKey({ key, nodes, policy }: CallOptions): boolean {
  return key !== undefined || nodes !== undefined || (policy !== undefined && policy !== 'key')
}

/**
 * Returns the key for these arguments, or `undefined` if the call has no affinity. `name` is `service.method`. Throws
 * INVALID_ARGUMENT if the key function throws or returns a value that is not a key.
 */
export function affinityKeyOf(
  name: string,
  { key, schemas }: KeyedMethod,
  args: readonly unknown[],
): string | undefined {
  running = { name }
  try {
    return keyText(key?.(...(args as never)))
  } catch (cause) {
    // A gateway would answer an RpcError with 400, and so hide this mistake of the program.
    if (running?.refusal !== undefined) throw running.refusal
    running = undefined // A schema may use `currentCall`.
    // Invalid input is the usual cause, for example from an HTTP client. The provider's validation error explains it
    // better.
    if (schemas !== undefined && failsValidation(schemas, args)) return undefined
    const message = `${name} was not called because its key function failed: ${messageOf(cause, describe(cause))}`
    throw new RpcError('INVALID_ARGUMENT', message, { executed: 'no', cause })
  } finally {
    running = undefined
  }
}

/** Returns the text that is hashed for a key. Throws a TypeError if the value is not an `AffinityKey`. */
export function keyText(value: unknown): string | undefined {
  if (value === undefined || value === null) return undefined
  // The key comes from the input, so a long key must neither fail the call nor be expensive to hash.
  if (typeof value === 'string') return value.slice(0, KEY_LENGTH_MAX)
  if (typeof value === 'number' || typeof value === 'bigint') return String(value)
  ignoreRejection(value)
  const got = value instanceof Promise ? 'a promise' : describe(value)
  throw new TypeError(`the function must return a string, a number, a bigint or undefined, got ${got}`)
}

/** False for an asynchronous schema, whose result cannot be awaited here. */
function failsValidation(schemas: MethodSchemas, args: readonly unknown[]): boolean {
  try {
    ignoreRejection(checkArguments(schemas, args, ({ text }) => new Error(text)))
    return false
  } catch {
    return true
  }
}
