/** Removes the unlisted fields of a result whose provider may lack the contract, where a JSON Schema is not enough. */

import { tryOrUndefined } from '../base/errors.ts'
import { pathText } from '../base/names.ts'
import { arktypeFiltersOf } from '../base/schemas/arktype-filters.ts'
import { listedFieldsSync, withOutputFields } from '../base/schemas/listed-fields.ts'
import { type Filter, outputFilterOf } from '../base/schemas/listed-output.ts'
import { schemaFaults } from '../base/schemas/schema-faults.ts'
import { runOnSentForm } from '../base/schemas/sent-form.ts'
import type { StandardSchemaV1 } from '../rpc/index.ts'
import { jsonSchemaOf } from './json-schema.ts'
import type { Route } from './routes.ts'

export function uncheckedFilterOf(schema: StandardSchemaV1, route: Route): Filter {
  return route.output === undefined ? schemaFilterOf(schema, route.name) : bothSidesOf(schema, route)
}

/**
 * The output side of a JSON Schema is open at a transform, so the input side lists the fields there. But a result may
 * have passed the transform, in a provider with the contract or in a handler that runs the schema. Only a run of the
 * schema tells these apart, and shows which fields the transform adds. The filter throws if that run is asynchronous.
 */
function bothSidesOf(schema: StandardSchemaV1, { listedOutput, name }: Route): Filter {
  const listedInput = arktypeFiltersOf(schema)?.input ?? outputFilterOf(jsonSchemaOf(schema, 'input'))
  return (value) => {
    const listed = listedOutput(value)
    const kept = listedInput(listed)
    if (kept === listed) return listed
    const run = tryOrUndefined(() => runOnSentForm(schema, kept))
    if (run === undefined) return listed
    const { outcome } = run
    if (outcome === undefined)
      throw new TypeError(
        `the unlisted fields of ${name} cannot be removed, because its output is asynchronous and has a transform; ` +
          'do that work in the handler, and let output only list the fields of the result',
      )
    // A result that the schema refuses may be the output of its transform, whose fields nothing lists.
    return outcome.issues ? listed : withOutputFields(listed, kept, outcome.value)
  }
}

/** Without a JSON Schema, only a run of the schema shows which fields it lists. The filter throws if that fails. */
function schemaFilterOf(schema: StandardSchemaV1, name: string): Filter {
  const fail = (why: string, fix: string): Error =>
    new TypeError(
      `the unlisted fields of ${name} cannot be removed, because its output has no JSON Schema and ${why}; ${fix}, ` +
        'or use a schema with Standard JSON Schema, such as zod 4 or toStandardJsonSchema of valibot',
    )
  return (value) => {
    if (typeof value !== 'object' || value === null) return value
    const listed = listedFieldsSync(schema, value)
    if (listed.kind === 'listed') return listed.value
    if (listed.kind === 'async') throw fail('is asynchronous', 'move the asynchronous check into the handler')
    if (listed.kind === 'irreducible') throw fail('renames fields or generates values', 'do that in the handler')
    const [{ path = [], message = 'invalid' } = {}] = schemaFaults(listed.issues)
    throw fail(`refuses ${pathText('result', path)} (${message})`, 'make the schema accept what the handler returns')
  }
}
