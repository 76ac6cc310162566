/** Describes the parameters and the request body of a route in the OpenAPI document. */

import { branchesOf, type JsonSchema, resolved, unionOf } from '../../base/schemas/json-schema.ts'
import { isList, isObject, type Shape, shapeOf } from '../input/shape.ts'
import { BYTES } from '../responses/replies.ts'
import type { Route } from '../routes.ts'
import { BINARY, type Embed, OPEN, STRING } from './components.ts'
import { formContentOf, uploadContentOf, uploadFieldOf } from './openapi-forms.ts'

export function requestOf(route: Route, embed: Embed): { parameters: object[]; requestBody?: object } {
  const { verb, params, isSingleValue, input = OPEN, definition, converter } = route
  const isUpload = definition.schemas?.upload === true
  const hasJson = !isUpload && verb !== 'GET' && (isSingleValue ? params.length === 0 : verb !== 'DELETE')
  const branches = branchesOf(input)
  const objects = shapeOf(input).filter(isObject)
  const fields = [...new Set(objects.flatMap((one) => [...one.fields]))]
  const isOptional = converter.isOptional && params.length === 0
  const parameters = [...new Set([...params, ...(hasJson ? [] : fields)])].map((name) => {
    const all = isSingleValue
      ? [input]
      : branches.map((one) => one.properties?.[name]).filter((one) => one !== undefined)
    const schema = all.length > 1 ? { anyOf: all } : (all[0] ?? STRING)
    const shape = shapeOf(schema, input)
    const required = !isOptional && name !== uploadFieldOf(route) && objects.every((one) => one.required.has(name))
    const location = params.includes(name)
      ? { in: 'path', required: true, ...(shape.some(isContainer) && { style: 'simple', explode: false }) }
      : { in: 'query', required, ...queryStyleOf(shape) }
    return { name, ...location, schema: embed(schema) }
  })
  const others = fields.filter((name) => !params.includes(name))
  const required =
    !isOptional && (isSingleValue || objects.some((one) => others.some((name) => one.required.has(name))))
  const body = without(params, input, input)
  const json = {
    required,
    content: { 'application/json': { schema: embed(body) }, ...formContentOf(route, body, embed) },
  }
  const upload = { required: true, content: { [BYTES]: { schema: BINARY }, ...uploadContentOf(route) } }
  const isOpen = branches.some((one) => one.additionalProperties)
  const hasFields = !converter.isVoid && (others.length > 0 || fields.length === 0 || isOpen)
  const requestBody = isUpload ? upload : hasJson && hasFields && json
  return { parameters, ...(requestBody && { requestBody }) }
}

function isContainer(branch: Shape[number]): boolean {
  return isObject(branch) || isList(branch)
}

/**
 * OpenAPI allows one style for each parameter, so this is the style that can express every value. It has no style for
 * nested values. APIs that accept the bracket notation declare `deepObject` for them by convention.
 */
function queryStyleOf(shape: Shape): object | undefined {
  const isNested = shape.some((one) => isObject(one) || (isList(one) && one.itemShapes().flat().some(isContainer)))
  return shape.some(isContainer) ? { style: isNested ? 'deepObject' : 'form', explode: true } : undefined
}

/** Returns the schema without the fields that are path parameters. */
function without(params: readonly string[], given: JsonSchema, root: JsonSchema): JsonSchema {
  if (params.length === 0) return given
  const { properties, required = [], ...rest } = resolved(given, root)
  const parts = (rest[unionOf(rest)] as JsonSchema[] | undefined)?.map((one) => without(params, one, root))
  const kept = properties && Object.fromEntries(Object.entries(properties).filter(([name]) => !params.includes(name)))
  const fields = kept && { properties: kept, required: required.filter((name) => !params.includes(name)) }
  return { ...rest, [unionOf(rest)]: parts, ...fields }
}
