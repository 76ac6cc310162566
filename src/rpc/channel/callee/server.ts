/**
 * The server side of the RPC transport. It listens on the RPC port, limits the number of connections, creates a
 * `ServerSide` for each caller that sends a hello, and shuts down gracefully.
 */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { createServer, type Server, type Socket } from 'node:net'
import { formatHostPort, type HostPort, remoteAddressOf } from '../../../base/address.ts'
import type { Deadlines } from '../../../base/deadlines.ts'
import { ShoalError } from '../../../base/errors.ts'
import { LinkedList, type ListNode } from '../../../base/linked-list.ts'
import type { Sockets } from '../../../base/runtime.ts'
import type { CallServer } from '../../serving/incoming-call.ts'
import type { ChannelSecurity } from '../../tls/channel-security.ts'
import { type PendingConnection, SecureAcceptor } from '../../tls/secure-acceptor.ts'
import { type ConnectionProof, NOTHING_PROVEN } from '../../wire/hello.ts'
import { type ChannelContext, createChannelContext, type Transport } from '../channel.ts'
import { type FairShare, FairShareScheduler } from '../fair-share.ts'
import { readAccepted, readTlsRecords, SocketLink, TCP_OPTIONS } from '../socket.ts'
import { SweepTimer } from '../sweep-timer.ts'
import { awaitHello, RefusalReporter } from './pending-connections.ts'
import { type AcceptedStats, type ServerOptions, ServerSide } from './server-side.ts'

export interface RpcServerOptions extends Transport {
  readonly services: CallServer
  /** The deadline queue of the node's incoming calls. The server closes it on shutdown. */
  readonly deadlines: Deadlines
  /** How callers authenticate. By default connections are plaintext. */
  readonly security?: ChannelSecurity | undefined
  /** Called when callers are refused, at most once a minute for each reason. */
  readonly onFault?: ((error: ShoalError) => void) | undefined
  readonly sockets?: Sockets | undefined
  readonly isMember?: ServerOptions['isMember']
}

/** The state of the connections that a node has accepted. */
export interface RpcServerStats {
  readonly address: string | undefined
  readonly running: number
  readonly connections: readonly AcceptedStats[]
  /** Counts of what was refused, dropped or disconnected, by reason. */
  readonly drops: Readonly<Record<string, number>>
}

export class RpcServer {
  /** Set when a node connects, because idle connections do not stay open. Reset it after a change of address. */
  wasReached = false
  readonly #options: RpcServerOptions
  readonly #context: ChannelContext
  readonly #scheduler: FairShareScheduler
  readonly #ownShare: FairShare
  /** Connections that have not sent their hello yet, oldest first. */
  readonly #pendingConnections = new LinkedList<PendingConnection>()
  /** Connections whose hello has arrived. */
  readonly #connections = new LinkedList<ServerSide>()
  /** True if a search since the last sweep found no idle connection. It saves searching again for each new caller. */
  #areAllInUse = false
  readonly #server: Server
  readonly #refusals: RefusalReporter
  readonly #acceptor: SecureAcceptor | undefined
  #address: HostPort | undefined
  readonly #sweeper: SweepTimer
  #closing: Promise<void> | undefined
  #onClosed: (() => void) | undefined

  constructor(options: RpcServerOptions) {
    const { clock, identity, limits, codec, memory, flusher, onFault } = options
    this.#options = options
    this.#sweeper = new SweepTimer({ clock, sweep: () => this.#sweep() })
    this.#context = createChannelContext({ clock, identity, limits, codec, memory, flusher }, this.#sweeper)
    const { counters, now } = this.#context
    this.#scheduler = new FairShareScheduler(clock, flusher)
    this.#ownShare = this.#scheduler.open()
    this.#refusals = new RefusalReporter({ counters, now, onFault })
    this.#acceptor = options.security === undefined ? undefined : this.#acceptorFor(options.security)
    const accept = (socket: Socket): void => this.#accept(socket)
    this.#server =
      options.sockets?.createServer(accept) ??
      this.#acceptor?.listener?.on('connection', accept) ??
      createServer({ ...TCP_OPTIONS }, accept)
    // Once the server listens, an error means that one accept failed, for example for lack of file descriptors.
    this.#server.on('error', () => counters.add('accept-failed'))
  }

  /** `host:port` as bound, `undefined` before `listen` resolved. */
  get address(): string | undefined {
    return this.#address === undefined ? undefined : formatHostPort(this.#address)
  }

  /**
   * Binds the address; port 0 takes a free one. Rejects with the system's error, after which it may be called again.
   */
  async listen({ host, port }: HostPort): Promise<HostPort> {
    if (this.#closing !== undefined) throw new ShoalError('CLOSED', 'the RPC server was closed')
    // In a worker of node:cluster a shared port would give our callers to other workers.
    await once(this.#server.listen({ host, port, exclusive: true }), 'listening')
    this.#address = { host, port: (this.#server.address() as AddressInfo | null)?.port ?? port }
    return this.#address
  }

  /** Whether a node is connected to the RPC port, or has connected since `wasReached` was reset. */
  isReached(): boolean {
    return this.wasReached || Array.from(this.#connections).some(({ value }) => value.isFromNode)
  }

  stats(): RpcServerStats {
    const connections = Array.from(this.#connections, ({ value }) => value.stats())
    for (const { value } of this.#pendingConnections)
      if (value.proof !== undefined) connections.push(pendingConnectionStats(value))
    return {
      address: this.address,
      running: connections.reduce((sum, { running }) => sum + running, 0),
      connections,
      drops: this.#context.counters.snapshot(),
    }
  }

  /** Called when this process has just recovered from a stall. */
  noteStall(): void {
    this.#acceptor?.noteStall()
  }

  /** Whether there are replies that the kernel has not accepted yet. */
  get isSending(): boolean {
    for (const { value } of this.#connections) if (value.isSending()) return true
    return false
  }

  /**
   * Resolves on a later turn of the event loop. All who wait here share the loop as if they were one more connection.
   */
  turn(): Promise<void> {
    return new Promise((resolve) => this.#ownShare.later(resolve))
  }

  /**
   * Stops accepting connections and calls, tells each caller which calls were accepted, and waits for the callers to
   * close. Connections that remain after `graceMs` are destroyed. Resolves when all connections have closed.
   *
   * A frame that reaches a closed socket resets the connection, which discards what the kernel has yet to deliver. A
   * connection that may have such replies therefore gets `lingerMs` instead, but at most `stallMs`.
   */
  close({ graceMs, lingerMs = 0 }: { readonly graceMs: number; readonly lingerMs?: number }): Promise<void> {
    this.#closing ??= new Promise((resolve) => {
      const { clock, limits } = this.#options
      const destroyAllAfterMs = Math.max(graceMs, Math.min(lingerMs, limits.stallMs))
      const graceTimer = clock.setTimeout(() => {
        for (const { value } of this.#connections) if (!value.mayHaveUndeliveredReplies()) value.destroy()
      }, graceMs)
      const lingerTimer = clock.setTimeout(() => {
        for (const { value } of this.#connections) value.destroy()
      }, destroyAllAfterMs)
      let listenerClosed = false
      this.#onClosed = () => {
        if (!listenerClosed || this.#connections.size > 0) return
        clock.clearTimer(graceTimer)
        clock.clearTimer(lingerTimer)
        resolve()
      }
      // The callback runs even if the server never listened. The last connections may report their close after it.
      this.#server.close(() => {
        listenerClosed = true
        this.#onClosed?.()
      })
      for (const entry of this.#pendingConnections) this.#destroyPending(entry)
      this.#options.deadlines.close()
      for (const { value } of this.#connections) {
        value.goAway()
        value.flush()
      }
    })
    return this.#closing
  }

  /**
   * Must be called when keys or certificates have changed. New handshakes use them, and callers that are not trusted
   * any more can make no further calls. Running calls continue.
   */
  renewSecurity(): void {
    this.#acceptor?.renew()
    for (const entry of this.#pendingConnections)
      if (entry.value.proof?.isTrusted() === false) this.#destroyPending(entry)
    for (const { value } of this.#connections) if (!value.isTrusted()) value.goAway()
  }

  /**
   * Pings the connections from a node that membership declared dead, and closes those that do not respond in `probeMs`.
   */
  probe(node: string): void {
    for (const { value } of this.#connections) value.probe(node)
  }

  #accept(socket: Socket): void {
    if (this.#closing !== undefined || !this.#makeRoom()) {
      this.#context.counters.add('too-many-connections')
      // Without a listener an error of the socket would be thrown.
      socket.on('error', () => {})
      socket.destroy()
      return
    }
    this.#sweeper.start()
    if (this.#acceptor === undefined) this.#awaitHello(socket, NOTHING_PROVEN)
    else this.#acceptor.accept(socket)
  }

  #awaitHello(socket: Socket, proof: ConnectionProof): void {
    const deadlineAt = this.#context.steadyNow() + this.#options.limits.helloMs
    awaitHello(
      { socket, proof, deadlineAt },
      {
        pendingConnections: this.#pendingConnections,
        onHello: (bytes) => this.#serve(socket, proof, bytes),
        onDropped: (reason) => this.#context.counters.add(reason),
      },
    )
  }

  #acceptorFor(security: ChannelSecurity): SecureAcceptor {
    return new SecureAcceptor({
      security,
      pendingConnections: this.#pendingConnections,
      limits: this.#options.limits,
      steadyNow: this.#context.steadyNow,
      onSecure: (socket, proof) => this.#awaitHello(socket, proof),
      onRefused: (refusal, address) => this.#refusals.add(refusal, address),
    })
  }

  /** Starts serving a connection. `bytes` holds its first frame, and possibly more. */
  #serve(socket: Socket, proof: ConnectionProof, bytes: Uint8Array): void {
    const { services, deadlines, clock, isMember } = this.#options
    const read = this.#acceptor === undefined ? readAccepted : readTlsRecords
    const connection = new ServerSide({
      ...this.#context,
      open: (handler) => new SocketLink(read(socket, handler, clock), handler),
      services,
      deadlines,
      isMember,
      proof,
      turns: this.#scheduler,
      onRefused: (refusal, address) => this.#refusals.add(refusal, address),
      requestSweep: (at) => this.#sweeper.start(at),
      onClosed: () => this.#connectionClosed(entry),
    })
    const entry = this.#connections.add(connection)
    connection.handleBytes(bytes, bytes.length)
    this.wasReached ||= connection.isFromNode
  }

  /**
   * Evicts a connection if a limit is reached, so that idle connections cannot lock out new callers. If too many have
   * not sent a hello, the oldest of those is evicted. Otherwise the least recently used idle connection goes first.
   * Returns false if nothing can be evicted.
   */
  #makeRoom(): boolean {
    const { size: pendingCount, first: oldest } = this.#pendingConnections
    const { incomingConnectionsMax, anonymousConnectionsMax } = this.#options.limits
    const hasTooManyPending = pendingCount >= anonymousConnectionsMax
    if (!hasTooManyPending && pendingCount + this.#connections.size < incomingConnectionsMax) return true
    if (hasTooManyPending || !this.#evictIdle()) {
      if (oldest === undefined) {
        // The next sweep resets `#areAllInUse`, so that connections which have become idle are found.
        this.#sweeper.start(Number.MAX_VALUE)
        return false
      }
      this.#destroyPending(oldest)
    }
    this.#context.counters.add('too-many-connections')
    return true
  }

  /**
   * Evicts an idle connection, or returns false if all are in use. A connection that was used since the last check
   * moves to the end of the list (the second-chance algorithm), so calls need not maintain an LRU order.
   */
  #evictIdle(): boolean {
    const connections = this.#connections
    if (this.#areAllInUse) return false
    for (let checksLeft = 2 * connections.size; checksLeft > 0; checksLeft--) {
      const entry = connections.first
      if (entry === undefined) return false
      if (!entry.value.isInUse()) {
        connections.remove(entry)
        entry.value.evict()
        return true
      }
      connections.moveToEnd(entry)
    }
    this.#areAllInUse = true
    return false
  }

  #destroyPending(entry: ListNode<PendingConnection>): void {
    this.#pendingConnections.remove(entry)
    entry.value.socket.destroy()
  }

  #connectionClosed(entry: ListNode<ServerSide>): void {
    this.#connections.remove(entry)
    if (this.#connections.size > 0) return
    if (this.#pendingConnections.size === 0) this.#sweeper.stop()
    this.#onClosed?.()
  }

  #sweep(): number | undefined {
    const now = this.#context.now()
    const steadyAt = this.#context.steadyNow()
    this.#acceptor?.sweep()
    for (const entry of this.#pendingConnections) {
      if (entry.value.proof === undefined || steadyAt < entry.value.deadlineAt) continue
      this.#destroyPending(entry)
      this.#context.counters.add('hello-timeout')
    }
    let nextAt = Number.POSITIVE_INFINITY
    this.#areAllInUse = false
    for (const { value } of this.#connections) nextAt = Math.min(nextAt, value.sweep(now))
    if (this.#pendingConnections.size > 0) return Math.min(nextAt, now)
    return this.#connections.size > 0 ? nextAt : undefined
  }
}

function pendingConnectionStats({ socket }: PendingConnection): AcceptedStats {
  const address = remoteAddressOf(socket)
  return {
    caller: { node: '', address },
    state: 'hello',
    running: 0,
    accepted: 0,
    unsentBytes: 0,
    sentBytes: 0,
    receivedBytes: socket.bytesRead,
  }
}
