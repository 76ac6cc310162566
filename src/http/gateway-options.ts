/** The options of `createGateway`, and the rules that validate them. */
import type { IncomingMessage } from 'node:http'
import type { HeaderCollection } from '../base/header-collections.ts'
import { callable, flag, msAboveZero, mustBe, type Rule, type Rules } from '../base/options.ts'
import { type FormsOption, formsRule } from './input/forms-option.ts'
import type { OpenApiInfo } from './openapi/openapi.ts'
import { bodyBytesRule } from './routes.ts'

export type CallHeaders = Readonly<Record<string, string | null | undefined>> | HeaderCollection | Response | undefined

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

export const infoRule: Rule = mustBe("an object such as { title: 'Shop', version: '1.2.0' }", (value) => {
  const { title, version } = (value ?? {}) as Partial<OpenApiInfo>
  return typeof title === 'string' && typeof version === 'string'
})
const namesRule = mustBe(
  "an array of names, such as ['token']",
  (value) => Array.isArray(value) && value.every((name) => typeof name === 'string'),
)
export const OPTIONS: Rules<GatewayOptions> = {
  headers: callable,
  ignoreQuery: namesRule,
  openapi: infoRule,
  prefix: mustBe("a path such as '/api'", (value) => typeof value === 'string' && /^(\/[\w.~@-]+)*\/?$/.test(value)),
  maxBodyBytes: bodyBytesRule,
  bodyTimeout: msAboveZero(),
  forms: formsRule,
  retry: flag,
}
