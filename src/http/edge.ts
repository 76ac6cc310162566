/** The way of a request from outside to a call: its route, the user's `headers`, its input, the call, the reply. */
import type { IncomingMessage } from 'node:http'
import { invalidInput, isRpcError } from '../base/errors.js'
import { describe, messageOf } from '../base/names.js'
import { callable, checkOptions, checkValue, flag, msAboveZero, mustBe, type Rules } from '../base/options.js'
import type { ShoalNode } from '../node/shoal-node.js'
import { type CallCbOptions, type Contract, isContract, tryHeadersBytes } from '../rpc/index.js'
import { inputOf, readJson, tooLarge, uploadOf } from './input.js'
import { documentOf, type OpenApiInfo } from './openapi.js'
import { Problem, problemOfCall } from './problem.js'
import { type Reply, replyOf, streamReplyOf } from './replies.js'
import { bodyBytesRule, groupBy, matches, type Route, routesOf, segmentsOf } from './routes.js'
import { type Answer, type Asked, fetchOf, type Listener, listenerOf, ORIGIN } from './servers.js'

type GivenHeaders = Readonly<Record<string, string | null | undefined>> | Response | undefined

/** The method that a request is about to call. */
export interface RequestTarget {
  readonly service: string
  readonly method: string
  /** With `listener`: the request of Node.js, with its socket and with what middleware has put on it. */
  readonly incoming: IncomingMessage | undefined
}

export interface EdgeOptions {
  /**
   * Gives the headers of the call, before the body is read. Of the client's own headers, handlers get only the trace
   * context. A `Response` that is thrown or returned here is the answer. Do not read the body of `request`: with
   * `listener` it has none.
   */
  readonly headers?: ((request: Request, target: RequestTarget) => GivenHeaders | PromiseLike<GivenHeaders>) | undefined
  /** Serves the document at `GET /openapi.json`, to everybody. */
  readonly openapi?: OpenApiInfo | undefined
  /** The path before all routes, such as `/api`. Express takes away by itself the path at which the edge is mounted. */
  readonly prefix?: string | undefined
  /** A longer body is answered with 413. Default 1 MiB. */
  readonly maxBodyBytes?: number | undefined
  /** Milliseconds for a JSON body to arrive, and for each chunk of an upload; then 408. Default 10,000. */
  readonly bodyTimeout?: number | undefined
  /** Wait and retry while no instance takes a call, as `remote` does. Default false: 503 at once. */
  readonly retry?: boolean | undefined
}

export interface Edge {
  /** For `createServer` of `node:http`, `app.use` of Express, and `app.all` of Fastify. */
  readonly listener: Listener
  /** For Hono, route handlers of Next.js, and tests. */
  readonly fetch: (request: Request) => Promise<Response>
  /** A new copy of the OpenAPI 3.1 document, to write to a file or to add to. */
  readonly openapi: (info: OpenApiInfo) => Record<string, unknown>
}

const infoRule = mustBe("an object such as { title: 'Shop', version: '1.2.0' }", (value) => {
  const { title, version } = (value ?? {}) as Partial<OpenApiInfo>
  return typeof title === 'string' && typeof version === 'string'
})
const contractsRule = mustBe('an array of contracts', (value) => Array.isArray(value) && value.every(isContract))
const OPTIONS: Rules<EdgeOptions> = {
  headers: callable,
  openapi: infoRule,
  prefix: mustBe("a path such as '/api'", (value) => typeof value === 'string' && /^(\/[\w.~@-]+)*\/?$/.test(value)),
  maxBodyBytes: bodyBytesRule,
  bodyTimeout: msAboveZero(),
  retry: flag,
}

const DOCUMENT = '/openapi.json'
const URL_LENGTH_MAX = 8_192
const TRACEPARENT = /^(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}$/
const TRACESTATE = /^[ -~]{1,512}$/
/** Clients can make `headers` fail as often as they like: it is reported at most this often. */
const FAULT_MS = 10_000

/**
 * Offers those methods of the contracts that say `http`. Throws INVALID_ARGUMENT for an invalid option or route, and for
 * routes that conflict. Schemas that give no JSON Schema are named in a warning of the process.
 */
export function createEdge(node: ShoalNode, contracts: readonly Contract[], options: EdgeOptions = {}): Edge {
  checkOptions('createEdge', options, OPTIONS)
  const routes = routesOf(checkValue('contracts', contracts, contractsRule))
  const taken = options.openapi && routes.find(({ segments }) => `/${segments}` === DOCUMENT)
  if (taken) throw invalidInput(`'${taken.route}' of ${taken.name} conflicts with the option openapi; change the route`)
  const sides = options.openapi ? (['input', 'output'] as const) : (['input'] as const)
  const openOf = (route: Route) => sides.filter((side) => route.described.schemas?.[side] && !route[side])
  const open = routes.flatMap((route) => openOf(route).map((side) => `${side} of ${route.name}`)).join(', ')
  const effect = 'so OpenAPI shows open objects and texts are not converted; use a library with Standard JSON Schema'
  if (open !== '') process.emitWarning(`no JSON Schema for ${open}, ${effect}`, { code: 'SHOAL_OPEN_SCHEMA' })
  const prefix = options.prefix?.replace(/\/$/, '') ?? ''
  const answer = answerOf(node, routes, { ...options, prefix })
  const openapi: Edge['openapi'] = (info) => ({
    ...documentOf(routes, checkValue('info', info, infoRule)),
    servers: [{ url: prefix || '/' }],
  })
  return { listener: listenerOf(answer), fetch: fetchOf(answer), openapi }
}

function answerOf(node: ShoalNode, routes: readonly Route[], options: EdgeOptions): Answer {
  const { maxBodyBytes = 1_048_576, bodyTimeout: timeoutMs = 10_000, prefix = '', retry } = options
  const byLength = groupBy(routes, ({ segments }) => segments.length)
  const document = options.openapi && documentOf(routes, options.openapi)
  let toldAt = Number.NEGATIVE_INFINITY

  const explain = (error: unknown, route: Route, isCalled: boolean): Problem => {
    if (error instanceof Problem) return error
    if (isCalled && isRpcError(error)) return problemOfCall(error, route, node.name)
    if (performance.now() - toldAt >= FAULT_MS) {
      toldAt = performance.now()
      const message = `'${route.route}' was answered with 500: ${messageOf(error, describe(error))}`
      node.report(new Error(message, { cause: error }))
    }
    return new Problem(500, 'INTERNAL', { executed: isCalled ? 'maybe' : 'no' })
  }

  const call = async (asked: Asked, route: Route, segments: string[], query: string): Promise<Reply | Response> => {
    const { contract, method, described, verb } = route
    const limits = { bytesMax: route.maxBodyBytes ?? maxBodyBytes, timeoutMs }
    let isCalled = false
    try {
      if (Number(asked.header('content-length')) > limits.bytesMax) throw tooLarge(limits)
      const target = { service: contract.name, method, incoming: asked.incoming }
      const own = options.headers && (await options.headers(asked.request(), target))
      if (isResponse(own)) return own
      const isUpload = described.schemas?.upload
      const body = verb === 'GET' || isUpload ? undefined : await readJson(asked, limits)
      const input = inputOf(route, segments, query, body)
      const args = isUpload ? [input, uploadOf(asked, limits)] : [input]
      const terms: CallCbOptions = { signal: asked.signal, headers: headersOf(asked, own), retry }
      isCalled = true
      if (described.kind === 'method') return replyOf(route, await node.callCb(contract, method, args, terms))
      const items = node.streamCb(contract, method, args, terms)
      return await streamReplyOf(route, items, asked.header('accept') ?? '', (error) => explain(error, route, true))
    } catch (error) {
      return isResponse(error) ? error : failure(explain(error, route, isCalled))
    }
  }

  /** Answers a request that makes no call: 414, 404, `OPTIONS`, 405, or else the document. `verbs` are those of its path. */
  const unrouted = ({ method, base }: Asked, url: string, verbs: readonly string[]): Reply => {
    const detail = `the URL must have at most ${URL_LENGTH_MAX} characters`
    if (url.length > URL_LENGTH_MAX) return failure(new Problem(414, 'TOO_LARGE', { detail }))
    if (verbs.length === 0) return failure(new Problem(404, 'NOT_FOUND'))
    const all = [...new Set([...verbs, ...(verbs.includes('GET') ? ['HEAD'] : []), 'OPTIONS'])].sort()
    if (method === 'OPTIONS') return { status: 204, headers: { allow: all.join(', ') } }
    if (!all.includes(method)) return failure(new Problem(405, 'METHOD_NOT_ALLOWED'), { allow: all.join(', ') })
    const body = JSON.stringify({ ...document, servers: [{ url: base + prefix || '/' }] })
    return { status: 200, headers: { 'content-type': 'application/json' }, body }
  }

  return (asked, mayPass) => {
    const url = asked.url[0] === '/' ? asked.url : asked.url.replace(ORIGIN, '')
    const at = url.includes('?') ? url.indexOf('?') : url.length
    const path = url.startsWith(prefix) ? url.slice(prefix.length, at) || '/' : ''
    if (document !== undefined && path === DOCUMENT) return Promise.resolve(unrouted(asked, url, ['GET']))
    const segments = path[0] === '/' ? segmentsOf(path) : []
    const verb = asked.method === 'HEAD' ? 'GET' : asked.method
    const candidates = byLength.get(segments.length) ?? []
    const route = candidates.find((one) => one.verb === verb && matches(one, segments))
    if (route !== undefined && url.length <= URL_LENGTH_MAX) return call(asked, route, segments, url.slice(at + 1))
    const verbs = candidates.filter((one) => matches(one, segments)).map((one) => one.verb)
    return verbs.length === 0 && mayPass ? undefined : Promise.resolve(unrouted(asked, url, verbs))
  }
}

function failure({ status, headers, json }: Problem, more?: Record<string, string>): Reply {
  return { status, headers: { ...headers, ...more }, body: json }
}

/** Not `instanceof`: some servers replace the global `Response` with a class of their own. */
function isResponse(value: unknown): value is Response {
  return typeof (value as Partial<Response> | undefined)?.arrayBuffer === 'function'
}

function headersOf(asked: Asked, own: Exclude<GivenHeaders, Response>): Record<string, string> | undefined {
  const parent = asked.header('traceparent')
  if (own === undefined && parent === undefined) return undefined
  // `false` may be meant as a refusal, and must not pass as no headers.
  if (own !== undefined && Object.prototype.toString.call(own) !== '[object Object]')
    throw new TypeError(`headers must return a plain object of strings, or throw a Response, got ${describe(own)}`)
  const headers: Record<string, string> = {}
  const state = asked.header('tracestate') ?? ''
  if (parent !== undefined && TRACEPARENT.test(parent) && !own?.['traceparent'])
    Object.assign(headers, { traceparent: parent }, TRACESTATE.test(state) && { tracestate: state })
  for (const [name, value] of Object.entries(own ?? {})) {
    if (typeof value === 'string') headers[name] = value
    else if (value != null) throw new TypeError(`header '${name}' must be a string, got ${describe(value)}`)
  }
  if (tryHeadersBytes(headers) === undefined) throw new Problem(431, 'TOO_LARGE')
  return headers
}
