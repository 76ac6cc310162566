/** Sends requests to the Kubernetes API server: verifies its certificate, enforces a deadline and obeys Retry-After. */
import type { IncomingMessage } from 'node:http'
import { isIPv6 } from 'node:net'
import type { PeerCertificate } from 'node:tls'
import type { HostPort } from '../../base/address.ts'
import { type Clock, timerSetter } from '../../base/clock.ts'
import { waitUnlessAborted } from '../../base/promises.ts'
import { toTrustAnchor } from '../../base/trust-anchor.ts'

export interface ApiAccess {
  readonly server: HostPort
  readonly token: string
  readonly ca: string
}

export interface ApiResponse {
  readonly status: number
  readonly text: string
  /** Set if the server is overloaded and has said how long to wait. */
  readonly retryAfterMs: number | undefined
}

export type ApiGet = (access: ApiAccess, path: string) => Promise<ApiResponse>

/** A listing that is still running after this long is aborted, and a later round lists the pods again. */
const DEADLINE_MS = 30_000
const RESPONSE_BYTES_MAX = 32 * 1_024 * 1_024
/** A longer wait would outlast the 5 s that a node gives a seed lookup, so it is left to a later lookup. */
const RETRY_WITHIN_MS = 4_000
const RETRY_AFTER_MIN_MS = 1_000
/** A proxy that asks for hours must not keep a node out of its cluster for that long. */
const RETRY_AFTER_MAX_MS = 300_000

export class KubernetesClient {
  readonly #clock: Clock
  readonly #running = new Set<AbortController>()
  /** The last response with Retry-After. Until that time is over, it stands in for the response to any request. */
  #throttled: { readonly response: ApiResponse; readonly until: number } | undefined
  #isClosed = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Runs `work`. All of its requests, and the waits between them, share one deadline. */
  async withDeadline<T>(work: (get: ApiGet) => Promise<T>): Promise<T> {
    const controller = new AbortController()
    const retryUntil = this.#clock.monotonicMs() + RETRY_WITHIN_MS
    const expire = (): void => controller.abort(new Error(`not finished within ${DEADLINE_MS} ms`))
    const timer = this.#clock.setTimeout(expire, DEADLINE_MS)
    this.#running.add(controller)
    if (this.#isClosed) controller.abort()
    try {
      return await work((access, path) => this.#get(access, path, retryUntil, controller.signal))
    } finally {
      this.#clock.clearTimer(timer)
      this.#running.delete(controller)
    }
  }

  /** Aborts all current and future requests. */
  close(): void {
    this.#isClosed = true
    for (const controller of this.#running) controller.abort()
  }

  async #get(access: ApiAccess, path: string, retryUntil: number, signal: AbortSignal): Promise<ApiResponse> {
    for (;;) {
      signal.throwIfAborted()
      const throttled = this.#throttled
      const now = this.#clock.monotonicMs()
      if (throttled !== undefined && throttled.until > now) {
        if (throttled.until > retryUntil) return throttled.response
        await waitUnlessAborted([signal], (wake) => timerSetter(this.#clock)(wake, throttled.until - now))
        continue
      }
      const response = await request(access, path, signal, this.#clock).catch((error: unknown) => {
        throw signal.aborted ? signal.reason : error
      })
      if (response.retryAfterMs === undefined) return response
      const until = this.#clock.monotonicMs() + response.retryAfterMs
      if (until > (this.#throttled?.until ?? now)) this.#throttled = { response, until }
    }
  }
}

async function request(access: ApiAccess, path: string, signal: AbortSignal, clock: Clock): Promise<ApiResponse> {
  const { server, token, ca } = access
  const headers = { authorization: `Bearer ${token}`, accept: 'application/json', 'user-agent': 'shoal' }
  const verification = {
    ca: toTrustAnchors(ca),
    rejectUnauthorized: true,
    ...(isIPv6(server.host) && { checkServerIdentity: ipv6IdentityCheck(server.host) }),
  }
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    // Without an agent, the connection closes after the reply, and no global proxy setting applies to it.
    const options = { ...server, ...verification, path, headers, signal, agent: false }
    process.getBuiltinModule('node:https').get(options, resolve).on('error', reject)
  })
  const chunks: Buffer[] = []
  let bytes = 0
  for await (const chunk of response as AsyncIterable<Buffer>) {
    bytes += chunk.length
    if (bytes > RESPONSE_BYTES_MAX) throw new Error(`the reply is larger than ${RESPONSE_BYTES_MAX} bytes`)
    chunks.push(chunk)
  }
  const status = response.statusCode ?? 0
  const retryAfter = status === 429 || status >= 500 ? response.headers['retry-after'] : undefined
  return { status, text: Buffer.concat(chunks).toString(), retryAfterMs: parseRetryAfter(retryAfter, clock.wallMs()) }
}

/** The header has a number of seconds or an HTTP date. Returns undefined for any other value. */
function parseRetryAfter(value: string | undefined, wallMs: number): number | undefined {
  if (value === undefined) return undefined
  const ms = value.endsWith(' GMT') ? Date.parse(value) - wallMs : Number(/^\d+$/.exec(value)?.[0]) * 1_000
  return Number.isNaN(ms) ? undefined : Math.min(Math.max(ms, RETRY_AFTER_MIN_MS), RETRY_AFTER_MAX_MS)
}

function toTrustAnchors(bundle: string): string {
  const { X509Certificate } = process.getBuiltinModule('node:crypto')
  return bundle.replace(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g, (pem) => {
    try {
      return toTrustAnchor(new X509Certificate(pem), pem)
    } catch {
      return pem // The handshake fails if it needs the damaged certificate.
    }
  })
}

/**
 * Some releases of Node.js, such as 26.4.0, match no certificate with an IPv6 address
 * (https://github.com/nodejs/node/issues/64144). After a mismatch, the address is therefore compared again.
 */
function ipv6IdentityCheck(address: string): (host: string, certificate: PeerCertificate) => Error | undefined {
  return (_, certificate) => {
    const mismatch = process.getBuiltinModule('node:tls').checkServerIdentity(address, certificate)
    if (mismatch === undefined) return undefined
    const { X509Certificate } = process.getBuiltinModule('node:crypto')
    try {
      return new X509Certificate(certificate.raw).checkIP(address) === undefined ? mismatch : undefined
    } catch {
      return mismatch // `checkIP` throws for an address with a zone ID.
    }
  }
}
