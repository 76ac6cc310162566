/**
 * Creates the web `Request` that the option `headers` receives from a Node.js server.
 *
 * On Node.js 20, a real `Request` costs almost as much as the rest of the HTTP request, and most `headers` functions
 * only read a header or the URL. A `LazyRequest` answers those reads itself. For everything else it builds a real
 * `Request`, and forwards the symbol-keyed properties in which Node.js keeps the state of a request. The built-in
 * methods, `new Request(request)` and `fetch(request)` therefore accept it.
 *
 * Node.js 24 keeps that state in private fields, which cannot be forwarded. A check on first use detects this, and the
 * gateway then builds a real `Request` each time.
 */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { tryOrUndefined } from '../../base/errors.js'
import { badRequest } from '../responses/problem.js'
import { ORIGIN } from './inbound.js'

/** What a request is built from, and the real `Request` once it has been built. */
interface Source {
  readonly method: string
  readonly url: string
  readonly fields: IncomingHttpHeaders
  real: Request | undefined
}

/** The keys are symbols and not private fields, so that a library can wrap the request in a `Proxy`. */
const SOURCE = Symbol('source')
const HEADERS = Symbol('headers')
const COMMON_HEADER_NAME = /^[\w-]+$/

class LazyRequest {
  readonly [SOURCE]: Source
  readonly [HEADERS]: LazyHeaders

  constructor(source: Source) {
    this[SOURCE] = source
    this[HEADERS] = new LazyHeaders(source)
  }

  get method(): string {
    return this[SOURCE].method
  }

  get url(): string {
    return new URL(this[SOURCE].url).href
  }

  get headers(): LazyHeaders {
    return this[HEADERS]
  }
}

class LazyHeaders {
  readonly [SOURCE]: Source

  constructor(source: Source) {
    this[SOURCE] = source
  }

  /** Reads from the real `Request` once it exists, because its headers may have been changed. */
  get(name: string): string | null {
    const source = this[SOURCE]
    if (source.real !== undefined || typeof name !== 'string' || !COMMON_HEADER_NAME.test(name))
      return realOf(source).headers.get(name)
    const key = name.toLowerCase()
    return Object.hasOwn(source.fields, key) ? String(source.fields[key]) : null
  }

  has(name: string): boolean {
    return this.get(name) !== null
  }
}

/** The global class that `LazyRequest` inherits from. Some servers replace the global after this module has loaded. */
let parent: typeof Request | undefined
let isLazySupported = false
/** The most recent origin that was found to be valid. */
let validOrigin = 'http://localhost'

/** Throws a `Problem` with status 400 if the `Host` header is malformed. `path` includes the query string. */
export function requestOf({ method = 'GET', headers, socket }: IncomingMessage, path: string): Request {
  const scheme = 'encrypted' in socket ? 'https' : 'http'
  const origin = `${scheme}://${headers.host ?? headers[':authority'] ?? 'localhost'}`
  if (origin !== validOrigin) {
    // A Host header such as `a/public?` must not change the path that `headers` checks.
    const authority = ORIGIN.exec(origin)?.[0] ?? ''
    if (authority.includes('@') || tryOrUndefined(() => new URL(`${authority}/`)) === undefined)
      throw badRequest('the Host header is malformed')
    validOrigin = authority
  }
  if (parent !== Request) {
    parent = Request
    isLazySupported = inheritFromBuiltIns()
  }
  const source: Source = { method, url: validOrigin + path, fields: headers, real: undefined }
  return isLazySupported ? (new LazyRequest(source) as unknown as Request) : realOf(source)
}

function realOf(source: Source): Request {
  if (source.real !== undefined) return source.real
  const { method, url, fields } = source
  try {
    const request = new Request(url, { method })
    for (const name in fields) if (name[0] !== ':') request.headers.append(name, String(fields[name]))
    source.real = request
    return request
  } catch {
    throw badRequest('a header of the request is malformed')
  }
}

/** Makes the lazy classes subclasses of the built-in ones. Returns whether the runtime accepts them as such. */
function inheritFromBuiltIns(): boolean {
  const source: Source = { method: 'PUT', url: 'http://localhost/', fields: { accept: 'text/plain' }, real: undefined }
  const sample = new Request(source.url)
  for (const key of Object.getOwnPropertySymbols(sample))
    Object.defineProperty(LazyRequest.prototype, key, {
      configurable: true,
      get(this: LazyRequest) {
        return this[SOURCE] && Reflect.get(realOf(this[SOURCE]), key)
      },
    })
  for (const key of Reflect.ownKeys(Headers.prototype)) {
    const member: unknown = Object.getOwnPropertyDescriptor(Headers.prototype, key)?.value
    if (typeof member !== 'function' || key === 'constructor' || Object.hasOwn(LazyHeaders.prototype, key)) continue
    function forward(this: LazyHeaders, ...args: unknown[]): unknown {
      return Reflect.apply(member as () => unknown, realOf(this[SOURCE]).headers, args)
    }
    Object.defineProperty(LazyHeaders.prototype, key, { configurable: true, writable: true, value: forward })
  }
  Object.setPrototypeOf(LazyRequest.prototype, Request.prototype).constructor = Request
  Object.setPrototypeOf(LazyHeaders.prototype, Headers.prototype).constructor = Headers
  try {
    const lazy = new LazyRequest(source) as unknown as Request
    const copies = [new Request(lazy).headers, lazy.clone().headers, new Headers(lazy.headers)]
    return copies.every((headers) => headers.get('accept') === 'text/plain')
  } catch {
    return false
  }
}
