/**
 * A schema library creates an issue for each missing field, so a small input of empty objects can fill the heap. Standard
 * Schema cannot stop early, and valid input can have more values than such an input. For a large value, this file lets
 * the library stop early. Not every schema of zod can be stopped, and arktype then names no issue, so their issues come
 * from a sample, which is a copy with shorter arrays.
 */

import { tryOrUndefined } from '../errors.ts'
import { recordOf } from '../index-keys.ts'
import { hasObjectOrNullPrototype } from '../value-kinds.ts'
import { issuesWithoutCallbacks, mayHave, runSchema, type Schema } from './run-schema.ts'
import { type SchemaFault, schemaFaults } from './schema-faults.ts'

/** A value is large from this many list items and nested objects on. */
const LARGE_COUNT = 10_000
/** A shorter array may be a tuple, and so may the head of a long array. */
const LONG_ARRAY = 256
const HEAD_ITEMS = 8
const SAMPLE_ITEMS = 16
/** If a sample suggests no more issues than this, the whole value is validated. */
const ISSUES_MAX = 20_000

type Failure = { readonly issues: readonly SchemaFault[]; readonly value?: undefined }

interface Sample {
  readonly value: unknown
  /** Has each part of `value` that lacks items at any depth, with the distance between the items that it has kept. */
  readonly strides: ReadonlyMap<unknown, number>
}

/** Like `runSchema`, but lists only some issues of a large value. `twin` is read in place of a value that has getters. */
export function runSchemaBounded<Result>(
  schema: Schema<Result>,
  value: unknown,
  twin: unknown = value,
): Result | Failure | Promise<Result> {
  if ((tryOrUndefined(() => countOf(twin)) ?? 0) < LARGE_COUNT) return runSchema(schema, value)
  const failureOf = schema['~standard'].vendor === 'arktype' ? arktypeFailure : zodFailure
  return tryOrUndefined(() => failureOf(schema, twin)) ?? runSchema(schema, value, !mayHave(schema, readsIssues))
}

/** A function that recovers from issues must get all of them, and the whole value. */
function readsIssues(key: string, value: unknown): boolean {
  return (key === 'catchValue' || key === 'fallback') && typeof value === 'function' && value.length > 0
}

/** The application's callbacks may have side effects or compare items, so they never see the sample. */
function zodFailure(schema: Schema<unknown>, value: unknown): Failure | undefined {
  if (schema['~standard'].vendor !== 'zod') return undefined
  const lengthOf = ({ length }: unknown[]): number => (length < LONG_ARRAY ? length : SAMPLE_ITEMS)
  const sample = sampleOf(value, lengthOf, { isSpread: true, countLeft: 2 * LARGE_COUNT })
  const found = sample.strides.size === 0 ? [] : locate(issuesWithoutCallbacks(schema, sample.value), sample)
  const inItems = found.filter(({ weight }) => weight > 1)
  const estimate = inItems.reduce((sum, { weight }) => sum + weight, 0)
  return estimate > ISSUES_MAX ? { issues: inItems.map(({ fault }) => fault) } : undefined
}

/** `allows` stops at the first issue, so the items that it has read contain that issue and few others. */
function arktypeFailure(schema: Schema<unknown>, value: unknown): Failure | undefined {
  const { allows } = schema as unknown as { allows(value: unknown): boolean }
  if (allows(value)) return undefined
  const readLengths = new Map<unknown, number>()
  const watched = (part: unknown): unknown => (isContainer(part) ? new Proxy(part, { get }) : part)
  const get = (part: object, key: string | symbol): unknown => {
    if (typeof key === 'string' && Number(key) >= (readLengths.get(part) ?? 0)) readLengths.set(part, Number(key) + 1)
    return watched(Reflect.get(part, key))
  }
  allows(watched(value))
  const sample = sampleOf(value, (array) => Math.min(array.length, readLengths.get(array) ?? 0))
  const { issues = [] } = runSchema(schema, sample.value) as { issues?: readonly { code: string }[] }
  // A `narrow` function can fail only because of the sample. Without a certain issue, the whole value is validated.
  const found = locate(
    issues.filter(({ code }) => code !== 'predicate'),
    sample,
  )
  return found.length === 0 ? undefined : { issues: found.map(({ fault }) => fault) }
}

/** Gives each issue its path in the whole value, and the number of items that it stands for. */
function locate(issues: readonly unknown[], { value, strides }: Sample): { fault: SchemaFault; weight: number }[] {
  return schemaFaults(issues).flatMap(({ path: steps, message }) => {
    let [part, weight] = [value, 1]
    const path = steps.map((step) => {
      const stride = strides.get(part) ?? 1
      weight *= strides.has(part) && Array.isArray(part) && !(step in part) ? 0 : stride
      part = Object(part)[step]
      return typeof step === 'number' ? sourceIndex(step, stride) : step
    })
    // The sample itself causes the issues about its missing items, and about the parts that lack them.
    return weight === 0 || strides.has(part) ? [] : { fault: { path, message }, weight }
  })
}

/** Keeps `lengthOf` items of each array, from its start or spread over it. Throws if the copy exceeds `countLeft` parts. */
function sampleOf(
  root: unknown,
  lengthOf: (array: unknown[]) => number,
  { isSpread = false, countLeft = Number.POSITIVE_INFINITY } = {},
): Sample {
  const strides = new Map<unknown, number>()
  const copyOf = (value: unknown): unknown => {
    countLeft -= isContainer(value) ? 1 : 1 + countOf(value)
    if (countLeft < 0) throw new RangeError('the sample is too large')
    if (!isContainer(value)) return value
    const [known, items] = [strides.size, Array.isArray(value) ? value : []]
    const length = lengthOf(items)
    const stride = isSpread && length > 0 ? Math.floor(items.length / length) : 1
    const copy = Array.isArray(value)
      ? Array.from({ length }, (_, index) => copyOf(value[sourceIndex(index, stride)]))
      : recordOf(Object.entries(value).map(([key, inner]) => [key, copyOf(inner)]))
    if (length < items.length || strides.size > known) strides.set(copy, stride)
    return copy
  }
  return { value: copyOf(root), strides }
}

function sourceIndex(index: number, stride: number): number {
  return index < HEAD_ITEMS ? index : index * stride
}

/** Adds the list items and nested objects to `count`, until the value is known to be large. That also ends a cycle. */
function countOf(value: unknown, count = 0): number {
  const isList = Array.isArray(value) || value instanceof Set || value instanceof Map
  if (!isList && !isContainer(value)) return count
  let total = count
  if (isList) {
    for (const inner of value) {
      if (total >= LARGE_COUNT) break
      total = typeof inner === 'object' ? countOf(inner, total + 1) : total + 1
    }
    return total
  }
  for (const key in value) {
    if (total >= LARGE_COUNT) break
    const inner = (value as Record<string, unknown>)[key]
    if (typeof inner === 'object' && Object.hasOwn(value, key)) total = countOf(inner, total + 1)
  }
  return total
}

function isContainer(value: unknown): value is object {
  return Array.isArray(value) || hasObjectOrNullPrototype(value)
}
