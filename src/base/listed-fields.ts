/**
 * Reduces the data of a typed error to the fields that its schema lists. Callers expect the schema's input type, so the
 * schema's output only shows which fields to keep, and no key or value is changed.
 */
import { isDate, isMap, isSet } from 'node:util/types'
import { tryOrUndefined } from './errors.js'
import { builtinModule } from './platform.js'
import { runSchema, type Schema } from './run-schema.js'

type DataSchema = Schema<{ readonly value?: unknown; readonly issues?: unknown }>

/** The symbol is registered, so that the ESM and CJS builds of this package share it. */
const SCHEMA = Symbol.for('shoal.error-schema')

/** Attaches the schema of its data to a typed error, or to the function that creates the error. */
export function withErrorSchema<Owner extends object>(owner: Owner, schema: DataSchema): Owner {
  return Object.defineProperty(owner, SCHEMA, { value: schema })
}

export function errorSchemaOf(owner: unknown): DataSchema | undefined {
  return tryOrUndefined(() => Object(owner)[SCHEMA])
}

/**
 * Resolves with `undefined` if the data is invalid. If a transform or `toJSON` hides which fields of an object are
 * listed, keeps the whole object and calls `onUnfiltered`. Never rejects.
 */
export async function listedFields(schema: DataSchema, data: unknown, onUnfiltered?: () => void): Promise<unknown> {
  const whole = await tryParse(schema, data)
  if (whole === undefined) return undefined
  for (const keepsRenamed of [false, true]) {
    const copy = (isProbe: boolean): unknown =>
      tryOrUndefined(() =>
        reduce(data, whole.value, {
          keepsRenamed,
          isProbe,
          onUnfiltered: isProbe ? undefined : onUnfiltered,
          intact: new Map(),
        }),
      )
    const probe = copy(true)
    const parsed = probe === undefined ? undefined : await tryParse(schema, probe)
    if (parsed === undefined) continue
    // Another output means that a transform read a dropped field, unless the output always varies, as a generated ID does.
    if (isSameData(whole, parsed) || !isSameData(whole, await tryParse(schema, data))) return copy(false)
  }
  return unfiltered(data, onUnfiltered)
}

async function tryParse(schema: DataSchema, data: unknown): Promise<{ readonly value: unknown } | undefined> {
  try {
    const result = await runSchema(schema, data)
    return result.issues ? undefined : { value: result.value }
  } catch {
    return undefined
  }
}

/** Also compares clones, because arktype keeps the class of an entity in its output. */
function isSameData(first: unknown, second: unknown, depth = 0): boolean {
  const { isDeepStrictEqual } = builtinModule('node:util')
  if (tryOrUndefined(() => isDeepStrictEqual(first, second))) return true
  const isSame = tryOrUndefined(() => isDeepStrictEqual(structuredClone(first), structuredClone(second)))
  // A Decimal has a function among its fields, so it cannot be cloned.
  return isSame ?? tryOrUndefined(() => hasSameFields(first, second, depth)) === true
}

/** Ends the comparison of circular values. */
const DEPTH_MAX = 16

function hasSameFields(first: unknown, second: unknown, depth: number): boolean {
  if (depth === DEPTH_MAX || !isObject(first) || !isObject(second)) return false
  const keys = Object.keys(first)
  if (keys.length === 0 || keys.length !== Object.keys(second).length) return false
  return keys.every((key) => isSameData(first[key], second[key], depth + 1))
}

/** Keeps a value whole, and reports that unless its JSON form has no fields, as with a date or a Decimal. */
function unfiltered(value: unknown, report: (() => void) | undefined): unknown {
  if (report && isObject(value) && tryOrUndefined(() => JSON.stringify(value).includes('{')) !== false) report()
  return value
}

interface Mode {
  readonly keepsRenamed: boolean
  readonly isProbe: boolean
  readonly onUnfiltered: (() => void) | undefined
  /** The result of `isIntact` for each output. */
  readonly intact: Map<object, boolean>
}

/**
 * Copies `input` without the fields that `output` lacks. With `keepsRenamed`, an object that gained a key loses none.
 * A probe has NaN in those fields instead, so that a schema that lists one of them rejects it, even if it is optional.
 */
function reduce(input: unknown, output: unknown, mode: Mode): unknown {
  if (input === output || !isObject(input) || ArrayBuffer.isView(input)) return input
  if (!isObject(output) || (isDate(output) && !isPlainObjectOfAnyRealm(input)))
    return unfiltered(input, mode.onUnfiltered)
  const inner = (value: unknown, parsed: unknown): unknown => reduce(value, parsed, mode)
  if (Array.isArray(input)) return Array.from(input, (item, at) => inner(item, output[at]))
  if (isSet(input) && isSet(output)) return new Set(inner([...input], [...output]) as unknown[])
  if (isMap(input) && isMap(output)) return new Map(inner([...input], [...output]) as [unknown, unknown][])
  return reduceFields(input, output, mode)
}

function reduceFields(input: Record<string, unknown>, output: Record<string, unknown>, mode: Mode): unknown {
  const [given, listed] = [Object.keys(input), Object.keys(output)]
  const isListed = (key: string): boolean => Object.hasOwn(output, key)
  // The schema has only copied this instance, so its fields may be private.
  if (
    !isPlainObjectOfAnyRealm(input) &&
    !isPlainObjectOfAnyRealm(output) &&
    given.every(isListed) &&
    isIntact(input, output, mode)
  )
    return input
  const report = given.every(isListed) ? undefined : mode.onUnfiltered
  const keepsAll = mode.keepsRenamed && listed.some((key) => !(key in input))
  if (keepsAll) unfiltered(input, report)
  if (keepsAll && !isPlainObjectOfAnyRealm(input)) return input
  // The fields of an entity may be getters of its class.
  const keys = [...new Set([...given, ...listed])].filter((key) => key in input && (keepsAll || isListed(key)))
  const copy = Object.fromEntries(keys.map((key) => [key, reduce(input[key], output[key], mode)]))
  if (mode.isProbe) return { ...Object.fromEntries(given.map((key) => [key, Number.NaN])), ...copy }
  const { toJSON } = input
  if (typeof toJSON !== 'function') return copy
  const json: object = Object(toJSON.call(input))
  // The schema does not describe the JSON form if `toJSON` renames a field, or unwraps a model that was kept whole.
  const isReshaped = given.every(isListed) || Object.keys(json).some((key) => !(key in input))
  if (isReshaped && keys.some((key) => copy[key] !== undefined && !(key in json))) return unfiltered(input, report)
  // `toJSON` may hide or mask a listed field.
  return Object.defineProperty(copy, 'toJSON', { value: () => reduce(toJSON.call(input), output, mode) })
}

/** Whether the schema has dropped no nested field of an instance. */
function isIntact(input: Record<string, unknown>, output: Record<string, unknown>, mode: Mode): boolean {
  const isKept = (key: string): boolean =>
    isSameData(input[key], output[key]) || isSameData(input[key], reduce(input[key], output[key], mode))
  if (!mode.intact.has(output)) {
    mode.intact.set(output, true) // A circular reference ends here.
    mode.intact.set(output, Object.keys(input).every(isKept))
  }
  return mode.intact.get(output) === true
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null
}

function isPlainObjectOfAnyRealm(value: object): boolean {
  return Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value) === null
}
