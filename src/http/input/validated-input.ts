/** Validates the input of a route for a provider that does not have the contract. */
import { listedFields } from '../../base/schemas/listed-fields.ts'
import { schemaFaults } from '../../base/schemas/schema-faults.ts'
import type { ShoalNode } from '../../index.ts'
import type { ServedRoute } from '../provider-check.ts'
import { badRequest, Problem } from '../responses/problem.ts'

/** About as long as the retries of a stub last. */
const WAIT_MS_MAX = 10_000

/**
 * Resolves with the listed fields, without the schema's defaults and transforms, because the handler may run the schema
 * too. Rejects with a `Problem`, or with the error of a check.
 */
export async function validatedInput(
  node: ShoalNode,
  route: ServedRoute,
  input: unknown,
  { retry, signal }: { readonly retry: boolean | undefined; readonly signal: AbortSignal },
): Promise<unknown> {
  const schema = route.definition.schemas?.input
  if (schema === undefined) return input
  if (retry === true && node.getInstances(route.contract.name).length === 0) {
    const timeout = Math.min(route.definition.timeout ?? WAIT_MS_MAX, WAIT_MS_MAX)
    await node.waitForServices([route.contract.name], { timeout, signal }).catch(() => {
      throw new Problem(503, 'NO_INSTANCES')
    })
    if (!route.mayLackContract()) return input
  }
  const listed = await listedFields(schema, input)
  if (listed.kind === 'listed') return listed.value
  // The provider may turn out to have the contract, and a check that reads its call passes only there.
  if (node.getInstances(route.contract.name).length === 0) throw new Problem(503, 'NO_INSTANCES')
  if (listed.kind === 'threw') throw listed.error
  if (listed.kind === 'invalid') throw new Problem(400, 'INVALID_ARGUMENT', { issues: schemaFaults(listed.issues) })
  throw badRequest('the unknown fields of the input cannot be removed; send only the fields that the route lists')
}
