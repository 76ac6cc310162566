/** Creates the web `Request` that the option `headers` receives from a Node.js server. */
import type { IncomingMessage } from 'node:http'
import { tryOrUndefined } from '../../base/errors.ts'
import { badRequest } from '../responses/problem.ts'
import { ORIGIN } from './inbound.ts'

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
  try {
    const request = new Request(validOrigin + path, { method })
    for (const name in headers) if (name[0] !== ':') request.headers.append(name, String(headers[name]))
    return request
  } catch {
    throw badRequest('a header of the request is malformed')
  }
}
