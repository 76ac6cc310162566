/** Builds the input of a call from the path, query and body of a request. Throws a `Problem` for invalid input. */

import { badRequest } from '../responses/problem.ts'
import type { Route } from '../routes.ts'
import { isFields } from './converter.ts'
import { FORM, GET_QUERY, Param, QUERY, quote } from './param-tree.ts'
import { Form, pairsOf, paramsOf, pathParamOf } from './params.ts'

interface RequestParts {
  readonly segments: readonly string[]
  readonly query: string
  /** The gateway's option `ignoreQuery`. */
  readonly ignoreQuery?: readonly string[] | undefined
  readonly body: unknown
}

/**
 * Merges the fields of the input. Path parameters take precedence over the body, and the body over the query. The fields
 * are converted only after the merge, because a field from one part can select the union branch for the others. `body`
 * is parsed JSON, a `Form` or `undefined`.
 */
export function inputOf(route: Route, parts: RequestParts): unknown {
  const { segments, query, body, ignoreQuery } = parts
  const { converter, params, isSingleValue, verb } = route
  if (verb === 'DELETE') checkQueryNames(route, query)
  const path = params.map((name) => pathParamOf(name, segments[route.segments.indexOf(`:${name}`)] as string))
  if (isSingleValue && path.length > 0) return convert(route, path[0])
  const form = body instanceof Form ? body.pairs : undefined
  const json = form === undefined ? body : undefined
  if (isSingleValue && form !== undefined) throw badRequest('the body must be JSON, because the input is not an object')
  if (isSingleValue || (json !== undefined && !isFields(json))) {
    if (path.length > 0) throw badRequest('the body must be a JSON object')
    return convert(route, json)
  }
  if (json !== undefined && query === '' && path.length === 0 && !converter.isVoid) return convert(route, json)

  const fromQuery = queryParamsOf(route, query, ignoreQuery)
  const fromBody = form ? [...(paramsOf(form, FORM, converter.literalNames).members ?? [])] : Object.entries(json ?? {})
  // Many clients post `{}` to a route that takes no input.
  const hasBody = converter.isVoid ? fromBody.length > 0 : body !== undefined
  if (!hasBody && path.length === 0 && converter.isAbsent(fromQuery)) return undefined

  const input = form === undefined ? fromQuery : new Param('', FORM)
  input.members = fromQuery.members ?? new Map()
  for (const [name, value] of fromBody) input.members.set(name, value)
  for (const param of path) input.members.set(param.name, param)
  return convert(route, input)
}

function queryParamsOf({ verb, converter, shared }: Route, query: string, ignoreQuery: readonly string[] = []): Param {
  // The query ends at `#`, as it does for `URL`, so that the call gets the same query that `headers` has checked.
  const pairs = query === '' ? [] : pairsOf(query.replace(/#.*/s, ''))
  const kept = shared ? pairs.filter(([name]) => !ignoreQuery.includes(name) || converter.lists(name)) : pairs
  return paramsOf(kept, verb === 'GET' ? GET_QUERY : QUERY, converter.literalNames)
}

/** Refuses a parameter that the schema does not declare. A misspelled filter could otherwise delete everything. */
function checkQueryNames(route: Route, query: string): void {
  for (const name of queryParamsOf(route, query).members?.keys() ?? [])
    if (route.isSingleValue || route.converter.isUnknownField(name))
      throw badRequest(
        `the query parameter ${quote(name)} is unknown; correct or remove it, or add it to the input schema of the route`,
      )
}

function convert({ converter }: Route, given: unknown): unknown {
  const { value, refusal } = converter.convert(given)
  if (refusal !== undefined) throw badRequest(refusal)
  return value
}
