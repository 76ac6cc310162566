/** Finds the route of a request, and answers the requests that make no call. */
import { type Inbound, ORIGIN, type RequestHandler } from './adapters/inbound.ts'
import type { ServedRoute } from './provider-check.ts'
import { Problem } from './responses/problem.ts'
import { failure, type Reply } from './responses/replies.ts'
import type { RouteCaller } from './route-caller.ts'
import { RouteTree } from './route-tree.ts'
import { type RoutePath, segmentsOf } from './routes.ts'

export const OPENAPI_PATH = '/openapi.json'
export const OPENAPI_ROUTE: RoutePath = { verb: 'GET', segments: segmentsOf(OPENAPI_PATH) }
const URL_LENGTH_MAX = 8_192

interface RouterOptions {
  /** The gateway's option, without a trailing slash. */
  readonly prefix: string
  /** The OpenAPI document, if the gateway serves it. */
  readonly document: object | undefined
}

export function createRouter(
  routes: readonly ServedRoute[],
  call: RouteCaller,
  options: RouterOptions,
): RequestHandler {
  const { prefix, document } = options
  const tree = new RouteTree(routes)
  let json: string | undefined
  // Only `servers` depends on the request, so it is appended to the text of the rest.
  const documentAt = (base: string): string => {
    json ??= JSON.stringify(document).slice(0, -1)
    return `${json},"servers":${JSON.stringify([{ url: base + prefix || '/' }])}}`
  }
  return (request, mayPass, isRoutedTo) => {
    const isAgreed = (route: RoutePath): boolean => isRoutedTo?.(route, `${prefix}/${route.segments.join('/')}`) ?? true
    const { url, path, search } = targetOf(request, prefix)
    if (document !== undefined && path === OPENAPI_PATH && isAgreed(OPENAPI_ROUTE))
      return Promise.resolve(unrouted(request, url, ['GET'], documentAt))
    const segments = path[0] === '/' ? segmentsOf(path) : []
    const verb = request.method === 'HEAD' ? 'GET' : request.method
    const candidates = tree.find(segments)
    const route = candidates.find((one) => one.verb === verb)
    const isRefused = route !== undefined && !isAgreed(route)
    if (route !== undefined && !isRefused && url.length <= URL_LENGTH_MAX) {
      if (path !== '/' && path.endsWith('/')) return Promise.resolve(withoutTrailingSlash(segments, search))
      return call(request, route, segments, search.slice(1))
    }
    const others = isRefused ? [] : candidates.filter(isAgreed)
    const verbs = others.map((one) => one.verb)
    return verbs.length === 0 && mayPass ? undefined : Promise.resolve(unrouted(request, url, verbs, documentAt))
  }
}

/** `url` has no origin. `path` is the part below the prefix, and is empty if the URL lacks the prefix. */
function targetOf(request: Inbound, prefix: string): { url: string; path: string; search: string } {
  const url = request.url[0] === '/' ? request.url : request.url.replace(ORIGIN, '')
  const at = url.includes('?') ? url.indexOf('?') : url.length
  return { url, path: url.startsWith(prefix) ? url.slice(prefix.length, at) || '/' : '', search: url.slice(at) }
}

/**
 * An access check that compares the exact path misses a path with a trailing slash, so the client must ask again. The
 * location is relative, because a proxy may have removed the start of the path.
 */
function withoutTrailingSlash(segments: readonly string[], search: string): Reply {
  return { status: 308, headers: { location: `../${segments.at(-1)}${search}` } }
}

/**
 * Replies with 414, 404 or 405, to `OPTIONS`, or with the OpenAPI document. `verbs` are the HTTP methods that the path
 * supports.
 */
function unrouted(
  { method, base }: Inbound,
  url: string,
  verbs: readonly string[],
  documentAt: (base: string) => string,
): Reply {
  const detail = `the URL must not be longer than ${URL_LENGTH_MAX} characters`
  if (url.length > URL_LENGTH_MAX) return failure(new Problem(414, 'TOO_LARGE', { detail }))
  if (verbs.length === 0) return failure(new Problem(404, 'NOT_FOUND'))
  const all = [...new Set([...verbs, ...(verbs.includes('GET') ? ['HEAD'] : []), 'OPTIONS'])].sort()
  if (method === 'OPTIONS') return { status: 204, headers: { allow: all.join(', ') } }
  if (!all.includes(method)) return failure(new Problem(405, 'METHOD_NOT_ALLOWED'), { allow: all.join(', ') })
  return { status: 200, headers: { 'content-type': 'application/json' }, body: documentAt(base) }
}
