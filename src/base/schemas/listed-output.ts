/** Removes the fields that a JSON Schema does not list. It neither validates a value nor runs a transform. */

import { isMap, isSet } from 'node:util/types'
import { tryOrUndefined } from '../errors.ts'
import { recordFor, setField } from '../index-keys.ts'
import { dataOf, toJsonMethodOf } from '../to-json.ts'
import { hasObjectPrototype, isLeaf } from '../value-kinds.ts'
import { branchesOf, type JsonSchema, resolved, typesOf } from './json-schema.ts'
import { standInOf } from './stand-in.ts'
import { ARKTYPE, byMatchingMembers, byPassedTests, CLASS } from './union-members.ts'

export type Filter = (value: unknown) => unknown
/** Gives the filter of a field, or `undefined` if the field is not listed. */
type FieldFilters = (name: string) => Filter | undefined
type ItemFilters = (at: number, length: number) => Filter
type Fields = Record<string, unknown>

/** A keyword that lists the positions at the end of a tuple, as `prefixItems` does for its start. */
export const LAST_ITEMS = 'x-last-items'

/**
 * What a filter returns for a model whose `toJSON` gives unlisted fields: the listed part of that JSON, the model itself,
 * or a stand-in for a schema that has yet to run.
 */
export type ModelHandling = 'json' | 'untouched' | 'stand-in'

/** The root schema of a filter, with all filters of its parts. They are shared, because a schema can be recursive. */
interface Scope {
  readonly root: JsonSchema
  readonly models: ModelHandling
  readonly ids: Map<JsonSchema | undefined, number>
  readonly filters: Map<string, Filter>
}

const unchanged: Filter = (value) => value

export function outputFilterOf(root: JsonSchema | undefined, models: ModelHandling = 'json'): Filter {
  return root === undefined ? unchanged : filterOf([root], { root, models, ids: new Map(), filters: new Map() })
}

function filterOf(schemas: readonly (JsonSchema | undefined)[], scope: Scope): Filter {
  const { ids, filters, models } = scope
  const key = [models, ...new Set(schemas.map((schema) => ids.getOrInsert(schema, ids.size)))].join()
  return filters.getOrInsertComputed(key, () => createFilter(schemas, scope))
}

/**
 * A value without unlisted fields is not copied, so that it keeps its class. Each nested filter is created when a value
 * first needs it.
 */
function createFilter(schemas: readonly (JsonSchema | undefined)[], scope: Scope): Filter {
  const { root, models } = scope
  const all = schemas.flatMap((schema) => branchesOf(schema, root))
  const classes = all.flatMap((branch) => (branch[CLASS] as (new () => object) | undefined) ?? [])
  const branches = all.filter((branch) => !(CLASS in branch))
  if (branches.some((branch) => isOpen(branch, root))) return unchanged
  const [objects = [], arrays = []] = ['object', 'array'].map((type) =>
    branches.filter((one) => typesOf(one).includes(type)),
  )
  const names = [...new Set(objects.flatMap(({ properties = {} }) => Object.keys(properties)))]
  // The parts of an intersection are no alternatives, so each of them counts.
  const parts = schemas.flatMap((one) => (resolved(one ?? {}, root)['allOf'] ?? []) as JsonSchema[])
  const always = objects.filter((branch) => parts.some((part) => resolved(part, root) === branch))
  const fieldsFor = byMatchingMembers(objects, root, (some) =>
    fieldFiltersOf([...new Set([...some, ...always])], scope),
  )
  const itemsFor = byMatchingMembers(arrays, root, (some) => itemFiltersOf(some, scope))
  const ofData = (value: unknown, model?: object): unknown => {
    if (hasObjectPrototype(value)) return keptFields(value as object, fieldsFor(value as object, model), names)
    if (!hasParts(value)) return value
    if (Array.isArray(value)) return keptItems(value, itemsFor(value))
    if (isSet(value)) return new Set(ofData([...value]) as unknown[])
    if (isMap(value)) {
      const filters = fieldsFor(Object.fromEntries(Array.from(value, ([key, one]) => [String(key), one])))
      return new Map(Array.from(value, ([key, one]) => [key, filters(String(key))?.(one)]))
    }
    // An error also sends fields that are not enumerable.
    return keptFields(value, fieldsFor(value, model), names, Error.isError(value) ? {} : undefined)
  }
  const isKeptWhole = (value: object): boolean => classes.some((type) => value instanceof type)
  const ofJson = models === 'stand-in' ? filterOf(schemas, { ...scope, models: 'json' }) : undefined
  return (given) => {
    if (!hasParts(given) || (classes.length > 0 && isKeptWhole(given))) return given
    if (toJsonMethodOf(given) === undefined) return ofData(given)
    if (models === 'untouched') return given
    if (ofJson === undefined) {
      const data = dataOf(given)
      const kept = ofData(data, given)
      return kept === data ? given : kept
    }
    const sent = ofJson(given)
    if (Array.isArray(given)) return sent
    // A pipe that spreads a model also gets the fields that its `toJSON` hides.
    if (sent === given && keptFields(given, fieldsFor(given), names) === given) return given
    // A schema reads the fields of a model, but its `toJSON` decides what is sent.
    return standInOf(keptFields(given, fieldsFor(given), names, {}), sent)
  }
}

/** Returns `value` itself if no field has to change, unless the caller passes a `copy` to fill. */
function keptFields(value: object, filters: FieldFilters, names: readonly string[], copy?: Fields): Fields {
  const fields = value as Fields
  for (const name in fields) {
    if (!Object.hasOwn(fields, name)) continue
    const filter = filters(name)
    const field = filter && fields[name]
    const kept = filter?.(field)
    if (copy === undefined && filter !== undefined && Object.is(kept, field)) continue
    copy ??= fieldsBefore(fields, name)
    if (filter !== undefined) setField(copy, name, kept)
  }
  if (copy === undefined) return fields
  // The listed fields of a model may be getters of its class.
  for (const name of names) {
    const filter = name in fields && !Object.hasOwn(copy, name) ? filters(name) : undefined
    if (filter !== undefined) setField(copy, name, filter(fields[name]))
  }
  return copy
}

function fieldsBefore(fields: Fields, end: string): Fields {
  const copy = recordFor(Object.keys(fields))
  for (const name in fields) {
    if (name === end) break
    setField(copy, name, fields[name])
  }
  return copy
}

/** Returns `items` itself if no item has to change. */
function keptItems(items: readonly unknown[], filters: ItemFilters): readonly unknown[] {
  let copy: unknown[] | undefined
  for (let at = 0; at < items.length; at++) {
    const kept = filters(at, items.length)(items[at])
    if (Object.is(kept, items[at])) continue
    copy ??= Array.from(items)
    copy[at] = kept
  }
  return copy ?? items
}

function fieldFiltersOf(objects: readonly JsonSchema[], scope: Scope): FieldFilters {
  const indexes = objects.flatMap(indexesOf)
  const lazyFilterOf = (name: string): Filter => {
    const named = objects.filter((branch) => lists(branch, name)).map(({ properties }) => properties?.[name])
    const others = indexes.filter(({ branch, key }) => key.test(name) && !lists(branch, name))
    let filter: Filter | undefined
    return (value) => {
      if (typeof value !== 'object') return value
      filter ??= filterOf([...named, ...others.map(({ value }) => value)], scope)
      return filter(value)
    }
  }
  const names = objects.flatMap(({ properties = {} }) => Object.keys(properties))
  const ofNamed = new Map(names.map((name) => [name, lazyFilterOf(name)]))
  // The keys of a record are data, so they share a filter.
  const tests = indexes.map(({ key }) => key.test.bind(key))
  const ofOther = byPassedTests<string, Filter>(tests, (passed) => {
    const schemas = indexes.filter((_, at) => passed[at]).map(({ value }) => value)
    return filterOf(schemas, scope)
  })
  return (name) => ofNamed.get(name) ?? ofOther(name)
}

function itemFiltersOf(arrays: readonly JsonSchema[], scope: Scope): ItemFilters {
  const first = Math.max(0, ...arrays.map(({ prefixItems = [] }) => prefixItems.length))
  const last = Math.max(0, ...arrays.map((branch) => lastItemsOf(branch).length))
  const filters: Filter[] = []
  return (at, length) => {
    // The items between the first and the last positions of a tuple share a filter.
    const id = Math.min(at, first) * (last + 1) + Math.min(length - 1 - at, last)
    filters[id] ??= itemFilterOf(arrays, scope, at, length)
    return filters[id]
  }
}

function itemFilterOf(arrays: readonly JsonSchema[], scope: Scope, at: number, length: number): Filter {
  const schemas = arrays.map((branch) => {
    const { prefixItems, items = prefixItems === undefined ? {} : undefined } = branch
    return prefixItems?.[at] ?? lastItemsOf(branch).at(at - length) ?? items
  })
  return filterOf(schemas, scope)
}

function lastItemsOf(branch: JsonSchema): readonly JsonSchema[] {
  return (branch[LAST_ITEMS] ?? []) as readonly JsonSchema[]
}

function lists({ properties = {} }: JsonSchema, name: string): boolean {
  return Object.hasOwn(properties, name)
}

/** Returns the index signatures of an object, which describe the fields that it does not name. */
function indexesOf(branch: JsonSchema): { branch: JsonSchema; key: RegExp; value: JsonSchema }[] {
  const patterns = Object.entries(branch['patternProperties'] ?? {})
  if (branch.additionalProperties) patterns.push(['', branch.additionalProperties])
  return patterns.map(([source, value]) => {
    const key = tryOrUndefined(() => new RegExp(source, 'u')) ?? new RegExp(source)
    return { branch, key, value: Object(value) }
  })
}

/** Whether a branch accepts any value, or objects whose fields it does not describe. `not` stands for `never`. */
function isOpen(branch: JsonSchema, root: JsonSchema): boolean {
  const types = typesOf(branch)
  if (!types.includes('object')) return types.length === 0 && !('not' in branch)
  // For zod, a pattern stands for a loose record.
  if ('patternProperties' in branch) return !(ARKTYPE in root)
  return branch.additionalProperties === undefined && Object.keys(branch.properties ?? {}).length === 0
}

/** Whether a value may have fields or items. A Temporal value has none once `toJSON` is applied. */
function hasParts(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false
  // The first test is much faster than those for native classes.
  return hasObjectPrototype(value) || !isLeaf(value)
}
