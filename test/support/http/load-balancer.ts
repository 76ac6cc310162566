/**
 * An HTTP proxy that behaves like a typical load balancer. It reuses keep-alive connections, polls `/ready` on each
 * instance, and fails over when a connection is refused. It never sends a request twice.
 */
import { once } from 'node:events'
import { Agent, createServer, type IncomingMessage, request, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'

export interface HttpInstance {
  readonly port: number
  /** `host:port` of `/ready`. */
  readonly health: string
}

const POLL_INTERVAL_MS = 100

export class LoadBalancer {
  /** Only clients close idle connections, because a connection that the proxy closes might be carrying a request. */
  readonly #server = createServer({ keepAliveTimeout: 0 }, (incoming, answer) => this.#forward(incoming, answer))
  readonly #agent = new Agent({ keepAlive: true, scheduling: 'fifo' })
  /** Whether each instance is in rotation. */
  readonly #instances = new Map<HttpInstance, boolean>()
  readonly #timer = setInterval(() => {
    for (const instance of this.#instances.keys()) void this.#poll(instance)
  }, POLL_INTERVAL_MS)
  #turn = 0

  async listen(): Promise<string> {
    this.#server.listen(0, '127.0.0.1')
    await once(this.#server, 'listening')
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  add(instance: HttpInstance): void {
    this.#instances.set(instance, false)
  }

  isUsed(instance: HttpInstance): boolean {
    return this.#instances.get(instance) === true
  }

  async close(): Promise<void> {
    clearInterval(this.#timer)
    this.#agent.destroy()
    this.#server.close()
    this.#server.closeAllConnections()
  }

  /** Polls the readiness of an instance, and removes the instance if it does not answer at all. */
  async #poll(instance: HttpInstance): Promise<void> {
    try {
      const { ok } = await fetch(`http://${instance.health}/ready`)
      this.#instances.set(instance, ok)
    } catch {
      this.#instances.delete(instance)
    }
  }

  #forward(incoming: IncomingMessage, answer: ServerResponse): void {
    const used = [...this.#instances.keys()].filter((instance) => this.isUsed(instance))
    const instance = used[this.#turn++ % used.length]
    if (instance === undefined) {
      answer.writeHead(503).end('no instance is ready')
      return
    }
    const options = { host: '127.0.0.1', port: instance.port, path: incoming.url, agent: this.#agent }
    const outgoing = request(options, (response) => {
      answer.writeHead(response.statusCode ?? 502)
      response.pipe(answer)
    })
    outgoing.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'ECONNREFUSED') {
        this.#instances.set(instance, false)
        this.#forward(incoming, answer)
      } else if (!answer.headersSent) answer.writeHead(502).end(`${error.message} after the request was sent`)
      else answer.destroy()
    })
    outgoing.end()
  }
}
