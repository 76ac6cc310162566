/** Generates the OpenAPI 3.1 document for the routes of a gateway. */

import { tryOrUndefined } from '../../base/errors.ts'
import type { JsonSchema } from '../../base/schemas/json-schema.ts'
import type { Route } from '../routes.ts'
import { Components, OPEN } from './components.ts'
import { requestOf } from './openapi-request.ts'
import { PROBLEM, responsesOf } from './openapi-responses.ts'

/** The `info` object of the OpenAPI document. */
export interface OpenApiInfo {
  readonly title: string
  readonly version: string
  readonly description?: string | undefined
}

export function documentOf(routes: readonly Route[], given: OpenApiInfo): Record<string, unknown> {
  // Configuration libraries return proxies, which `structuredClone` refuses.
  const info: unknown = tryOrUndefined(() => structuredClone(given)) ?? JSON.parse(JSON.stringify(given))
  const components = new Components()
  const problem = components.add('Problem', PROBLEM)
  const byName = Map.groupBy(routes, ({ name }) => name)
  const paths: Record<string, object> = {}
  for (const route of routes) {
    const path = `/${route.segments.join('/').replace(/:(\w+)/g, '{$1}')}`
    const id = byName.get(route.name)?.length === 1 ? route.name : `${route.name}.v${route.contract.version}`
    paths[path] = { ...paths[path], [route.verb.toLowerCase()]: operationOf(route, id, components, problem) }
  }
  return structuredClone({ openapi: '3.1.0', info, paths, components: { schemas: components.toObject() } })
}

function operationOf(route: Route, id: string, components: Components, problem: JsonSchema): object {
  const request = requestOf(route, components.embedder(route.input ?? OPEN, id, 'Input'))
  const output = route.output ?? (route.definition.schemas?.output === undefined ? {} : OPEN)
  const responses = responsesOf(route, components.embedder(output, id, '')(output), problem)
  return { operationId: id, tags: [route.contract.name], ...request, responses }
}
