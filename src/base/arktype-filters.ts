/**
 * Removes the undeclared keys that arktype keeps, and that the other schema libraries remove. arktype's own
 * `'+': 'delete'` would empty a model whose fields are getters, and would not see what `toJSON` returns.
 */
import type { JsonSchema } from './json-schema.js'
import { CLASS, type Filter, outputFilterOf, PATTERNS_LIST_FIELDS } from './listed-output.js'

type Side = 'input' | 'output'
type Converters = Record<Side, (options: object) => JsonSchema>
type Convertible = { readonly '~standard': { readonly vendor: string; readonly jsonSchema?: Converters } }

/** A pipe must not get undeclared keys, which it could spread. It can also return new ones, for a schema after it. */
type Filters = Readonly<Record<Side, Filter>>

/** What arktype says about a part of a schema that JSON Schema cannot express. */
interface Inexpressible {
  readonly code: string
  readonly base: JsonSchema
  readonly proto?: unknown
  readonly value?: JsonSchema
  readonly elements?: readonly JsonSchema[]
}

const known = new WeakMap<object, Filters | undefined>()

/**
 * Returns the filters for the values that a schema takes and returns, or `undefined` for a schema of another library.
 * Throws if arktype cannot say which fields the schema declares.
 */
export function arktypeFiltersOf(schema: Convertible): Filters | undefined {
  if (!known.has(schema)) known.set(schema, filtersOf(schema))
  return known.get(schema)
}

function filtersOf({ '~standard': standard }: Convertible): Filters | undefined {
  if (standard.vendor !== 'arktype') return undefined
  const { jsonSchema } = standard
  if (jsonSchema === undefined) throw new Error('this version of arktype has no Standard JSON Schema')
  const filterOf = (side: Side): Filter => {
    const root = jsonSchema[side]({ target: 'draft-2020-12', libraryOptions: { fallback } })
    return outputFilterOf({ ...root, [PATTERNS_LIST_FIELDS]: true })
  }
  return { input: filterOf('input'), output: filterOf('output') }
}

function fallback({ code, base, proto, value, elements = [] }: Inexpressible): JsonSchema {
  if (code === 'proto') return { ...base, type: 'object', [CLASS]: proto }
  if (code === 'indexKey')
    return { ...base, additionalProperties: { anyOf: [base.additionalProperties || NONE, value] } }
  if (code === 'arrayPostfix') return { ...base, items: { anyOf: [base.items, ...elements] } }
  // A `narrow` restricts no fields, and a nested schema of another library removes fields itself.
  return code === 'predicate' || code === 'morph' ? base : { ...NONE, ...base }
}

/** Stands for a value without fields, such as a bigint or a date. */
const NONE: JsonSchema = { type: 'null' }
