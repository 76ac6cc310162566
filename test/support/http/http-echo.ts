/** A gateway in virtual time whose handlers record the input that they receive. */
import { createGateway } from '../../../src/http/index.ts'
import { defineService, method, type StandardSchemaV1 } from '../../../src/index.ts'
import type { TestNetwork } from '../../../src/testing/index.ts'

export interface Parameter {
  readonly name: string
  readonly in: string
  readonly required: boolean
  readonly style?: string
  readonly explode?: boolean
}

export interface Operation {
  readonly parameters: readonly Parameter[]
  readonly requestBody?: { readonly required: boolean }
}

export interface Echo {
  /** The paths of the OpenAPI document. */
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>
  /** The input of each call that reached a handler. */
  readonly received: unknown[]
  readonly fetch: (request: Request) => Promise<Response>
}

let services = 0

/** Provides one method for each route, with the given input schema. */
export async function startEcho(
  net: TestNetwork,
  inputs: Readonly<Record<string, StandardSchemaV1 | undefined>>,
): Promise<Echo> {
  const methods = Object.entries(inputs).map(([http, input], at) => [
    `echo${at}`,
    input === undefined ? method({ http }) : method({ http, input }),
  ])
  const contract = defineService(`echo${services++}`, { version: '1.0.0' }, Object.fromEntries(methods))
  const received: unknown[] = []
  const record = (input: unknown): void => void received.push(input)
  const node = await net.node({ name: contract.name })
  await net.run(node.provide(contract, Object.fromEntries(methods.map(([name]) => [name, record]))))
  const gateway = createGateway(node, [contract])
  const { paths } = gateway.openapi({ title: 'Echo', version: '1.0.0' }) as Pick<Echo, 'paths'>
  return { paths, received, fetch: (request) => net.run(gateway.fetch(request)) }
}
