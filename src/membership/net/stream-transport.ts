/**
 * The TCP side of gossip. Each stream carries one message in each direction. Incoming streams are limited in number,
 * size and duration, and a stream that exceeds a limit is closed.
 *
 * Two kinds of connection stay open and idle after their reply, so that each side notices at once when the other
 * process exits: those of monitors, and for a few seconds those of nodes that have just joined.
 */
import { connect, createServer, type Server, type Socket } from 'node:net'
import { canonicalHost, type HostPort } from '../../base/address.ts'
import type { Clock } from '../../base/clock.ts'
import type { Sockets } from '../../base/runtime.ts'
import type { Effect, StaysFor } from '../core/effects.ts'
import type { ExchangeRequest } from '../core/outbound.ts'
import type { ExchangeResult } from '../core/swim-contract.ts'
import type { StreamMessage, WireDrop } from '../wire/messages.ts'
import type { Envelope } from './envelope.ts'
import { CONNECT_TIMEOUT_MS, exchangeOver, joinOver } from './stream-exchange.ts'
import { StreamSlots } from './stream-slots.ts'

interface StreamHandlers {
  /** A complete message arrived on stream `id`. Answer with `reply(id, …)`. */
  readonly message: (id: number, message: StreamMessage, from: HostPort) => void
  /** Data from this host was invalid and has been dropped. */
  readonly drop: (reason: WireDrop, host: string) => void
  /** Whether this address may open streams. */
  readonly isAllowed: (host: string) => boolean
  /** The named node held an idle connection to us, and the connection closed without notice. */
  readonly connectionLost: (name: string) => void
}

type WatchRequest = Omit<Extract<Effect, { type: 'watch' }>, 'type'>

const MIB = 1024 * 1024
/**
 * An incoming connection of each kind is kept open only while fewer than this many are kept in total. Otherwise it is
 * closed after the reply. The lower limit for joining nodes reserves slots for monitors during a mass start.
 */
const IDLE_CONNECTIONS_MAX: Readonly<Record<StaysFor, number>> = { watcher: 64, joiner: 48 }
/** Announces that the sender closes an idle connection on purpose. memberlist never sends this byte. */
const CLOSING_BYTE = Uint8Array.of(0)
/** Announces that a node which has joined keeps the connection open. memberlist closes the connection instead. */
const KEEP_OPEN_BYTE = Uint8Array.of(1)
/** After this time other members know and monitor a node that has joined, even during a mass start. */
const JOIN_CONNECTION_MS = 5_000
/** TCP keep-alive is needed because a NAT forgets connections without traffic. */
const KEEP_ALIVE = { keepAlive: true, keepAliveInitialDelay: 60_000 }
/**
 * The incoming streams that are read at once: in total, from one address, and their bytes. Excess streams are closed.
 */
const INCOMING_LIMITS = {
  streams: 128, // memberlist's limit for concurrent push/pulls
  perAddress: 64,
  bytes: 64 * MIB,
}
/**
 * The limit for incoming streams, including answered ones. At the limit, each new stream evicts the oldest answered
 * one.
 */
const OPEN_MAX = 1_024
/**
 * A stream is closed if nothing arrives for this long. On a path that silently drops large packets, the OS needs three
 * seconds or more to switch to smaller ones.
 */
const IDLE_MS_MAX = 10_000

export interface StreamOptions {
  readonly envelope: Envelope
  /** The total time limit for an incoming stream. */
  readonly timeoutMs: number
  readonly clock: Clock
  /** Default: the system's sockets. */
  readonly sockets?: Sockets | undefined
}

export class StreamTransport {
  readonly #server: Server
  readonly #envelope: Envelope
  readonly #accepted = new Map<number, Socket>()
  readonly #slots = new StreamSlots(INCOMING_LIMITS)
  /** The accepted streams that have been answered and are not closed yet, oldest first. */
  readonly #answered = new Map<number, Socket>()
  readonly #dialled = new Set<Socket>()
  readonly #idleOutgoing = new Map<number, Socket>()
  readonly #idleIncoming = new Set<Socket>()
  readonly #timeoutMs: number
  readonly #clock: Clock
  readonly #connect: Sockets['connect']
  #handlers: StreamHandlers = { message: () => {}, drop: () => {}, isAllowed: () => false, connectionLost: () => {} }
  #nextId = 1
  #refused = 0
  #isClosed = false

  private constructor(server: Server, options: StreamOptions) {
    this.#server = server
    this.#envelope = options.envelope
    this.#timeoutMs = options.timeoutMs
    this.#clock = options.clock
    this.#connect = options.sockets?.connect ?? connect
    server.on('connection', (socket) => this.#accept(socket))
    server.on('error', () => this.#refused++) // For example EMFILE. The peer retries.
  }

  static bind({ host, port }: HostPort, options: StreamOptions): Promise<StreamTransport> {
    return new Promise((resolve, reject) => {
      const server = options.sockets?.createServer(() => {}) ?? createServer({ noDelay: true, ...KEEP_ALIVE })
      server.once('error', reject)
      server.listen({ host, port, exclusive: true }, () => {
        server.removeListener('error', reject)
        resolve(new StreamTransport(server, options))
      })
    })
  }

  get port(): number {
    const address = this.#server.address()
    return typeof address === 'object' && address !== null ? address.port : 0
  }

  /** Streams that were refused or closed because too many were open or too much was buffered. */
  get refused(): number {
    return this.#refused
  }

  listen(handlers: StreamHandlers): void {
    this.#handlers = handlers
  }

  reply(id: number, bytes: Uint8Array | undefined, staysFor?: StaysFor): void {
    const socket = this.#accepted.get(id)
    if (socket === undefined) return
    if (bytes === undefined) socket.end()
    else if (staysFor !== undefined && this.#idleIncoming.size < IDLE_CONNECTIONS_MAX[staysFor]) {
      socket.write(this.#envelope.wrapReply(bytes))
      this.#accepted.delete(id)
      this.#slots.release(id)
      this.#idleIncoming.add(socket)
      // The peer decides when to close, because it may be slow to read during a mass start.
    } else {
      this.#answered.set(id, socket)
      socket.end(this.#envelope.wrapReply(bytes), () => this.#slots.release(id))
    }
  }

  /**
   * Opens a monitor connection: connects, sends a ping, and keeps the connection open after the ack. Reports either
   * `failed`, or `open` followed by `ended` when the connection closes.
   */
  watch({ id, to, bytes, timeoutMs }: WatchRequest, report: (event: 'open' | 'failed' | 'ended') => void): void {
    const socket = this.#connect({ host: to.host, port: to.port, noDelay: true, ...KEEP_ALIVE })
    const decoder = this.#envelope.streamDecoder('dialled')
    this.#idleOutgoing.set(id, socket)
    let isOpen = false
    const timer = this.#clock.setTimeout(() => socket.destroy(), Math.min(CONNECT_TIMEOUT_MS, timeoutMs))
    socket.on('connect', () => socket.write(this.#envelope.wrapRequest(bytes)))
    socket.on('error', () => socket.destroy())
    socket.on('close', () => {
      this.#clock.clearTimer(timer)
      if (this.#idleOutgoing.delete(id)) report(isOpen ? 'ended' : 'failed')
    })
    socket.on('data', (chunk: Buffer) => {
      if (isOpen) return
      const decoded = decoder.push(chunk)
      if (!decoded.done) return
      this.#clock.clearTimer(timer)
      if ('drop' in decoded || decoded.message.type !== 'ack') socket.destroy()
      else {
        isOpen = true
        report('open')
      }
    })
  }

  /** Closes one outgoing idle connection, or all of them, without reporting the close. */
  unwatch(only?: number): void {
    for (const [id, socket] of this.#idleOutgoing) {
      if (only !== undefined && only !== id) continue
      this.#idleOutgoing.delete(id)
      socket.end(CLOSING_BYTE, () => socket.destroy())
    }
  }

  /** Keeps the connection of a join open, so that the seed notices if we crash before other members monitor us. */
  #keepJoinConnection(id: number, socket: Socket): void {
    this.#idleOutgoing.set(id, socket)
    const timer = this.#clock.setTimeout(() => this.unwatch(id), JOIN_CONNECTION_MS)
    socket.on('close', () => {
      this.#clock.clearTimer(timer)
      this.#idleOutgoing.delete(id)
    })
    socket.removeAllListeners('data').resume()
    socket.write(KEEP_OPEN_BYTE)
  }

  /** Connects, sends, and reads one message if a reply is expected. Never rejects, and ends within the time limits. */
  exchange(exchange: ExchangeRequest & { readonly id?: number }): Promise<ExchangeResult> {
    const onDrop = (reason: WireDrop): void => this.#handlers.drop(reason, exchange.to.host)
    const options = { envelope: this.#envelope, clock: this.#clock, onDrop, open: this.#dialled }
    const { id, isJoin } = exchange
    if (id === undefined || isJoin !== true) return exchangeOver(this.#connect, exchange, options)
    const keep = (socket: Socket): void => this.#keepJoinConnection(id, socket)
    return joinOver(this.#connect, exchange, { ...options, keep, isClosed: () => this.#isClosed })
  }

  async close(): Promise<void> {
    this.#isClosed = true
    for (const socket of this.#accepted.values()) socket.destroy()
    const watches = [...this.#idleOutgoing.values()]
    this.#idleOutgoing.clear()
    for (const socket of [...this.#dialled, ...this.#idleIncoming, ...watches]) socket.destroy()
    await new Promise<void>((resolve) => this.#server.close(() => resolve()))
  }

  /**
   * Closes the oldest answered stream. Otherwise a host that never reads its replies could lock out all other hosts.
   */
  #closeOldest(): void {
    const [[id, socket] = []] = this.#answered
    if (id === undefined) return
    this.#answered.delete(id)
    this.#accepted.delete(id)
    socket?.destroy()
  }

  #accept(socket: Socket): void {
    const id = this.#nextId++
    const from = { host: canonicalHost(socket.remoteAddress ?? ''), port: socket.remotePort ?? 0 }
    if (!this.#handlers.isAllowed(from.host)) {
      socket.destroy()
      return
    }
    if (this.#accepted.size >= OPEN_MAX) this.#closeOldest()
    if (!this.#slots.open(id, from.host)) {
      this.#refused++
      socket.destroy()
      return
    }
    const decoder = this.#envelope.streamDecoder('accepted')
    const timer = this.#clock.setTimeout(() => {
      if (!this.#idleIncoming.has(socket)) socket.destroy()
    }, this.#timeoutMs)
    let handled = false
    /** The node that has promised to keep this connection open until its process exits. */
    let monitoredBy: string | undefined
    /** The node that joined over this connection. It makes that promise only if it sends `KEEP_OPEN_BYTE`. */
    let joiner: string | undefined
    this.#accepted.set(id, socket)
    socket.setTimeout(Math.min(IDLE_MS_MAX, this.#timeoutMs), () => socket.destroy())
    socket.on('error', () => socket.destroy())
    socket.on('close', () => {
      this.#clock.clearTimer(timer)
      this.#accepted.delete(id)
      this.#answered.delete(id)
      this.#slots.release(id)
      if (this.#idleIncoming.delete(socket) && monitoredBy !== undefined) this.#handlers.connectionLost(monitoredBy)
    })
    socket.on('data', (chunk: Buffer) => {
      if (handled) {
        monitoredBy = chunk.at(-1) === KEEP_OPEN_BYTE[0] ? joiner : undefined // Any other byte announces a close.
        return
      }
      if (!this.#slots.receive(id, chunk.length)) {
        this.#refused++
        socket.destroy()
        return
      }
      const decoded = decoder.push(chunk)
      if (!decoded.done) return
      handled = true
      socket.setTimeout(0) // A hook may delay the reply. The total time limit still applies.
      if ('drop' in decoded) {
        this.#handlers.drop(decoded.drop, from.host)
        const refusal = this.#envelope.errorReplyFor(decoded.drop)
        if (refusal === undefined) socket.destroy()
        else socket.end(refusal)
        return
      }
      for (const drop of decoded.drops) this.#handlers.drop(drop, from.host)
      const { message } = decoded
      if (message.type === 'ping' && message.stays) monitoredBy = message.source?.node
      else if (message.type === 'pushPull' && message.join) joiner = message.nodes[0]?.name
      this.#handlers.message(id, message, from)
    })
  }
}
