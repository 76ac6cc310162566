/**
 * Finds the fields whose text the gateway would convert before a `z.preprocess` function receives it. It reads only the
 * schema, and never calls a function to find out what that function expects.
 */
import { OPAQUE, PREPROCESSED_SCHEMA } from '../json-schema.js'
import type { Route } from '../routes.js'
import { toJson } from '../values.js'
import { isList, type Shape } from './shape.js'

/** Leaves out the fields that clients send in a JSON body. */
export function preprocessedFieldsOf(route: Route): readonly string[] {
  const { input, converter, verb, forms, params, isSingleValue, definition } = route
  // Searching a large schema builds all of its shapes, which most routes never need.
  if (!toJson(input).includes(`"${PREPROCESSED_SCHEMA[OPAQUE]}"`)) return []
  const shape = converter.textShape
  if (isSingleValue) return isConverted(shape) ? params : []
  const isAllText = verb === 'GET' || verb === 'DELETE' || forms || definition.schemas?.upload
  const names = isAllText ? new Set(shape.flatMap(({ fields }) => [...fields])) : params
  return [...names].filter((name) => shape.some((branch) => isConverted(branch.member(name) ?? [])))
}

/** Whether a function receives something other than a string, at this position or inside it. */
function isConverted(shape: Shape, seen = new Set<Shape>()): boolean {
  if (seen.has(shape)) return false
  seen.add(shape)
  return shape.some((branch) => {
    if (branch.keepsText && branch.type !== 'string' && branch.type !== 'object') return true
    // The empty name stands for the keys of a record.
    const inner = isList(branch) ? branch.itemShapes() : [...branch.fields, ''].map((name) => branch.member(name) ?? [])
    return inner.some((one) => isConverted(one, seen))
  })
}
