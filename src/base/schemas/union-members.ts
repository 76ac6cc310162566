/** Finds the members of a union that a value matches, by their JSON Schema. Constraints such as `pattern` are ignored. */
import { isMap, isSet } from 'node:util/types'
import { dataOf } from '../to-json.ts'
import { isLeaf } from '../value-kinds.ts'
import { branchesOf, type JsonSchema, typesOf, valuesOf } from './json-schema.ts'

/** A keyword of a root that comes from arktype, and so describes exactly which values each member accepts. */
export const ARKTYPE = 'x-arktype'
/** A keyword whose value is a class. The instances of that class are kept whole. */
export const CLASS = 'x-class'
/** The type of a value that has no fields and that JSON lacks, such as a bigint or a date. */
export const OTHER = 'x-other'
/** How deep a value is compared. Without a limit, a recursive union would take exponential time. */
const DEPTH_MAX = 4

type Test<Value = unknown> = (value: Value, model?: object) => boolean

/**
 * Returns a function that lists the members which a value matches, and gives `create` each list once. A value that no
 * provider has validated may match none. Then the types of its fields do not count, and if none fits either, all members do.
 * `model` is the object whose `toJSON` has returned the value, and may have hidden the field that selects a member.
 */
export function byMatchingMembers<Result>(
  members: readonly JsonSchema[],
  root: JsonSchema,
  create: (matching: readonly JsonSchema[]) => Result,
): (value: object, model?: object) => Result {
  const ofAll = create(members)
  if (members.length < 2) return () => ofAll
  // Other libraries can coerce a value or fill in a field, so a member may match although its JSON Schema does not.
  const exact = (ARKTYPE in root ? members : []).map((member): Test<object> => {
    const matches = partsTestOf(member, root, DEPTH_MAX)
    return (value, model) => matches(value) || (model !== undefined && matches(model))
  })
  const loose = members.map((member) => (value: object) => fitsLoosely(member, value))
  const ofExact = byPassedTests(exact, (passed) => create(members.filter((_, at) => passed[at])))
  const ofLoose = byPassedTests(loose, (passed) => create(members.filter((_, at) => passed[at])))
  return (value, model) => ofExact(value, model) ?? ofLoose(value) ?? ofAll
}

/** Calls `create` once for each combination of tests that a value passes. Gives `undefined` if it passes none. */
export function byPassedTests<Value, Result>(
  tests: readonly Test<Value>[],
  create: (passed: readonly boolean[]) => Result,
): (value: Value, model?: object) => Result | undefined {
  const known = new Map<number | string, Result>()
  return (value, model) => {
    let key: number | string | undefined
    for (let at = 0; at < tests.length; at++)
      if (tests[at]?.(value, model)) key = key === undefined ? at : `${key},${at}`
    if (key === undefined) return undefined
    if (!known.has(key)) known.set(key, create(tests.map((test) => test(value, model))))
    return known.get(key)
  }
}

/** Whether the value has the literals of a member, and the required fields that nothing could fill in. */
function fitsLoosely({ properties = {}, required = [] }: JsonSchema, value: object): boolean {
  return Object.entries(properties).every(([name, field]) => {
    if (!(name in value)) return !required.includes(name) || typesOf(field).length === 0 || 'default' in field
    const given: unknown = Reflect.get(value, name)
    return given === undefined || valuesOf(field)?.includes(given) !== false
  })
}

/** Tests the fields of an object, or the positions of a tuple. */
function partsTestOf(member: JsonSchema, root: JsonSchema, depth: number): Test<object> {
  const { properties = {}, required = [], prefixItems = [], additionalProperties: others } = member
  const fields = [...Object.entries(properties), ...Object.entries(prefixItems)]
  const tests = fields.map(([name, field]): Test<object> => {
    const matches = testOf(field, root, depth - 1)
    const isRequired = required.includes(name) && !('default' in Object(field))
    if (isRequired || Number(name) < Number(member['minItems']))
      return (value) => name in value && matches(Reflect.get(value, name))
    // A database gives `null` for an optional field.
    return (value) => matches(Reflect.get(value, name) ?? undefined)
  })
  if (others && !('patternProperties' in member)) {
    const matches = testOf(others, root, depth - 1)
    tests.push((value) => Object.entries(value).every(([name, one]) => Object.hasOwn(properties, name) || matches(one)))
  }
  return (value) => {
    for (const test of tests) if (!test(value)) return false
    return true
  }
}

/** A JSON Schema does not say whether a field may be `undefined`, so that value matches every schema. */
function testOf(schema: JsonSchema, root: JsonSchema, depth: number): Test {
  let tests: readonly Test[] | undefined
  return (value) => {
    if (value === undefined || depth === 0) return true
    tests ??= branchesOf(Object(schema), root).map((branch) => branchTestOf(branch, root, depth))
    for (const test of tests) if (test(value)) return true
    return false
  }
}

function branchTestOf(branch: JsonSchema, root: JsonSchema, depth: number): Test {
  const [values, types] = [valuesOf(branch), typesOf(branch)]
  if (CLASS in branch) return (value) => value instanceof (branch[CLASS] as new () => object)
  if (types.length === 0) return () => !('not' in branch)
  const matchesParts = partsTestOf(branch, root, depth)
  // For arktype, an array is also an `object`.
  const isAnyObject = types.includes('object') && Object.keys(branch.properties ?? {}).length === 0
  const isScalar = types.some((type) => ['string', 'number', 'integer', OTHER].includes(type))
  return (value) => {
    if (isScalar && isConverted(value)) return true
    if (values !== undefined) return values.includes(value)
    if (value === null) return types.includes('null')
    if (typeof value === 'number') return types.includes('number') || types.includes('integer') || types.includes(OTHER)
    if (typeof value !== 'object') return types.includes(typeof value)
    if (types.includes(OTHER) || (isMap(value) && types.includes('object'))) return true
    if (!Array.isArray(value) && !isSet(value)) return types.includes('object') && matchesParts(value)
    return (types.includes('array') || isAnyObject) && matchesParts(value)
  }
}

/** Whether a value is sent as a string or a number, as a date or a Decimal is. */
function isConverted(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return typeof value === 'bigint'
  return isLeaf(value) || typeof dataOf(value) !== 'object'
}
