/**
 * A simulated host with one IP address, which a node uses instead of the real socket API. It assigns ports, connects to
 * other hosts, and can simulate a crash of its process. It plays the role of the OS, so it keeps working while that
 * process is frozen.
 */
import type { Server, Socket, TcpNetConnectOpts } from 'node:net'
import { formatHostPort, type HostPort } from '../base/address.ts'
import type { DatagramSocket, Sockets } from '../base/runtime.ts'
import { EventLoop } from './event-loop.ts'
import { MemoryDatagrams } from './memory-datagrams.ts'
import { type MemoryNetwork, systemError } from './memory-network.ts'
import { MemoryServer } from './memory-server.ts'
import { MemorySocket } from './memory-socket.ts'

const FIRST_FREE_PORT = 49_152
/** As in Linux, the first SYN is retransmitted after one second, with exponential backoff for two minutes in total. */
const SYN_MS = 1_000
const SYNS_MAX = 7

interface ConnectAttempt {
  readonly socket: MemorySocket
  readonly from: HostPort
  readonly to: HostPort
}

export class MemoryHost implements Sockets {
  readonly address: string
  /** The event loop of the process on this host. */
  readonly loop: EventLoop
  readonly #network: MemoryNetwork
  /** All hosts of the network, by address. */
  readonly #hosts: Map<string, MemoryHost>
  readonly #datagrams = new Map<number, MemoryDatagrams>()
  readonly #servers = new Map<number, MemoryServer>()
  readonly #sockets = new Set<MemorySocket>()
  #lastPort = FIRST_FREE_PORT - 1
  #hasCrashed = false

  /** Replaces an earlier host at the same address. */
  constructor(network: MemoryNetwork, hosts: Map<string, MemoryHost>, address: string) {
    this.#network = network
    this.#hosts = hosts
    this.address = address
    this.loop = new EventLoop(network.clock)
    hosts.set(address, this)
  }

  /** Whether a node runs here. */
  get isUp(): boolean {
    return this.#datagrams.size > 0
  }

  get hasCrashed(): boolean {
    return this.#hasCrashed
  }

  /** Simulates a crash of the process: closes its listeners and sockets, and resets its connections. */
  crash(): void {
    this.#hasCrashed = true
    for (const socket of [...this.#datagrams.values()]) socket.close()
    this.#servers.clear()
    for (const socket of [...this.#sockets]) socket.abort()
  }

  receive(port: number, bytes: Uint8Array, from: HostPort): void {
    this.#datagrams.get(port)?.receive(bytes, from)
  }

  bindDatagrams = ({ host, port }: HostPort): DatagramSocket => {
    this.#assertFree({ host, port }, this.#datagrams)
    const socket = new MemoryDatagrams(this.#network, {
      at: { host, port },
      loop: this.loop,
      deliver: (to, bytes) => this.#hosts.get(to.host)?.receive(to.port, bytes, { host, port }),
      onClosed: () => this.#datagrams.delete(port),
    })
    this.#datagrams.set(port, socket)
    return socket as unknown as DatagramSocket
  }

  createServer = (onConnection: (socket: Socket) => void): Server => {
    const ports = {
      claim: (at: HostPort, server: MemoryServer): number => {
        this.#assertFree(at, this.#servers)
        const port = at.port === 0 ? this.#freePort() : at.port
        this.#servers.set(port, server)
        return port
      },
      release: (port: number) => this.#servers.delete(port),
    }
    return new MemoryServer(ports, (socket) => onConnection(socket as unknown as Socket)) as unknown as Server
  }

  connect = ({ host = '', port, onread }: TcpNetConnectOpts): Socket => {
    const from = { host: this.address, port: this.#freePort() }
    const socket = this.#socket(from, { host, port })
    if (onread != null) socket.on('data', (chunk: Buffer) => onread.callback(chunk.length, chunk))
    this.#sendSyn({ socket, from, to: { host, port } }, 1)
    return socket as unknown as Socket
  }

  #socket(local: HostPort, remote: HostPort): MemorySocket {
    const socket = new MemorySocket(this.#network, {
      local,
      remote,
      loop: this.loop,
      onClosed: (closed) => this.#sockets.delete(closed),
    })
    this.#sockets.add(socket)
    return socket
  }

  /** Sends a SYN and waits for the answer. If either is lost, tries again. */
  #sendSyn(dial: ConnectAttempt, attempt: number): void {
    const { socket, to } = dial
    if (this.#hasCrashed || socket.destroyed) return
    const network = this.#network
    if (!network.trySend(this.address, to.host) || !network.trySend(to.host, this.address)) {
      if (attempt === SYNS_MAX) socket.fail('ETIMEDOUT', `connect ETIMEDOUT ${formatHostPort(to)}`)
      else network.clock.setTimeout(() => this.#sendSyn(dial, attempt + 1), SYN_MS * 2 ** (attempt - 1))
      return
    }
    network.afterDelay(this.address, to.host, () => {
      const accepted = this.#hosts.get(to.host)?.admit(dial)
      const handleAnswer = (): void => {
        if (accepted === undefined) socket.fail('ECONNREFUSED', `connect ECONNREFUSED ${formatHostPort(to)}`)
        else if (socket.destroyed) network.afterDelay(this.address, to.host, () => accepted.receive({ kind: 'reset' }))
        else socket.open(accepted)
      }
      network.afterDelay(to.host, this.address, () => this.loop.handleSocketEvent(handleAnswer))
    })
  }

  /** Accepts a connection and returns the server's socket, or undefined if no server listens on the port. */
  admit({ socket, from, to }: ConnectAttempt): MemorySocket | undefined {
    const server = this.#servers.get(to.port)
    if (server === undefined) return undefined
    const accepted = this.#socket(to, from)
    this.#network.counts.connections++
    accepted.pairWith(socket)
    // A frozen process may be killed, or may close its server, before it has seen the connection.
    const ignore = (): void => {}
    accepted.on('error', ignore)
    this.loop.handleSocketEvent(() => {
      if (this.#servers.get(to.port) !== server) return accepted.abort()
      accepted.off('error', ignore)
      server.accept(accepted)
    })
    return accepted
  }

  #freePort(): number {
    do this.#lastPort = this.#lastPort >= 65_535 ? FIRST_FREE_PORT : this.#lastPort + 1
    while (this.#servers.has(this.#lastPort) || this.#datagrams.has(this.#lastPort))
    return this.#lastPort
  }

  #assertFree({ host, port }: HostPort, taken: ReadonlyMap<number, unknown>): void {
    const at = formatHostPort({ host, port })
    if (host !== this.address) throw systemError('EADDRNOTAVAIL', `bind EADDRNOTAVAIL ${at}`)
    if (taken.has(port)) throw systemError('EADDRINUSE', `bind EADDRINUSE ${at}`)
  }
}
