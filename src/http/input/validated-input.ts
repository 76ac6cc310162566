/** Validates the input of a route for a provider that does not have the contract. */
import { listedFields } from '../../base/listed-fields.js'
import { schemaFaults } from '../../base/schema-faults.js'
import type { ShoalNode } from '../../index.js'
import { badRequest, Problem } from '../responses/problem.js'
import type { Route } from '../routes.js'

/**
 * Resolves with the listed fields, without the schema's defaults and transforms, because the handler may run the schema
 * too. Rejects with a `Problem`, or with the error of a check.
 */
export async function validatedInput(node: ShoalNode, route: Route, input: unknown): Promise<unknown> {
  const schema = route.definition.schemas?.input
  if (schema === undefined) return input
  const listed = await listedFields(schema, input)
  if (listed.kind === 'listed') return listed.value
  // The provider may turn out to have the contract, and a check that reads its call passes only there.
  if (node.getInstances(route.contract.name).length === 0) throw new Problem(503, 'NO_INSTANCES')
  if (listed.kind === 'threw') throw listed.error
  if (listed.kind === 'invalid') throw new Problem(400, 'INVALID_ARGUMENT', { issues: schemaFaults(listed.issues) })
  throw badRequest('the unknown fields of the input cannot be removed; send only the fields that the route lists')
}
