/**
 * Runs the schemas of calls, events and the HTTP gateway. No other file calls a schema's `validate`.
 *
 * zod first parses synchronously. If a check returns a promise, zod abandons that promise and parses again, so the check
 * runs twice and its first rejection exits the process. zod cannot say whether a schema is asynchronous, and its
 * asynchronous parser is several times slower. This file therefore wraps the callbacks inside a zod schema. The wrappers
 * do not change what the schema returns, also when the application uses the schema itself.
 */
import { isAsyncFunction } from 'node:util/types'
import { tryOrUndefined } from '../errors.ts'
import { ignoreRejection, isThenable, whenSettled } from '../promises.ts'

export interface Schema<Result> {
  readonly '~standard': { readonly vendor: string; readonly validate: (value: unknown) => Result | Promise<Result> }
}

/** The members that zod and valibot have beside `~standard`. */
interface Library {
  safeParse?(value: unknown, options: object): Parsed
  safeParseAsync?(value: unknown, options: object): Promise<Parsed>
  _parseSync?(input: object): { readonly status: string; readonly value?: unknown }
  '~run'?(dataset: { value: unknown }, options: object): { readonly issues?: readonly NestedIssue[] }
  readonly _zod?: { readonly run: object }
}

type NestedIssue = { readonly path?: readonly unknown[]; readonly issues?: readonly NestedIssue[] }

type ZodIssue = { readonly code: string; readonly received?: string; readonly input?: unknown }

interface Parsed {
  readonly data?: unknown
  readonly error?: { readonly issues: readonly ZodIssue[] }
}

/** A piece of a zod schema. zod 3 keeps a schema's definition in `_def`, and zod 4 in `_zod.def`. */
interface Part {
  readonly _def?: Record<string, unknown>
  readonly _parse?: (input: unknown) => unknown
  /** The shape of an object that zod 3 has already used. */
  readonly _cached?: unknown
  readonly _zod?: { readonly def: Record<string, unknown> }
}

/**
 * How many shapes and field getters of a schema are evaluated in advance, because zod may have cached their results. A
 * function that builds a recursive schema creates new ones without end, so the others are wrapped when zod asks for them.
 */
const EAGER_GETTERS_MAX = 32
const ABORT_EARLY = { abortEarly: true }
/** Where zod would continue, it is stopped after this many issues. In zod 4, those that a union or `catch` drops count too. */
const ISSUES_BEFORE_ABORT = 1_000
const TOO_MANY_ISSUES = new Error('the value has too many issues')
/** Stands for the result of a skipped callback. */
const UNKNOWN = Symbol('unknown')
const NEEDS_ASYNC_PASS = new Error('this check is asynchronous')

/** The checks of zod 4 whose callbacks are synchronous, and also run on a sample, because `trim` is one of them. */
const CALLBACK_OF_CHECK: Readonly<Record<string, string>> = { string_format: 'fn', overwrite: 'tx' }

const wrapped = new WeakSet<object>()
let isSyncPass = false
let isAnyCallbackAsync = false
/** How many more checks of zod 4 may fail until each check acts as if it had the option `abort`. */
let failedChecksLeft = Number.POSITIVE_INFINITY
/** The definition of the outermost refinement or transform that is running. */
let runningCallback: object | undefined
/** While callbacks are skipped, this says whether one of them would have supplied a value. */
let skipped: { hasValues: boolean } | undefined

/** Validates a value. Throws or rejects if a check does. A synchronous schema returns its result at once. */
export function runSchema<Result>(schema: Schema<Result>, value: unknown, aborts = false): Result | Promise<Result> {
  const standard = schema['~standard']
  const validate = () => (aborts && (runAborting(schema, value) as Result)) || standard.validate(value)
  if (standard.vendor !== 'zod') return validate()
  if (!wrapped.has(schema)) wrapCallbacks(schema, EAGER_GETTERS_MAX)
  // The marker escapes if zod had begun its asynchronous pass without a wrapper noticing.
  const retry = (error: unknown) => (error === NEEDS_ASYNC_PASS ? standard.validate(value) : Promise.reject(error))
  isSyncPass = !('async' in standard) // With this flag, zod 3 skips its synchronous pass.
  if (aborts) failedChecksLeft = ISSUES_BEFORE_ABORT
  try {
    const result = validate()
    return result instanceof Promise ? result.catch(retry) : result
  } catch (error) {
    return retry(error)
  } finally {
    isSyncPass = false
    failedChecksLeft = Number.POSITIVE_INFINITY
  }
}

/** Stops early, as `z.validate` and `v.is` do, but keeps the result. Returns undefined if the schema cannot be stopped. */
function runAborting(schema: Schema<unknown> & Library, value: unknown): unknown {
  if (schema['~standard'].vendor === 'valibot')
    return whenSettled(schema['~run']?.({ value }, ABORT_EARLY), (result) =>
      result?.issues === undefined ? result : { issues: result.issues.map(deepestOf) },
    )
  if (schema['~standard'].vendor !== 'zod' || !isSyncPass || schema.safeParse === undefined) return undefined
  const resultOf = ({ data, error }: Parsed): unknown => (error ? { issues: error.issues } : { value: data })
  const parsed = schema._zod
    ? tryOrUndefined(() => schema.safeParse?.(value, ABORT_EARLY))
    : tryParseZod3(schema, value)
  return parsed === undefined ? schema.safeParseAsync?.(value, ABORT_EARLY).then(resultOf) : resultOf(parsed)
}

/**
 * zod 3 has no option to stop early, but takes the list for its issues from the caller. An issue in that list is final,
 * because a union and a `catch` have lists of their own. Returns undefined if zod needs its asynchronous pass.
 */
function tryParseZod3(schema: Library, data: unknown): Parsed | undefined {
  const issues: ZodIssue[] = []
  let isParsing = true
  const push = (...added: ZodIssue[]): void => {
    if (isParsing && issues.push(...added) >= ISSUES_BEFORE_ABORT) throw TOO_MANY_ISSUES
  }
  const parent = { common: { issues: { push }, async: false }, path: [], data }
  const result = tryOrUndefined(() => schema._parseSync?.({ data, path: [], parent }))
  isParsing = false
  if (result?.status === 'valid') return { data: result.value }
  return issues.length > 0 ? { error: { issues } } : undefined
}

/** When valibot stops early, it blames a whole union. The option that got furthest has the useful issue. */
function deepestOf(issue: NestedIssue): NestedIssue {
  const [inner] = (issue.issues ?? []).map(deepestOf).sort((a, b) => (b.path?.length ?? 0) - (a.path?.length ?? 0))
  return inner?.path?.length ? { ...inner, path: [...(issue.path ?? []), ...inner.path] } : issue
}

/** Runs a zod schema without the application's callbacks. Returns only the issues that those cannot remove. */
export function issuesWithoutCallbacks(schema: Schema<unknown> & Library, value: unknown): readonly unknown[] {
  if ('__originalRun' in (schema._zod?.run ?? {})) return [] // A compiled schema does not call the wrappers.
  if (!wrapped.has(schema)) wrapCallbacks(schema, EAGER_GETTERS_MAX)
  const run = { hasValues: false }
  skipped = run
  const issues = tryOrUndefined(() => schema.safeParse?.(value, { reportInput: true }).error?.issues) ?? []
  skipped = undefined
  if (!run.hasValues) return issues
  // A field is missing whatever the callbacks return, unless they can rename the keys of a record.
  if (mayHave(schema, (key) => key === 'keyType')) return []
  return issues.filter(
    ({ code, received, input }) => code === 'invalid_type' && (received ?? typeof input) === 'undefined',
  )
}

/** Searches the definition of a zod or valibot schema. An endless schema, or one that depends on its input, may have anything. */
export function mayHave(schema: object, isMatch: (key: string, value: unknown) => boolean): boolean {
  const parts = new Set<Part>([schema])
  let gettersLeft = EAGER_GETTERS_MAX
  for (const part of parts) {
    const definition = part._zod?.def ?? part._def ?? (part as Record<string, unknown>)
    for (const key of Object.keys(definition).filter((each) => each !== 'defaultValue')) {
      const value = definition[key]
      if (parts.size > 10_000 || isMatch(key, value)) return true
      // An asynchronous getter may do I/O, and nobody would handle its rejection.
      if (key === 'getter' && (definition['async'] === true || gettersLeft-- === 0)) return true
      const child = childOf(key, value)
      if (child === UNKNOWN) return true
      if (typeof child === 'object' && child !== null) parts.add(child)
    }
  }
  return false
}

function childOf(key: string, value: unknown): unknown {
  if ((key !== 'shape' && key !== 'getter') || typeof value !== 'function') return value
  const child: unknown = value.length === 0 ? tryOrUndefined(() => value()) : undefined
  return typeof child === 'object' ? child : UNKNOWN
}

/** For callers that cannot wait. Returns undefined if the schema validates this value asynchronously. */
export function runSchemaSync<Result>(schema: Schema<Result>, value: unknown): Result | undefined {
  const result = ignoreRejection(runSchema(schema, value))
  return isThenable(result) ? undefined : result
}

/** Whether a schema accepts a value. A schema that throws or validates asynchronously counts as rejecting the value. */
export function accepts(schema: Schema<{ readonly issues?: unknown }>, value: unknown): boolean {
  const result = tryOrUndefined(() => runSchemaSync(schema, value))
  return result !== undefined && !result.issues
}

/** Returns whether the schema may have had callbacks of zod 3 that were not wrapped yet. */
function wrapCallbacks(schema: unknown, gettersLeft: number): boolean {
  const parts = new Set<Part>()
  const add = (child: unknown): void => {
    if (typeof child === 'object' && child !== null) parts.add(child)
  }
  // A getter throws if it refers to a schema that is not defined yet.
  const evaluate = (getter: () => unknown): unknown => gettersLeft-- > 0 && tryOrUndefined(getter)
  let hasCallbacks = false
  add(schema)
  for (const part of parts) {
    if (wrapped.has(part)) continue
    for (const child of visit(part, evaluate)) add(child)
    hasCallbacks ||= gettersLeft < 0 || (part._def?.['effect'] ?? part._def?.['getter']) !== undefined
  }
  if (hasCallbacks || parts.values().some((part) => Object.hasOwn(part, '_parse')))
    for (const part of parts) wrapParse(part)
  return hasCallbacks
}

/** zod 3 awaits the fields of an object one by one, and abandons the remaining fields if one rejects. */
function wrapParse(part: Part): void {
  const parse = part._parse
  if (parse !== undefined && !Object.hasOwn(part, '_parse'))
    Reflect.set(part, '_parse', (input: unknown) => ignoreRejection(parse.call(part, input)))
}

/** Wraps the callbacks and getters of one part, and yields its children. The getter of a lazy schema is never called. */
function* visit(part: Part, evaluate: (getter: () => unknown) => unknown): Generator<unknown> {
  const definition = part._zod?.def ?? part._def ?? (part as Record<string, unknown>)
  if (definition !== part) wrapped.add(part)
  if (part._zod?.def['check'] === 'custom') wrap(part._zod, 'check', definition['fn'])
  // If the application has already used the schema, zod has cached the results of its getters in these two places.
  yield part._cached
  if (part._zod !== undefined) yield wrapProperty(part._zod, 'innerType').value
  for (const key of Object.keys(definition)) {
    if (definition !== part && (key === 'defaultValue' || key === 'catchValue')) makeSkippable(definition, key)
    if (definition !== part && (key === 'defaultValue' || key === 'params')) continue // These belong to the application.
    const { get, value } = wrapProperty(definition, key)
    if (get !== undefined) yield evaluate(() => get.call(definition))
    else if (typeof value !== 'function') yield value
    else if (key === 'transform' || key === 'refinement') wrap(definition, key)
    else if (key === 'getter') Reflect.set(definition, key, wrapGetter(value, EAGER_GETTERS_MAX))
    else if (key === 'shape') {
      Reflect.set(definition, key, wrapGetter(value, 0))
      yield evaluate(value)
    }
  }
  makeAbortable(part._zod?.def)
  wrapPlainCallback(part._zod?.def)
}

/** `abortEarly` continues after a failed check that lacks `abort`. zod 4 reads that option only when the check fails. */
function makeAbortable(definition: Record<string, unknown> | undefined): void {
  if (definition?.['check'] !== undefined && !definition['abort'])
    Reflect.defineProperty(definition, 'abort', { get: countFailedCheck, configurable: true })
}

/** A callback may decide by the issues of another schema, so the checks that it runs itself never abort. */
function countFailedCheck(this: object): boolean {
  return (runningCallback ?? this) === this && --failedChecksLeft <= 0
}

/** zod 4 reads a default from a getter, and zod 3 calls a function. */
function makeSkippable(definition: object, key: string): void {
  const { get, value = get } = Object.getOwnPropertyDescriptor(definition, key) ?? {}
  if (typeof value !== 'function') return
  const proxy = new Proxy(value, { apply: (...call) => (skipped ? skip(skipped) : Reflect.apply(...call)) })
  Reflect.defineProperty(definition, key, get === undefined ? { value: proxy } : { get: proxy })
}

function skip(run: { hasValues: boolean }): symbol {
  run.hasValues = true
  return UNKNOWN
}

/** Wraps the getter of a property if it has one, and returns the property's former descriptor. */
function wrapProperty(owner: object, key: string): PropertyDescriptor {
  const property = Object.getOwnPropertyDescriptor(owner, key) ?? {}
  if (property.get !== undefined) Reflect.defineProperty(owner, key, { get: wrapGetter(property.get, 0) })
  return property
}

/**
 * Makes a getter wrap the schemas that it returns. zod 3 calls the getter of a lazy schema for each value, and wrapping
 * doubles the cost. It therefore continues only if the getter creates callbacks, or if any callback is asynchronous.
 */
function wrapGetter(getter: () => unknown, eagerGetters: number): () => unknown {
  if (wrapped.has(getter)) return getter
  let createsCallbacks = true
  const apply = (_getter: unknown, owner: unknown): unknown => {
    const result = getter.call(owner)
    if ((createsCallbacks || isAnyCallbackAsync) && !wrapped.has(result as object))
      createsCallbacks = wrapCallbacks(result, eagerGetters)
    return result
  }
  // A proxy keeps the properties that zod stores on its getters.
  const wrapper = new Proxy<() => unknown>(getter, { apply })
  wrapped.add(wrapper)
  return wrapper
}

/** Once a callback is known to be asynchronous, it ends zod's synchronous pass without running. */
function wrap(owner: object, key: string, inner?: unknown): void {
  const callback = Reflect.get(owner, key)
  if (typeof callback !== 'function' || wrapped.has(callback)) return
  let isAsync = isAsyncFunction(inner ?? callback)
  isAnyCallbackAsync ||= isAsync
  const wrapper = function (this: unknown, ...args: unknown[]): unknown {
    if (skipped !== undefined) return key === 'transform' ? skip(skipped) : undefined
    const wasSyncPass = isSyncPass
    isSyncPass = false // The callback may parse another schema, and zod starts over if it throws.
    if (wasSyncPass && isAsync) throw NEEDS_ASYNC_PASS
    const result = ignoreRejection(runCallback(Reflect.get(owner, 'def') ?? owner, callback, this, args))
    if (result instanceof Promise) isAsync = true
    else isSyncPass = wasSyncPass
    isAnyCallbackAsync ||= isAsync
    if (wasSyncPass && isAsync) throw NEEDS_ASYNC_PASS // zod would derive a promise from the result, and abandon it.
    return result
  }
  // `zod/compile` recognizes an asynchronous function by its prototype.
  wrapped.add(Object.setPrototypeOf(wrapper, Object.getPrototypeOf(callback)))
  Reflect.set(owner, key, wrapper)
}

function wrapPlainCallback(definition: Record<string, unknown> = {}): void {
  const { check } = definition
  const key = typeof check === 'string' ? CALLBACK_OF_CHECK[check] : undefined
  const callback = key && definition[key]
  if (key === undefined || typeof callback !== 'function' || wrapped.has(callback)) return
  const wrapper = new Proxy(callback, { apply: (...call) => runCallback(definition, ...call) })
  wrapped.add(wrapper)
  Reflect.set(definition, key, wrapper)
}

function runCallback(definition: object, callback: object, self: unknown, args: unknown[]): unknown {
  const outerCallback = runningCallback
  runningCallback ??= definition
  try {
    return Reflect.apply(callback as () => unknown, self, args)
  } finally {
    runningCallback = outerCallback
  }
}
