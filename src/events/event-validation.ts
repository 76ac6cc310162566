/** The option `validate` of `subscribe`: checks each incoming event against the schema in the subscriber's contract. */
import { invalidArgument } from '../base/errors.ts'
import { pathText } from '../base/names.ts'
import { schemaFaults } from '../base/schemas/schema-faults.ts'
import { runSchemaBounded } from '../base/schemas/schema-sample.ts'
import type { ContractEvent } from '../rpc/index.ts'
import type { DeliveryHandler } from './subscriber-types.ts'

/**
 * Returns a handler that passes the schema's output to `handler`. For invalid data it fails like any other handler, so
 * a group with `retries` tries other members, whose contract may accept the data. Throws INVALID_ARGUMENT for an event
 * that is given by name.
 */
export function withValidation(ref: string | ContractEvent, handler: DeliveryHandler): DeliveryHandler {
  if (typeof ref === 'string')
    throw invalidArgument(
      `the option validate needs a schema, but got only the event name '${ref}'; subscribe with a contract, such as Orders.events.placed`,
    )
  const { input } = ref
  if (input === undefined) return handler
  return async (data, event, delivery) => {
    const result = await runSchemaBounded(input, data)
    if (!result.issues) return handler(result.value, event, delivery)
    const [first] = schemaFaults(result.issues)
    const problem = first === undefined ? '' : `: ${pathText('data', first.path)}: ${first.message}`
    throw invalidArgument(`the event '${event}' does not match the schema of this subscriber${problem}`)
  }
}
