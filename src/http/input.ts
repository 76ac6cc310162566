/**
 * Builds the arguments of a call from the path, query and body of a request. All functions throw a `Problem` for
 * invalid input.
 */
import { assertSafe } from './body.js'
import { badRequest } from './problem.js'
import type { Route } from './routes.js'

type Fields = Record<string, unknown>

/** Merges the input fields. Path parameters take precedence over the body, and the body over the query. */
export function inputOf(route: Route, segments: readonly string[], query: string, body: unknown): unknown {
  const { converter, params, isSingleValue } = route
  const path: Fields = {}
  for (const param of params) path[param] = decode(segments[route.segments.indexOf(`:${param}`)] as string)
  if (isSingleValue && params.length > 0) return converter.convert(path[params[0] as string], true)
  if (isSingleValue || (body !== undefined && !isFields(body))) {
    if (params.length > 0) throw badRequest('the body must be a JSON object')
    return converter.convert(body, false)
  }
  const texts = converter.convert(query === '' ? path : Object.assign(fieldsOf(query), path), true) as Fields
  if (body === undefined) return texts
  const input = converter.convert(body, false) as Fields
  for (const key of Object.keys(texts))
    if (Object.hasOwn(path, key) || !Object.hasOwn(input, key)) input[key] = texts[key]
  return input
}

/** Parses a query string. It supports values as `a=1`, lists as `a=1&a=2` or `a[]=1`, and objects as `a[b]=1`. */
function fieldsOf(query: string): Fields {
  const fields: Fields = Object.create(null)
  // The query ends at `#`, as it does for `URL`, so that the call gets the same query that `headers` has checked.
  for (const pair of query.replace(/#.*/s, '').replaceAll('+', ' ').split('&')) {
    if (pair === '') continue
    const at = pair.includes('=') ? pair.indexOf('=') : pair.length
    const [name, value] = [decode(pair.slice(0, at)), decode(pair.slice(at + 1))]
    const [, outer = name, inner] = /^([^[]+)(?:\[([^[\]]+)\])?(?:\[\])?$/.exec(name) ?? []
    if (inner !== undefined) fields[outer] ??= Object.create(null)
    const [into, key] = inner === undefined ? [fields, outer] : [fields[outer], inner]
    if (!isFields(into) || isFields(into[key]))
      throw badRequest('the query uses the same name for a string and for an object')
    const before = into[key]
    if (Array.isArray(before)) before.push(value)
    else into[key] = before === undefined ? value : [before, value]
  }
  return assertSafe(fields, 0)
}

function decode(text: string): string {
  try {
    return text.includes('%') ? decodeURIComponent(text) : text
  } catch {
    throw badRequest('the URL contains a percent-encoded sequence that is not valid UTF-8')
  }
}

function isFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}
