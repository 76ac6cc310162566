/** Owns the Socket.IO servers of a test on loopback, and their clients. `close` closes them all. */
import { once } from 'node:events'
import { createServer, type Server as HttpServer } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import { Server, type ServerOptions } from 'socket.io'
import { type Socket as Client, io as connect, type ManagerOptions, type SocketOptions } from 'socket.io-client'
import type { ShoalNode } from '../../../src/index.ts'
import { type AdapterOptions, createAdapter } from '../../../src/socket-io/index.ts'

export interface Release {
  readonly Server: typeof Server
  readonly createAdapter: typeof createAdapter
}

/** The server classes of the oldest and the newest supported Socket.IO, each with the adapter's source. */
export const RELEASES: readonly (readonly [string, Release])[] = [
  ['oldest', { Server: createRequire(import.meta.url)('socket.io-oldest').Server, createAdapter }],
  ['newest', { Server, createAdapter }],
]

export class SocketIoServers {
  readonly #release: Release
  readonly #servers = new Map<Server, HttpServer>()
  readonly #clients: Client[] = []

  constructor(release: Release = { Server, createAdapter }) {
    this.#release = release
  }

  /** Creates a server, which starts listening at the first `connect`. */
  serve(node: ShoalNode, options: AdapterOptions = { name: 'chat' }, more: Partial<ServerOptions> = {}): Server {
    const http = createServer()
    const io = new this.#release.Server(http, { ...more, adapter: this.#release.createAdapter(node, options) })
    this.#servers.set(io, http)
    return io
  }

  httpOf(io: Server): HttpServer {
    return this.#servers.get(io) as HttpServer
  }

  async connect(io: Server, nsp = '/', options: Partial<ManagerOptions & SocketOptions> = {}): Promise<Client> {
    const http = this.httpOf(io)
    if (!http.listening) await once(http.listen(0, '127.0.0.1'), 'listening')
    const url = `http://127.0.0.1:${(http.address() as AddressInfo).port}${nsp}`
    const client = connect(url, { transports: ['websocket'], forceNew: true, reconnection: false, ...options })
    this.#clients.push(client)
    await new Promise<void>((resolve, reject) => client.once('connect', resolve).once('connect_error', reject))
    return client
  }

  /** Call this after closing the nodes, so that no adapter waits for a timer in virtual time. */
  async close(): Promise<void> {
    for (const client of this.#clients.splice(0)) client.disconnect()
    await Promise.all([...this.#servers.keys()].map((io) => new Promise((resolve) => void io.close(resolve))))
    this.#servers.clear()
  }
}

/** Returns a live list with the arguments of each occurrence of the event. */
export function heard(
  emitter: { on(event: string, listener: (...args: unknown[]) => void): unknown },
  event: string,
): unknown[][] {
  const all: unknown[][] = []
  emitter.on(event, (...args) => void all.push(args))
  return all
}

/** The counter `shoal_socket_io_dropped_total`. */
export function dropped(node: ShoalNode, reason: string): number {
  return Number(
    new RegExp(`^shoal_socket_io_dropped_total\\{.*"${reason}".*\\} (\\d+)$`, 'm').exec(node.metrics())?.[1],
  )
}
