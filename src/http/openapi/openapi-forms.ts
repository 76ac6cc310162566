/** Describes the forms that a route accepts, as media types of its OpenAPI request body. */

import { branchesOf, type JsonSchema, resolved, typesOf, unionOf } from '../../base/schemas/json-schema.ts'
import { MULTIPART, URL_ENCODED } from '../input/body.ts'
import { isFileHead } from '../input/forms.ts'
import { fieldsOf, NATIVE } from '../json-schema.ts'
import type { Route } from '../routes.ts'
import { BINARY, type Embed } from './components.ts'

const DEEP_OBJECT = { style: 'deepObject', explode: true }

/** Returns the form media types of an ordinary route. `body` is the schema of its JSON body. */
export function formContentOf(route: Route, body: JsonSchema, embed: Embed): object {
  if (!route.forms || route.isSingleValue) return {}
  const root = route.input ?? body
  const fields = fieldsOf(body, root)
  const texts = fields.filter(([, schema]) => binaryOf(schema, root) === undefined)
  // Without this, a client would send an object as JSON text, or as fields without the object's name.
  const objects = texts.filter(([, schema]) => valuesIn(schema, root).some((one) => typesOf(one).includes('object')))
  const encoding = objects.length > 0 && { encoding: Object.fromEntries(objects.map(([name]) => [name, DEEP_OBJECT])) }
  if (texts.length < fields.length) return { [MULTIPART]: { schema: embed(withBinaries(body, root)), ...encoding } }
  return { [URL_ENCODED]: { schema: embed(body), ...encoding }, [MULTIPART]: { schema: embed(body), ...encoding } }
}

/** Returns the form media type of an upload route. The other input fields are documented as query parameters. */
export function uploadContentOf(route: Route): object {
  if (route.forms === 'raw') return { [MULTIPART]: { schema: { type: 'object' } } }
  if (!route.forms) return {}
  const field = uploadFieldOf(route) ?? 'file'
  return { [MULTIPART]: { schema: { type: 'object', properties: { [field]: BINARY }, required: [field] } } }
}

/** Returns the input field of an upload route that receives the name and media type of a form's file. */
export function uploadFieldOf({ input = {}, definition, forms }: Route): string | undefined {
  if (!definition.schemas?.upload || !forms || forms === 'raw') return undefined
  return fieldsOf(input).find(([, schema]) => branchesOf(schema, input).some(isFileHead))?.[0]
}

/** Returns a copy of an object schema in which the fields that take files are binary parts. */
function withBinaries(given: JsonSchema, root: JsonSchema): JsonSchema {
  const schema = resolved(given, root)
  const parts = (schema[unionOf(schema)] as JsonSchema[] | undefined)?.map((one) => withBinaries(one, root))
  const fields = Object.entries(schema.properties ?? {}).map(([name, one]) => [name, binaryOf(one, root) ?? one])
  return { ...schema, [unionOf(schema)]: parts, ...(schema.properties && { properties: Object.fromEntries(fields) }) }
}

/** Returns the multipart schema of a field that takes a file or a list of files, and otherwise `undefined`. */
function binaryOf(field: JsonSchema, root: JsonSchema): JsonSchema | undefined {
  const isBytes = (schema: JsonSchema | undefined): boolean =>
    branchesOf(schema, root).some((one) => one[NATIVE] === 'bytes')
  const isFile = (one: JsonSchema): boolean => isBytes(one) || isBytes(one.properties?.['bytes'])
  if (branchesOf(field, root).some(isFile)) return BINARY
  return valuesIn(field, root).some(isFile) ? { type: 'array', items: BINARY } : undefined
}

/** Returns the branches of a field, with each list replaced by the branches of its items. */
function valuesIn(field: JsonSchema, root: JsonSchema): JsonSchema[] {
  return branchesOf(field, root).flatMap((one) => (one.items === undefined ? [one] : branchesOf(one.items, root)))
}
