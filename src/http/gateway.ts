/**
 * The HTTP gateway. For each request it finds the route, runs the user's `headers` function, parses the input, calls
 * the method, and builds the reply.
 */

import type { IncomingMessage } from 'node:http'
import { systemClock } from '../base/clock.js'
import { invalidInput } from '../base/errors.js'
import { groupBy } from '../base/group-by.js'
import { type HeaderCollection, plainHeaders } from '../base/header-collections.js'
import { describe } from '../base/names.js'
import {
  callable,
  checkOptions,
  checkValue,
  flag,
  msAboveZero,
  mustBe,
  plainOptions,
  type Rules,
} from '../base/options.js'
import type { ShoalNode } from '../index.js'
import { type CallCbOptions, type Contract, isContract, tryHeadersBytes } from '../rpc/index.js'
import { type FastifyPlugin, fastifyPluginOf } from './adapters/fastify.js'
import { fetchOf } from './adapters/fetch.js'
import { type HonoHandler, honoHandlerOf } from './adapters/hono.js'
import { type Inbound, ORIGIN, type RequestHandler, type RouterCheck } from './adapters/inbound.js'
import { type Listener, listenerOf } from './adapters/listener.js'
import { createFaultReporter, createUnfilteredReporter } from './faults.js'
import { readBody } from './input/body.js'
import { tooLarge } from './input/body-bytes.js'
import { withForms } from './input/form-policy.js'
import { type FormsOption, formsRule } from './input/forms-option.js'
import { resolveInexact } from './input/inexact-numbers.js'
import { inputOf } from './input/input.js'
import { truncateTracestate } from './input/tracestate.js'
import { LoopQueue } from './loop-queue.js'
import { documentOf, type OpenApiInfo } from './openapi/openapi.js'
import { badRequest, Problem } from './responses/problem.js'
import { failure, isResponse, type Reply } from './responses/replies.js'
import { Responder } from './responses/responder.js'
import { SharedReplies } from './responses/shared-replies.js'
import { StreamReplies } from './responses/stream-replies.js'
import { bodyBytesRule, matches, type Route, type RoutePath, routesOf, segmentsOf } from './routes.js'
import { sheddingTimeouts } from './shed-routes.js'
import { callWithUpload } from './transfer.js'
import { createProviderCheck } from './unvalidated-routes.js'

type CallHeaders = Readonly<Record<string, string | null | undefined>> | HeaderCollection | Response | undefined

/** The method that a request is about to call. It is the second argument of the option `headers`. */
export interface RequestTarget<Context = unknown> {
  readonly service: string
  readonly method: string
  /** The Node.js request, with its socket and anything that middleware attached. Undefined with `fetch`. */
  readonly incoming: IncomingMessage | undefined
  /**
   * The framework's own object for this request, with everything that plugins and middleware attached: Fastify's
   * `request`, Express's `req` or Hono's `c`. Undefined with `fetch`.
   */
  readonly context: Context
}

/** Options of {@link createGateway}. */
export interface GatewayOptions<Context = unknown> {
  /**
   * Returns the headers to send with the call, typically after authenticating the client. Apart from the trace context
   * and the `Last-Event-ID` of a stream, the client's own headers are not forwarded. To reject the request, throw or
   * return a `Response`. Any other error results in status 500. Values that are `null` or `undefined` are omitted.
   *
   * The function runs before the body is read. Do not read the body of `request`; with `listener` and `fastify` it has none.
   */
  readonly headers?:
    | ((request: Request, target: RequestTarget<Context>) => CallHeaders | PromiseLike<CallHeaders>)
    | undefined
  /**
   * Query parameters that shared routes leave out of their input, such as the token of an `EventSource`, so that they
   * do not prevent the sharing of a feed. A route keeps such a name if the JSON Schema of its input lists it.
   */
  readonly ignoreQuery?: readonly string[] | undefined
  /** Serves the OpenAPI document at `GET /openapi.json`. That route is public: `headers` is not called for it. */
  readonly openapi?: OpenApiInfo | undefined
  /** A path prefix for all routes, such as `/api`. Not needed for the mount path of Express or Fastify. */
  readonly prefix?: string | undefined
  /** The maximum size of a request body, including uploads. Larger bodies get status 413. Default 1 MiB. */
  readonly maxBodyBytes?: number | undefined
  /**
   * How long a JSON or URL-encoded body, or each chunk of a multipart form or an upload, may take to arrive, in ms.
   * Slower requests get status 408. Default 10,000.
   */
  readonly bodyTimeout?: number | undefined
  /**
   * Accepts URL-encoded and multipart HTML forms. A form from a page of another origin gets status 403, unless
   * `origins` lists that origin or `'*'`. By default only upload routes accept forms, and other routes respond with 415.
   */
  readonly forms?: FormsOption
  /** Wait and retry while no instance accepts the call, as stubs do. Default false, which responds with 503. */
  readonly retry?: boolean | undefined
}

/** An HTTP gateway, returned by {@link createGateway}. */
export interface Gateway {
  /**
   * A request listener for `createServer` of `node:http` and for Express's `app.use`. If a body parser has run first,
   * the gateway uses the body that the parser kept. An upload needs the exact bytes: those of `express.raw()`, or a
   * `Buffer` in `req.rawBody`, which NestJS sets with its option `rawBody`.
   */
  readonly listener: Listener
  /**
   * A Fastify plugin: `app.register(gateway.fastify, { prefix: '/api' })`. Register it after the plugins whose hooks it
   * needs. It reads the body itself, so `maxBodyBytes` applies instead of `bodyLimit`. `preSerialization` hooks do not
   * run for its routes, and neither does your error handler for a failed call. In an `onRoute` hook, `route.method` is
   * always an array.
   */
  readonly fastify: FastifyPlugin
  /** A Hono handler: `app.all('/api/*', gateway.hono)`. It also works after middleware that has read the body. */
  readonly hono: HonoHandler
  /** A Fetch API handler for Next.js route handlers, other Fetch API servers and tests. */
  readonly fetch: (request: Request) => Promise<Response>
  /**
   * Returns a new copy of the OpenAPI 3.1 document, which you can extend or write to a file. The document has no
   * security schemes, and does not describe a `Response` from the option `headers`. A named schema becomes a component.
   * Give a method without a result `output: z.void()`, so that the document promises no body.
   *
   * Objects in a query have the style `deepObject`, which OpenAPI defines for one level only. For deeper values, pass
   * `querySerializer: (query) => qs.stringify(query)` to openapi-fetch.
   */
  readonly openapi: (info: OpenApiInfo) => Record<string, unknown>
}

const infoRule = mustBe("an object such as { title: 'Shop', version: '1.2.0' }", (value) => {
  const { title, version } = (value ?? {}) as Partial<OpenApiInfo>
  return typeof title === 'string' && typeof version === 'string'
})
const contractsRule = mustBe('an array of contracts', (value) => Array.isArray(value) && value.every(isContract))
const namesRule = mustBe(
  "an array of names, such as ['token']",
  (value) => Array.isArray(value) && value.every((name) => typeof name === 'string'),
)
const OPTIONS: Rules<GatewayOptions> = {
  headers: callable,
  ignoreQuery: namesRule,
  openapi: infoRule,
  prefix: mustBe("a path such as '/api'", (value) => typeof value === 'string' && /^(\/[\w.~@-]+)*\/?$/.test(value)),
  maxBodyBytes: bodyBytesRule,
  bodyTimeout: msAboveZero(),
  forms: formsRule,
  retry: flag,
}

const OPENAPI_PATH = '/openapi.json'
const OPENAPI_ROUTE: RoutePath = { verb: 'GET', segments: segmentsOf(OPENAPI_PATH) }
const URL_LENGTH_MAX = 8_192
const TRACEPARENT = /^(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}$/

/**
 * Creates an HTTP gateway for those methods of the contracts that have the option `http`. The services can run on any
 * node of the cluster.
 *
 * Throws `INVALID_ARGUMENT` for an invalid option, an invalid route or conflicting routes. Emits the process warning
 * `SHOAL_OPEN_SCHEMA` for schemas that cannot be converted to JSON Schema.
 *
 * @remarks
 * Type conversion needs zod 4.2, arktype 2.1.28, or valibot with `toStandardJsonSchema`. It follows these rules:
 * - An input that is not an object must be the only path parameter or the whole body.
 * - A boolean is `true`, `false`, `1`, `0` or `on`. An unchecked checkbox gives `false` only for a required boolean.
 * - `ids[0]=1&ids[1]=2` is a list, and `ids[]` without `=` is an empty list. Commas separate the items of a list in a
 *   path, and in a query if the items cannot contain a comma. An object in a path is written as `x,1,y,2`.
 * - An empty value stays a string if the field accepts one. Otherwise it becomes `null` or `[]` if the field allows
 *   that. Otherwise an optional field is omitted, but only in a form or in the query of a `GET` request.
 * - The input as a whole selects the branch of a union. Text that fits several types stays a string if it can.
 * - An unknown key inside a field gets status 400, unless the schema keeps unknown keys.
 * - An unknown query parameter of a `DELETE` route also gets status 400.
 * - The text of a parameter or form field is not converted if a `z.preprocess` function receives it.
 * - A multipart part with a JSON media type is parsed, unless its field takes the file or the text itself.
 * - The contents of a `Set` or `Map` are converted only with zod, and only if their schema is not recursive and has no
 *   `id`. The keys of a `Map` stay strings.
 *
 * Clients usually leave `null` and empty lists out of a URL, so send such values in a JSON body. If a JSON object
 * repeats a key, the last value wins.
 *
 * @example
 * ```ts
 * const Orders = defineService('orders', { version: '1.0.0' }, {
 *   get: method({ http: 'GET /orders/:id', input: z.object({ id: z.int() }), output: z.string() }),
 * })
 * const gateway = createGateway(node, [Orders], { openapi: { title: 'Shop', version: '1.0.0' } })
 * createServer(gateway.listener).listen(3000)
 * ```
 */
export function createGateway<Context = unknown>(
  node: ShoalNode,
  contracts: readonly Contract[],
  given: GatewayOptions<Context> = {},
): Gateway {
  const options = checkOptions('createGateway', plainOptions(given, OPTIONS), OPTIONS)
  const routes = routesOf(checkValue('contracts', contracts, contractsRule)).map((one) => withForms(one, options.forms))
  const taken = options.openapi && routes.find(({ segments }) => `/${segments}` === OPENAPI_PATH)
  if (taken) throw invalidInput(`'${taken.route}' of ${taken.name} conflicts with the option openapi; change the route`)
  warnOfOpenSchemas(routes, options as GatewayOptions)
  const oneWay = routes.find(({ definition }) => definition.kind === 'method' && definition.timeout === 0)
  if (oneWay) throw invalidInput(`'${oneWay.route}' has timeout: 0, which would hide its errors; set a timeout above 0`)
  const prefix = options.prefix?.replace(/\/$/, '') ?? ''
  const handle = createRequestHandler(node, routes, { ...options, prefix } as GatewayOptions)
  const openapi: Gateway['openapi'] = (info) => ({
    ...documentOf(routes, checkValue('info', info, infoRule)),
    servers: [{ url: prefix || '/' }],
  })
  const paths = options.openapi ? [OPENAPI_ROUTE, ...routes] : routes
  const [fastify, hono] = [fastifyPluginOf(handle, paths, prefix), honoHandlerOf(handle, paths)]
  return { listener: listenerOf(handle), fastify, hono, fetch: fetchOf(handle), openapi }
}

function warnOfOpenSchemas(routes: readonly Route[], { openapi, ignoreQuery }: GatewayOptions): void {
  const sides = openapi ? (['input', 'output'] as const) : (['input'] as const)
  const openOf = (route: Route) => sides.filter((side) => route.definition.schemas?.[side] && !route[side])
  const open = routes.flatMap((route) => openOf(route).map((side) => `${side} of ${route.name}`)).join(', ')
  if (open === '') return
  const dropsFields = Array.isArray(ignoreQuery) && routes.some((one) => one.shared && openOf(one).includes('input'))
  process.emitWarning(
    `no JSON Schema for ${open}, so OpenAPI shows untyped objects and path and query values stay strings` +
      `${dropsFields ? ', and ignoreQuery also drops the fields that such a schema lists' : ''}; ` +
      'use a schema library that supports Standard JSON Schema',
    { code: 'SHOAL_OPEN_SCHEMA' },
  )
}

function createRequestHandler(node: ShoalNode, routes: readonly Route[], options: GatewayOptions): RequestHandler {
  const { maxBodyBytes = 1_048_576, bodyTimeout: timeoutMs = 10_000, prefix = '', retry, ignoreQuery } = options
  const byLength = groupBy(routes, ({ segments }) => segments.length)
  const document = options.openapi && documentOf(routes, options.openapi)
  const streams = new StreamReplies(node)
  const loopQueue = new LoopQueue({ clock: systemClock, timeoutOf: sheddingTimeouts(node) })
  const checkProviders = createProviderCheck(node)
  const responderContext = {
    // A script that only writes the OpenAPI document has no node, so the node is not used before the first request.
    get nodeName(): string {
      return node.name
    },
    reportFault: createFaultReporter(node),
    reportUnfiltered: createUnfilteredReporter(node),
  }
  const feeds = new SharedReplies(node, responderContext)

  const call = async (request: Inbound, route: Route, segments: string[], query: string): Promise<Reply | Response> => {
    const { contract, method, definition } = route
    const limits = { bytesMax: route.maxBodyBytes ?? maxBodyBytes, timeoutMs }
    const responder = new Responder(responderContext, route, request)
    loopQueue.recordRequest()
    try {
      if (Number(request.header('content-length')) > limits.bytesMax) throw tooLarge(limits)
      const target = { service: contract.name, method, incoming: request.incoming, context: request.context }
      const own = options.headers && (await options.headers(request.request(), target))
      if (isResponse(own)) return responder.ofError(own)
      const { body, upload, mayBeInexact } = await readBody(request, route, limits)
      const merged = inputOf(route, { segments, query, body, ignoreQuery })
      const checked = mayBeInexact ? await resolveInexact(definition.schemas?.input, merged) : { value: merged }
      if ('refusal' in checked) throw badRequest(checked.refusal)
      const input = checked.value
      const args = upload === undefined ? [input] : [input, upload]
      const callOptions: CallCbOptions = {
        signal: request.signal,
        headers: headersOf(request, plainHeaders(own)),
        retry,
        onReplyMetadata: responder.handleMetadata,
      }
      const queued = loopQueue.wait(route)
      if (queued !== undefined) await queued
      checkProviders(route)
      responder.isCalled = true
      if (definition.kind === 'method' && upload === undefined)
        return responder.ofResult(await node.callCb(contract, method, args, callOptions))
      const planned = { route, args, options: callOptions }
      if (definition.kind === 'method') return responder.ofResult(await callWithUpload(node, planned))
      if (route.shared) return await feeds.reply(request, planned)
      return responder.ofStream(await streams.reply(request, planned, responder))
    } catch (error) {
      return responder.ofError(error)
    }
  }

  /**
   * Replies to a request that makes no call: with 414, 404 or 405, to `OPTIONS`, or with the OpenAPI document. `verbs`
   * are the HTTP methods that the path supports.
   */
  const unrouted = ({ method, base }: Inbound, url: string, verbs: readonly string[]): Reply => {
    const detail = `the URL must not be longer than ${URL_LENGTH_MAX} characters`
    if (url.length > URL_LENGTH_MAX) return failure(new Problem(414, 'TOO_LARGE', { detail }))
    if (verbs.length === 0) return failure(new Problem(404, 'NOT_FOUND'))
    const all = [...new Set([...verbs, ...(verbs.includes('GET') ? ['HEAD'] : []), 'OPTIONS'])].sort()
    if (method === 'OPTIONS') return { status: 204, headers: { allow: all.join(', ') } }
    if (!all.includes(method)) return failure(new Problem(405, 'METHOD_NOT_ALLOWED'), { allow: all.join(', ') })
    const body = JSON.stringify({ ...document, servers: [{ url: base + prefix || '/' }] })
    return { status: 200, headers: { 'content-type': 'application/json' }, body }
  }

  const isAgreed = (route: RoutePath, isRoutedTo: RouterCheck | undefined): boolean =>
    isRoutedTo?.(route, `${prefix}/${route.segments.join('/')}`) ?? true

  return (request, mayPass, isRoutedTo) => {
    const url = request.url[0] === '/' ? request.url : request.url.replace(ORIGIN, '')
    const at = url.includes('?') ? url.indexOf('?') : url.length
    const path = url.startsWith(prefix) ? url.slice(prefix.length, at) || '/' : ''
    if (document !== undefined && path === OPENAPI_PATH && isAgreed(OPENAPI_ROUTE, isRoutedTo))
      return Promise.resolve(unrouted(request, url, ['GET']))
    const segments = path[0] === '/' ? segmentsOf(path) : []
    const verb = request.method === 'HEAD' ? 'GET' : request.method
    const candidates = byLength.get(segments.length) ?? []
    const route = candidates.find((one) => one.verb === verb && matches(one, segments))
    const isRefused = route !== undefined && !isAgreed(route, isRoutedTo)
    if (route !== undefined && !isRefused && url.length <= URL_LENGTH_MAX)
      return call(request, route, segments, url.slice(at + 1))
    const others = isRefused ? [] : candidates.filter((one) => matches(one, segments) && isAgreed(one, isRoutedTo))
    const verbs = others.map((one) => one.verb)
    return verbs.length === 0 && mayPass ? undefined : Promise.resolve(unrouted(request, url, verbs))
  }
}

function headersOf(request: Inbound, own: Exclude<CallHeaders, Response>): Record<string, string> | undefined {
  const parent = request.header('traceparent')
  if (own === undefined && parent === undefined) return undefined
  // A result such as `false` may be meant to reject the request, so it must not be treated as "no headers".
  if (own !== undefined && Object.prototype.toString.call(own) !== '[object Object]')
    throw new TypeError(`headers must return a plain object of strings, or throw a Response, got ${describe(own)}`)
  const headers: Record<string, string> = {}
  const state = truncateTracestate(request.header('tracestate') ?? '')
  if (parent !== undefined && TRACEPARENT.test(parent) && !own?.['traceparent'])
    Object.assign(headers, { traceparent: parent }, state !== '' && { tracestate: state })
  for (const [name, value] of Object.entries(own ?? {})) {
    if (typeof value === 'string') headers[name] = value
    else if (value != null) throw new TypeError(`header '${name}' must be a string, got ${describe(value)}`)
  }
  if (tryHeadersBytes(headers) === undefined) throw new Problem(431, 'TOO_LARGE')
  return headers
}
