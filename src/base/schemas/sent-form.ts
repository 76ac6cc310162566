/**
 * Runs a schema on a result that no provider has validated. Such a result often differs from its schema only until it
 * is written as JSON, as a `Date` for a string does. A database also gives `null` for an optional field.
 */

import { isDate, isMap, isSet } from 'node:util/types'
import { recordOf } from '../index-keys.ts'
import { dataOf } from '../to-json.ts'
import { runSchemaSync, type Schema } from './run-schema.ts'

type Outcome = { readonly value?: unknown; readonly issues?: unknown }
type Path = readonly PropertyKey[]

/** `sample` is the value that the schema got. `outcome` is `undefined` if the schema is asynchronous. */
export interface Run {
  readonly sample: unknown
  readonly outcome: Outcome | undefined
}

/** If the schema refuses parts of the data, runs it again with the JSON form of those parts. Throws if a check does. */
export function runOnSentForm(schema: Schema<Outcome>, data: unknown): Run {
  let run: Run = { sample: data, outcome: runSchemaSync(schema, data) }
  // A union blames a whole object, in which `null` may be right or wrong.
  for (const nestedNull of [null, undefined]) {
    if (!run.outcome?.issues) break
    const sample = convertedAt(run.sample, pathsOf(run.outcome.issues), nestedNull)
    run = { sample, outcome: runSchemaSync(schema, sample) }
  }
  return run
}

/** Returns the paths of all issues of a schema. */
function pathsOf(issues: unknown): Path[] {
  return Array.from(issues as readonly { readonly path?: readonly unknown[] }[], ({ path = [] }) =>
    Array.from(path, (step) => (typeof step === 'object' ? Object(step).key : step)),
  )
}

function convertedAt(value: unknown, paths: readonly Path[], nestedNull: null | undefined): unknown {
  if (paths.length === 0) return value
  if (paths.some((path) => path.length === 0)) return value === null ? undefined : converted(value, nestedNull)
  const byName = Map.groupBy(paths, ([name]) => String(name))
  const inside = (name: string): Path[] => byName.get(name)?.map((path) => path.slice(1)) ?? []
  return mapParts(dataOf(value), (part, name) => convertedAt(part, inside(name), nestedNull))
}

function converted(value: unknown, nestedNull: null | undefined): unknown {
  if (typeof value === 'bigint') return String(value)
  if (isDate(value) || value instanceof URL) return value.toJSON()
  return value === null ? nestedNull : mapParts(dataOf(value), (part) => converted(part, nestedNull))
}

function mapParts(value: unknown, map: (part: unknown, name: string) => unknown): unknown {
  if (Array.isArray(value)) return value.map((item, at) => map(item, String(at)))
  if (typeof value !== 'object' || value === null) return value
  if (isMap(value) || isSet(value) || isDate(value) || ArrayBuffer.isView(value)) return value
  return recordOf(Object.entries(value).map(([name, part]) => [name, map(part, name)]))
}
