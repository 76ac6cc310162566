/**
 * Runs the schemas of calls, events and the HTTP gateway. No other file calls a schema's `validate`.
 *
 * zod first parses synchronously. If a check returns a promise, zod abandons that promise and parses again, so the check
 * runs twice and its first rejection exits the process. zod cannot say whether a schema is asynchronous, and its
 * asynchronous parser is several times slower. This file therefore wraps the callbacks inside a zod schema. The wrappers
 * do not change what the schema returns, also when the application uses the schema itself.
 */
import { isAsyncFunction } from 'node:util/types'
import { ignoreRejection, isThenable } from './promises.js'

interface Schema<Result> {
  readonly '~standard': { readonly vendor: string; readonly validate: (value: unknown) => Result | Promise<Result> }
}

/** A piece of a zod schema. zod 3 keeps a schema's definition in `_def`, and zod 4 in `_zod.def`. */
interface Part {
  readonly _def?: Record<string, unknown>
  readonly _parse?: (input: unknown) => unknown
  readonly _zod?: { readonly def: Record<string, unknown>; readonly innerType?: unknown }
}

/** A recursive schema can create new parts without end. */
const PARTS_MAX = 20_000
const NEEDS_ASYNC_PASS = new Error('this check is asynchronous')

const wrapped = new WeakSet<object>()
let isSyncPass = false

/** Validates a value. Throws or rejects if a check does. Returns a promise only if the schema's `validate` does. */
export function runSchema<Result>(schema: Schema<Result>, value: unknown): Result | Promise<Result> {
  const standard = schema['~standard']
  if (standard.vendor !== 'zod') return standard.validate(value)
  if (!wrapped.has(schema)) wrapCallbacks(schema)
  isSyncPass = true
  try {
    const result = standard.validate(value)
    if (!(result instanceof Promise)) return result
    // The marker escapes if zod had begun its asynchronous pass without a wrapper noticing.
    return result.catch((error) => (error === NEEDS_ASYNC_PASS ? standard.validate(value) : Promise.reject(error)))
  } finally {
    isSyncPass = false
  }
}

/** For callers that cannot wait. Returns undefined if the schema validates this value asynchronously. */
export function runSchemaSync<Result>(schema: Schema<Result>, value: unknown): Result | undefined {
  const result = ignoreRejection(runSchema(schema, value))
  return isThenable(result) ? undefined : result
}

function wrapCallbacks(schema: object): void {
  wrapped.add(schema)
  const parts = new Set<unknown>([schema])
  for (const part of parts) {
    try {
      if (typeof part === 'object' && part !== null && parts.size <= PARTS_MAX) visit(part, parts)
    } catch {
      wrapped.delete(schema) // A lazy part refers to a schema that is not defined yet, so the next run tries again.
    }
  }
  const zod3Parts = [...(parts as Set<Part | undefined>)].filter((part) => part?._parse !== undefined) as Part[]
  if (!zod3Parts.some((part) => part._def?.['effect'] !== undefined)) return
  // zod 3 awaits the fields of an object one by one, and abandons the remaining fields if one rejects.
  for (const part of zod3Parts) {
    const parse = part._parse
    if (!Object.hasOwn(part, '_parse'))
      Reflect.set(part, '_parse', (input: unknown) => ignoreRejection(parse?.call(part, input)))
  }
}

/** Wraps the callbacks of one part, and adds its children to `parts`. */
function visit(part: Part, parts: Set<unknown>): void {
  const definition = part._zod?.def ?? part._def ?? (part as Record<string, unknown>)
  if (part._zod?.def['check'] === 'custom') wrap(part._zod, 'check', definition['fn'])
  for (const key of Object.keys(definition)) {
    if (key === 'defaultValue' && definition !== part) continue // Reading it would call the application's function.
    const child = definition[key]
    if (typeof child !== 'function') parts.add(child)
    else if (key === 'transform' || key === 'refinement') wrap(definition, key)
    else if (key === 'shape' || key === 'getter') parts.add(child()).add(part._zod?.innerType)
  }
}

/** Once a callback is known to be asynchronous, it ends zod's synchronous pass without running. */
function wrap(owner: object, key: string, inner?: unknown): void {
  const callback = Reflect.get(owner, key)
  if (typeof callback !== 'function' || wrapped.has(callback)) return
  let isAsync = isAsyncFunction(inner ?? callback)
  const wrapper = function (this: unknown, ...args: unknown[]): unknown {
    const wasSyncPass = isSyncPass
    isSyncPass = false // The callback may parse another schema, and zod starts over if it throws.
    if (wasSyncPass && isAsync) throw NEEDS_ASYNC_PASS
    const result = Reflect.apply(callback, this, args)
    if (result instanceof Promise) isAsync = true
    else isSyncPass = wasSyncPass
    return ignoreRejection(result)
  }
  // `zod/compile` recognizes an asynchronous function by its prototype.
  wrapped.add(Object.setPrototypeOf(wrapper, Object.getPrototypeOf(callback)))
  Reflect.set(owner, key, wrapper)
}
