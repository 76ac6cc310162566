/**
 * Removes the fields that a JSON Schema does not list, so that a response has only what the OpenAPI document shows. It
 * neither validates a value nor runs a transform.
 */
import { isDate, isMap, isSet } from 'node:util/types'
import { branchesOf, type JsonSchema, typesOf } from '../json-schema.js'
import { dataOf } from '../values.js'

export type Filter = (value: unknown) => unknown

const unchanged: Filter = (value) => value

export function outputFilterOf(root: JsonSchema | undefined): Filter {
  return root === undefined ? unchanged : filterOf([root], root)
}

/**
 * The branches of a union are merged, so a field stays if any branch lists it. Each nested filter is created when a value
 * first needs it, because a schema can be recursive.
 */
function filterOf(schemas: readonly (JsonSchema | undefined)[], root: JsonSchema): Filter {
  const branches = schemas.flatMap((schema) => branchesOf(schema, root))
  if (branches.some(isOpen)) return unchanged
  const filterOfField = fieldFiltersOf(branches, root)
  let ofItem: Filter | undefined
  return (given) => {
    const value = dataOf(given)
    if (!hasParts(value)) return value
    if (Array.isArray(value) || isSet(value)) {
      ofItem ??= filterOf(branches.flatMap(itemSchemasOf), root)
      return Array.from(value, ofItem)
    }
    if (isMap(value)) return new Map(Array.from(value, ([key, one]) => [key, filterOfField(String(key))?.(one)]))
    // Most results have no unlisted field, and are not copied. JSON omits a field that is undefined.
    let copy: Record<string, unknown> | undefined = value === given ? undefined : { ...value, toJSON: undefined }
    for (const [name, field] of Object.entries(value)) {
      const kept = filterOfField(name)?.(field)
      if (kept === field) continue
      copy ??= { ...value }
      copy[name] = kept
    }
    return copy ?? value
  }
}

/** Returns a function that gives the filter of a field, or `undefined` if no branch allows that field. */
function fieldFiltersOf(branches: readonly JsonSchema[], root: JsonSchema): (name: string) => Filter | undefined {
  const names = new Set(branches.flatMap(({ properties = {} }) => Object.keys(properties)))
  const rest = branches.flatMap(({ additionalProperties }) =>
    additionalProperties ? [Object(additionalProperties)] : [],
  )
  const byName = new Map<string, Filter>()
  let ofRest: Filter | undefined
  return (name) => {
    if (!names.has(name)) {
      if (rest.length > 0) ofRest ??= filterOf(rest, root)
      return ofRest
    }
    if (!byName.has(name))
      byName.set(name, filterOf([...branches.map(({ properties }) => properties?.[name]), ...rest], root))
    return byName.get(name)
  }
}

/** Whether a branch accepts any value, or objects whose fields it does not describe. */
function isOpen(branch: JsonSchema): boolean {
  const types = typesOf(branch)
  if (!types.includes('object')) return types.length === 0
  const listsNothing = branch.additionalProperties === undefined && Object.keys(branch.properties ?? {}).length === 0
  return listsNothing || 'patternProperties' in branch
}

function itemSchemasOf(branch: JsonSchema): (JsonSchema | undefined)[] {
  if (!typesOf(branch).includes('array')) return []
  return branch.prefixItems === undefined ? [branch.items ?? {}] : [...branch.prefixItems, branch.items]
}

/** Whether the JSON form of a value is an object or an array. */
function hasParts(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false
  return !isDate(value) && !ArrayBuffer.isView(value) && !(value instanceof URL)
}
