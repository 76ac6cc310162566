/**
 * The HTTP server of `shoal ui`. It serves the page to local browsers and pushes updates as server-sent events.
 *
 * A request must have a random token in its path and a loopback name in its Host header. The token keeps out pages of
 * other origins, and the host check prevents DNS rebinding.
 */
import { createHash, randomBytes, timingSafeEqual } from 'node:crypto'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import mapStyle from './map.css?raw'
import pageStyle from './page.css?raw'
import html from './page.html?raw'
import script from './script/page.js?bundle'

const HOST = '127.0.0.1'
/** Any port is allowed, because the local end of a tunnel may use a different port. */
const LOOPBACK = /^(127\.0\.0\.1|localhost|\[::1\])(:\d+)?$/i
const CONNECTIONS_MAX = 64

const style = pageStyle + mapStyle
const PAGE = html
  .replace('<style></style>', () => `<style>${style}</style>`)
  .replace('<script></script>', () => `<script type="module">${script}</script>`)

const HEADERS = {
  'cache-control': 'no-store',
  'content-security-policy': [
    "default-src 'none'",
    `script-src '${hashOf(script)}'`,
    `style-src '${hashOf(style)}'`,
    "connect-src 'self'",
    'img-src data:',
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    // With Trusted Types and no policy, the browser refuses to parse strings as HTML.
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
  ].join('; '),
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
}

export class PageServer {
  readonly #server: Server
  readonly #token: string = randomBytes(16).toString('hex')
  readonly #viewers = new Set<ServerResponse>()
  #latest = ''

  private constructor(server: Server) {
    this.#server = server
    server.on('request', (request: IncomingMessage, response: ServerResponse) => this.#handleRequest(request, response))
  }

  /** Listens on a free loopback port. Rejects with the socket error. */
  static open(): Promise<PageServer> {
    return new Promise((resolve, reject) => {
      const server = createServer()
      server.maxConnections = CONNECTIONS_MAX
      // Errors after listening concern single connections and are ignored, because the browser reconnects.
      server.on('error', reject)
      server.listen(0, HOST, () => resolve(new PageServer(server)))
    })
  }

  /** The address to open in a browser, including the token. */
  get url(): string {
    const { port } = this.#server.address() as AddressInfo
    return `http://${HOST}:${port}/${this.#token}/`
  }

  /** Sends this JSON to every open page, and to each that is opened later. */
  show(json: string): void {
    this.#latest = `data: ${json}\n\n`
    // A slow page skips this update, so that updates do not pile up in memory.
    for (const viewer of this.#viewers) if (!viewer.writableNeedDrain) viewer.write(this.#latest)
  }

  close(): Promise<void> {
    return new Promise((resolve) => {
      this.#server.close(() => resolve())
      this.#server.closeAllConnections()
    })
  }

  #handleRequest({ method, url = '', headers }: IncomingMessage, response: ServerResponse): void {
    const [, token = '', file] = url.split('/')
    if (!LOOPBACK.test(headers.host ?? '') || !matchesToken(token, this.#token)) response.writeHead(403).end()
    else if (method !== 'GET') response.writeHead(405, { allow: 'GET' }).end()
    else if (file === '') response.writeHead(200, { ...HEADERS, 'content-type': 'text/html; charset=utf-8' }).end(PAGE)
    else if (file === 'events') this.#streamViews(response)
    else response.writeHead(404).end()
  }

  #streamViews(response: ServerResponse): void {
    response.writeHead(200, { ...HEADERS, 'content-type': 'text/event-stream' })
    response.write(this.#latest)
    this.#viewers.add(response)
    response.on('close', () => this.#viewers.delete(response))
  }
}

function hashOf(text: string): string {
  return `sha256-${createHash('sha256').update(text).digest('base64')}`
}

function matchesToken(given: string, token: string): boolean {
  const [a, b] = [Buffer.from(given), Buffer.from(token)]
  return a.length === b.length && timingSafeEqual(a, b)
}
