/**
 * The HTTP endpoint for the probes of an orchestrator. `/live` and `/ready` respond with 200 or 503 and the node's
 * health as JSON. The optional `/metrics` responds in the Prometheus text format. Connections, request time and header
 * size are limited. `node:http` is loaded only if the endpoint is used.
 */
import { once } from 'node:events'
import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import { formatHostPort, type HostPort } from '../base/address.ts'
import { bindFirstFree, type HostPortRange } from '../base/port-range.ts'
import { PROMETHEUS_CONTENT_TYPE } from '../metrics/prometheus-text.ts'
import type { NodeHealth } from './health.ts'

const CONNECTIONS_MAX = 64
const REQUEST_TIMEOUT_MS = 5_000
/**
 * By default, Node.js checks for overdue requests only every 30 s. Idle connections could use up the connection limit,
 * and block the probes, for that long.
 */
const TIMEOUT_CHECK_INTERVAL_MS = 1_000
const HEADER_BYTES_MAX = 4_096

export class HealthEndpoint {
  readonly address: string
  readonly #server: Server
  #health: (() => NodeHealth) | undefined
  #metrics: (() => string) | undefined

  private constructor(server: Server, { host }: HostPort) {
    this.#server = server
    const bound = server.address()
    this.address = formatHostPort({ host, port: typeof bound === 'object' && bound !== null ? bound.port : 0 })
    server.on('request', (request: IncomingMessage, response: ServerResponse) => this.#answer(request, response))
    server.on('error', () => {}) // a failed accept is harmless, because the orchestrator probes again
  }

  /** Starts the endpoint, which reports "not ready" until `serve` is called. Rejects with the socket's error. */
  static bind(range: HostPortRange): Promise<HealthEndpoint> {
    return bindFirstFree('health.bind', range, (address) => HealthEndpoint.#listen(address))
  }

  static async #listen(address: HostPort): Promise<HealthEndpoint> {
    const { createServer } = process.getBuiltinModule('node:http')
    const server = createServer({
      maxHeaderSize: HEADER_BYTES_MAX,
      requestTimeout: REQUEST_TIMEOUT_MS,
      headersTimeout: REQUEST_TIMEOUT_MS,
      keepAliveTimeout: REQUEST_TIMEOUT_MS,
      connectionsCheckingInterval: TIMEOUT_CHECK_INTERVAL_MS,
    })
    server.maxConnections = CONNECTIONS_MAX
    await once(server.listen({ ...address, exclusive: true }), 'listening')
    return new HealthEndpoint(server, address)
  }

  /** Connects the endpoint to the started node. If `metrics` is undefined, `/metrics` responds with 404. */
  serve(health: () => NodeHealth, metrics: (() => string) | undefined): void {
    this.#health = health
    this.#metrics = metrics
  }

  close(): Promise<void> {
    return new Promise((resolve) => {
      this.#server.close(() => resolve())
      this.#server.closeAllConnections()
    })
  }

  #answer({ method, url }: IncomingMessage, response: ServerResponse): void {
    const path = url?.split('?')[0]
    const metrics = path === '/metrics' ? this.#metrics : undefined
    if (path !== '/live' && path !== '/ready' && metrics === undefined)
      reply(response, 404, { error: 'not found: use /live or /ready' })
    else if (method !== 'GET' && method !== 'HEAD') {
      response.setHeader('allow', 'GET, HEAD')
      reply(response, 405, { error: 'method not allowed: use GET' })
    } else if (metrics !== undefined)
      response.writeHead(200, { 'content-type': PROMETHEUS_CONTENT_TYPE }).end(metrics())
    else {
      const health = this.#health?.() ?? { live: true, ready: false, services: {} }
      const isOk = path === '/live' ? health.live : health.ready
      reply(response, isOk ? 200 : 503, withoutReasons(health))
    }
  }
}

/** The reason of a service can quote the error of a hook, and this endpoint has no authentication. */
function withoutReasons(health: NodeHealth): NodeHealth {
  const services = Object.entries(health.services).map(([name, state]) => [name, { ...state, reason: undefined }])
  return { ...health, services: Object.fromEntries(services) }
}

function reply(response: ServerResponse, status: number, body: object): void {
  response.writeHead(status, { 'content-type': 'application/json', 'cache-control': 'no-store' })
  response.end(`${JSON.stringify(body)}\n`)
}
