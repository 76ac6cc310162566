/**
 * Reduces a value to the fields that its schema lists. The receiver expects the schema's input type, so the schema's
 * output only shows which fields to keep, and no key or value is changed.
 */

import { isMap, isSet } from 'node:util/types'
import { tryOrUndefined } from '../errors.ts'
import { recordOf } from '../index-keys.ts'
import { isSameValue } from '../plain-value.ts'
import { dataOf } from '../to-json.ts'
import { hasObjectPrototype } from '../value-kinds.ts'
import { runSchemaSync, type Schema } from './run-schema.ts'
import { runSchemaBounded } from './schema-sample.ts'
import { runOnSentForm } from './sent-form.ts'

export type DataSchema = Schema<{ readonly value?: unknown; readonly issues?: unknown }>

/** The symbol is registered, so that the ESM and CJS builds of this package share it. */
const SCHEMA = Symbol.for('shoal.error-schema')

/** Attaches the schema of its data to a typed error, or to the function that creates the error. */
export function withErrorSchema<Owner extends object>(owner: Owner, schema: DataSchema): Owner {
  return Object.defineProperty(owner, SCHEMA, { value: schema })
}

export function errorSchemaOf(owner: unknown): DataSchema | undefined {
  return tryOrUndefined(() => Object(owner)[SCHEMA])
}

/** The runs of the schema that may be spent on finding the names that a transform has read. */
const RUNS_MAX = 512

type Parsed =
  | { readonly kind: 'parsed'; readonly value: unknown }
  | { readonly kind: 'invalid'; readonly issues: unknown }
  | { readonly kind: 'threw'; readonly error: unknown }

/** Valid data is `irreducible` if no copy without unlisted fields was found that gives the same output. */
export type Listed =
  | { readonly kind: 'listed'; readonly value: unknown }
  | { readonly kind: 'irreducible' }
  | Exclude<Parsed, { kind: 'parsed' }>

const IRREDUCIBLE: Listed = { kind: 'irreducible' }

/** Keeps the fields that the schema's output has or depends on. Never rejects. */
export async function listedFields(schema: DataSchema, data: unknown): Promise<Listed> {
  const json = tryOrUndefined(() => Object(data).toJSON())
  if (json === undefined) return search(schema, data, RUNS_MAX)
  // If the schema's output does not name the getters of a model, a search would find the internals that they read.
  const ofModel = await search(schema, data, 0)
  if (ofModel.kind === 'listed') return ofModel
  const ofJson = await search(schema, json, RUNS_MAX)
  return ofJson.kind === 'listed' ? ofJson : search(schema, data, RUNS_MAX)
}

/**
 * Like `listedFields`, for a result that is sent as JSON by a caller that cannot wait. The data is `irreducible` if a
 * transform reads a field which its output lacks. Throws if a check does.
 */
export function listedFieldsSync(
  schema: DataSchema,
  data: unknown,
): Exclude<Listed, { kind: 'threw' }> | { readonly kind: 'async' } {
  const { sample, outcome: whole } = runOnSentForm(schema, data)
  if (whole === undefined) return { kind: 'async' }
  if (whole.issues) return { kind: 'invalid', issues: whole.issues }
  let hasDropped = false
  const reduced = reduce(sample, whole.value, () => (hasDropped = true))
  if (hasDropped && !isSameValue(runSchemaSync(schema, reduced), whole)) return { kind: 'irreducible' }
  return { kind: 'listed', value: sample === data ? reduced : reduce(data, whole.value, () => true) }
}

/** `kept` is a part of `data`. Adds those other fields of `data` that a schema's `output` has. */
export function withOutputFields(data: unknown, kept: unknown, output: unknown): unknown {
  const [all, some, listed] = [dataOf(data), dataOf(kept), dataOf(output)]
  if (all === some || !isObject(all) || !isObject(some) || !isObject(listed) || isMap(some) || isSet(some)) return kept
  if (Array.isArray(some)) return some.map((item, at) => withOutputFields(all[at], item, listed[at]))
  const fields = Object.entries(all).flatMap(([name, field]) => {
    if (Object.hasOwn(some, name)) return [[name, withOutputFields(field, some[name], listed[name])]]
    return Object.hasOwn(listed, name) ? [[name, reduce(field, listed[name], () => true)]] : []
  })
  return recordOf(fields)
}

/** Drops the fields that the output lacks, except those that a transform has read. `runsMax` limits the search for those. */
async function search(schema: DataSchema, data: unknown, runsMax: number): Promise<Listed> {
  const whole = await parse(schema, () => data)
  if (whole.kind !== 'parsed') return whole
  // A schema rejects NaN in a field that it lists, even if the field is optional.
  const isUnlisted = async (isDropped: (name: string) => boolean): Promise<boolean> => {
    const parsed = await parse(schema, () => reduce(data, whole.value, isDropped, Number.NaN))
    if (parsed.kind !== 'parsed') return false
    // Another output means nothing if the output always varies, as a generated ID does.
    return isSameValue(whole, parsed) || !isSameValue(whole, await parse(schema, () => data))
  }
  const [names, read] = [new Set<string>(), new Set<string>()]
  const isDropped = (name: string): boolean => names.add(name) && !read.has(name)
  let runsLeft = runsMax
  // Halving keeps a sender from buying one run with each unknown field.
  const findRead = async (some: readonly string[]): Promise<void> => {
    const among = new Set(some)
    if (runsLeft-- <= 0 || (await isUnlisted((name) => names.add(name) && among.has(name)))) return
    if (some.length <= 1) return void read.add(some[0] ?? '')
    await findRead(some.slice(0, some.length >> 1))
    await findRead(some.slice(some.length >> 1))
  }
  // A transform has renamed or unwrapped some of the fields. Each round reaches the fields inside those.
  while (!(await isUnlisted(isDropped))) {
    const known = read.size
    await findRead([...names].filter((name) => !read.has(name)))
    if (read.size === known) return IRREDUCIBLE
  }
  return tryOrUndefined((): Listed => ({ kind: 'listed', value: reduce(data, whole.value, isDropped) })) ?? IRREDUCIBLE
}

async function parse(schema: DataSchema, make: () => unknown): Promise<Parsed> {
  try {
    const result = await runSchemaBounded(schema, make())
    return result.issues ? { kind: 'invalid', issues: result.issues } : { kind: 'parsed', value: result.value }
  } catch (error) {
    return { kind: 'threw', error }
  }
}

/** Copies `input`. A field that `output` lacks and `isDropped` names is left out, or set to `filler`. */
function reduce(input: unknown, output: unknown, isDropped: (name: string) => boolean, filler?: number): unknown {
  if (input === output || !isObject(input) || isSingleValue(input)) return input
  const listed: Record<string, unknown> = Object(output)
  const inner = (value: unknown, parsed: unknown): unknown => reduce(value, parsed, isDropped, filler)
  if (Array.isArray(input)) return Array.from(input, (item, at) => inner(item, listed[at]))
  if (isSet(input)) return new Set(inner([...input], isSet(output) ? [...output] : output) as unknown[])
  if (isMap(input)) return new Map(inner([...input], isMap(output) ? [...output] : output) as [unknown, unknown][])
  // The fields of an entity may be getters of its class.
  const fields = [...new Set([...Object.keys(input), ...Object.keys(listed)])].flatMap((key) => {
    if (!(key in input)) return []
    if (Object.hasOwn(listed, key) || !isDropped(key)) return [[key, inner(input[key], listed[key])]]
    return filler === undefined ? [] : [[key, filler]]
  })
  const [copy, { toJSON }] = [recordOf(fields), input]
  // arktype keeps the class of an entity in its output.
  if (filler !== undefined) return Object.setPrototypeOf(copy, Object.getPrototypeOf(input))
  if (typeof toJSON !== 'function') return isCopiedInstance(input, listed, copy) ? input : copy
  const [own, json] = [Object.keys(input), Object(toJSON.call(input))]
  // Only a schema that accepts every field keeps the internals of a model.
  if (own.length > 0 && own.every((key) => Object.hasOwn(listed, key) && !(key in json))) return input
  // `toJSON` may hide or mask a listed field.
  return Object.defineProperty(copy, 'toJSON', { value: () => inner(json, output) })
}

/** Whether the schema has only copied an instance. Its fields may be private, so it must not become sendable data. */
function isCopiedInstance(input: object, output: object, reduced: object): boolean {
  if (hasObjectPrototype(input) || Object.getPrototypeOf(input) !== Object.getPrototypeOf(output)) return false
  return isSameValue(reduced, { ...input })
}

/** Whether an object is sent without fields, as bytes, a date or a Decimal are. */
function isSingleValue(value: Record<string, unknown>): boolean {
  const { toJSON } = value
  return ArrayBuffer.isView(value) || (typeof toJSON === 'function' && !isObject(toJSON.call(value)))
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null
}
