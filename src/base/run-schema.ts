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

/** A function that builds a recursive schema can create new parts without end. */
const DEPTH_MAX = 500
const PARTS_MAX = 20_000
const NEEDS_ASYNC_PASS = new Error('this check is asynchronous')

const wrapped = new WeakSet<object>()
let isSyncPass = false

/** Validates a value. Throws or rejects if a check does. A synchronous schema returns its result at once. */
export function runSchema<Result>(schema: Schema<Result>, value: unknown): Result | Promise<Result> {
  const standard = schema['~standard']
  if (standard.vendor !== 'zod') return standard.validate(value)
  if (!wrapped.has(schema)) wrapCallbacks(schema)
  // The marker escapes if zod had begun its asynchronous pass without a wrapper noticing.
  const retry = (error: unknown) => (error === NEEDS_ASYNC_PASS ? standard.validate(value) : Promise.reject(error))
  isSyncPass = !('async' in standard) // With this flag, zod 3 skips its synchronous pass.
  try {
    const result = standard.validate(value)
    return result instanceof Promise ? result.catch(retry) : result
  } catch (error) {
    return retry(error)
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
  const depths = new Map<Part, number>([[schema, 0]])
  for (const [part, depth] of depths) {
    if (depth > DEPTH_MAX || depths.size > PARTS_MAX) break
    try {
      for (const child of visit(part))
        if (typeof child === 'object' && child !== null && !depths.has(child)) depths.set(child, depth + 1)
    } catch {
      wrapped.delete(schema) // A lazy part refers to a schema that is not defined yet, so the next run tries again.
    }
  }
  if (![...depths.keys()].some((part) => part._def?.['effect'] !== undefined)) return
  // zod 3 awaits the fields of an object one by one, and abandons the remaining fields if one rejects.
  for (const part of depths.keys()) {
    const parse = part._parse
    if (parse !== undefined && !Object.hasOwn(part, '_parse'))
      Reflect.set(part, '_parse', (input: unknown) => ignoreRejection(parse.call(part, input)))
  }
}

/** Wraps the callbacks of one part, and yields its children. */
function* visit(part: Part): Generator<unknown> {
  const definition = part._zod?.def ?? part._def ?? (part as Record<string, unknown>)
  if (part._zod?.def['check'] === 'custom') wrap(part._zod, 'check', definition['fn'])
  for (const key of Object.keys(definition)) {
    if (definition !== part && (key === 'defaultValue' || key === 'params')) continue // These belong to the application.
    const child = definition[key]
    if (typeof child !== 'function') yield child
    else if (key === 'transform' || key === 'refinement') wrap(definition, key)
    else if (key === 'shape' || key === 'getter') {
      const inner: unknown = child() // This call comes first, because zod 4 never retries an `innerType` that threw.
      yield part._zod?.innerType ?? inner
    }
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
