/**
 * Removes the undeclared keys that arktype keeps, and that the other schema libraries remove. arktype's own
 * `'+': 'delete'` would empty a model whose fields are getters, and would not see what `toJSON` returns.
 */
import { branchesOf, type JsonSchema, typesOf, valuesOf } from './json-schema.ts'
import { type Filter, LAST_ITEMS, type ModelHandling, outputFilterOf } from './listed-output.ts'
import { ARKTYPE, CLASS, OTHER } from './union-members.ts'

type Side = 'input' | 'output'
type Converters = Record<Side, (options: object) => JsonSchema>
interface Convertible {
  readonly '~standard': { readonly vendor: string; readonly jsonSchema?: Converters }
  select?(kind: 'morph'): readonly Convertible[]
}

interface Filters {
  /** For a value that is sent in the form that the schema takes. */
  readonly input: Filter
  /** Applied before the schema runs, because a pipe could spread undeclared keys into a value of unknown form. */
  readonly beforeMorphs: Filter
  /** For what the schema returns. */
  readonly output: Filter
  /** Whether a pipe gets a model unfiltered, and nothing lists the fields that it may spread into its result. */
  readonly hasLeakingPipe: boolean
}

/** What arktype says about a part of a schema that JSON Schema cannot express. */
interface Inexpressible {
  readonly code: string
  readonly base: JsonSchema
  readonly proto?: unknown
  readonly value?: JsonSchema
  readonly elements?: readonly JsonSchema[]
}

const known = new WeakMap<Convertible, Filters | undefined>()

/**
 * Returns the filters for the values that a schema takes and returns, or `undefined` for a schema of another library.
 * Throws if arktype cannot say which fields the schema declares.
 */
export function arktypeFiltersOf(schema: Convertible): Filters | undefined {
  return known.getOrInsertComputed(schema, filtersOf)
}

function filtersOf(schema: Convertible): Filters | undefined {
  const { vendor, jsonSchema } = schema['~standard']
  if (vendor !== 'arktype') return undefined
  if (jsonSchema === undefined) throw new Error('this version of arktype has no Standard JSON Schema')
  const filterOf = (root: JsonSchema, models?: ModelHandling): Filter =>
    outputFilterOf({ ...root, [ARKTYPE]: true }, models)
  const output = convert(schema, 'output')
  const input = withLaterFields(convert(schema, 'input'), output)
  const morphs = schema.select?.('morph')
  // The `toJSON` of a stand-in would undo a morph inside its model, such as a mask. A single pipe around the whole result,
  // or around each of its items, has no morph inside.
  const isOuterPipe = morphs?.length === 1 && isUnknown(output.items ?? output)
  return {
    input: filterOf(input, 'stand-in'),
    beforeMorphs:
      morphs?.length === 0 ? outputFilterOf(undefined) : filterOf(input, isOuterPipe ? 'stand-in' : 'untouched'),
    output: filterOf(output),
    hasLeakingPipe: !isOuterPipe && morphs?.some(hidesFields) === true,
  }
}

function convert(schema: Convertible, side: Side): JsonSchema {
  return schema['~standard'].jsonSchema?.[side]({ target: 'draft-2020-12', libraryOptions: { fallback } }) ?? {}
}

function isUnknown(schema: JsonSchema): boolean {
  return branchesOf(schema).every((one) => typesOf(one).length === 0)
}

/** Whether a morph turns a value with declared fields into a value of unknown form. */
function hidesFields(morph: Convertible): boolean {
  return isUnknown(convert(morph, 'output')) && declaresFields(convert(morph, 'input'))
}

function declaresFields(part: unknown): boolean {
  if (typeof part !== 'object' || part === null) return false
  return 'properties' in part || Object.values(part).some(declaresFields)
}

/** In `a.to(b)`, `b` may declare fields that `a` only passes on. Adds them to the input side, at every depth. */
function withLaterFields(input: JsonSchema, output: JsonSchema | undefined): JsonSchema {
  const members = input['anyOf'] as readonly JsonSchema[] | undefined
  if (members !== undefined) return { ...input, anyOf: members.map((member) => withLaterFields(member, output)) }
  const candidates = (output?.['anyOf'] ?? [output ?? {}]) as readonly JsonSchema[]
  const [later, other] = candidates.filter((candidate) => mayBecome(input, candidate))
  if (later === undefined || other !== undefined) return input
  const merged: Record<string, unknown> = { ...input }
  for (const key of ['items', 'additionalProperties'] as const)
    if (input[key]) merged[key] = withLaterFields(input[key], later[key] || undefined)
  if (input.prefixItems)
    merged['prefixItems'] = input.prefixItems.map((one, at) => withLaterFields(one, later.prefixItems?.[at]))
  if (input.properties) {
    // The input form of a later field is unknown, so the filter of the output reduces that field.
    const added = Object.keys(input.additionalProperties ? {} : (later.properties ?? {})).map((name) => [name, {}])
    const own = Object.entries(input.properties).map(([name, one]) => [
      name,
      withLaterFields(one, later.properties?.[name]),
    ])
    merged['properties'] = Object.fromEntries([...added, ...own])
  }
  return merged
}

/** Whether a member of the output side may come from this member of the input side, as its type and literals say. */
function mayBecome(input: JsonSchema, output: JsonSchema): boolean {
  if (typesOf(output).length > 0 && output.type !== input.type) return false
  return Object.entries(input.properties ?? {}).every(([name, field]) => {
    const [before, after] = [valuesOf(field), valuesOf(output.properties?.[name] ?? {})]
    return before === undefined || after === undefined || before.some((value) => after.includes(value))
  })
}

function fallback({ code, base, proto, value, elements = [] }: Inexpressible): JsonSchema {
  if (code === 'proto') return { ...base, type: 'object', [CLASS]: proto }
  if (code === 'indexKey')
    return { ...base, additionalProperties: { anyOf: [base.additionalProperties || NONE, value] } }
  if (code === 'arrayPostfix') return { ...base, [LAST_ITEMS]: elements }
  // A `narrow` restricts no fields, and a nested schema of another library removes fields itself.
  return code === 'predicate' || code === 'morph' ? base : { ...NONE, ...base }
}

/** Stands for a value without fields, such as a bigint or a date. */
const NONE: JsonSchema = { type: OTHER }
