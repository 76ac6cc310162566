/** Sends and receives datagrams. A datagram that cannot be sent is counted and treated as lost. */
import { createSocket, type Socket } from 'node:dgram'
import { isIP, isIPv4 } from 'node:net'
import type { HostPort } from '../../base/address.ts'
import { codeOf } from '../../base/errors.ts'
import type { DatagramSocket, Sockets } from '../../base/runtime.ts'

const RECEIVE_BUFFER_WANTED = 2 * 1024 * 1024
const RECEIVE_BUFFER_MIN = 256 * 1024

type Lookup = (
  host: string,
  options: unknown,
  callback: (error: Error | null, address: string, family: number) => void,
) => void
// All addresses are IP literals, so they are resolved synchronously. The default lookup defers the send to a later turn
// of the event loop, which loses a packet that is sent right before `close`.
const literalLookup: Lookup = (host, _options, callback) => callback(null, host, isIP(host))

/** The prefix with which a socket bound to `::` represents IPv4 addresses. */
const V4_MAPPED = '::ffff:'

/** A route lookup needs some port, because a socket cannot be connected to port 0. */
const ANY_PORT = 9

/** The number of error codes that get their own counter. Further codes are counted as OTHER. */
const CODES_MAX = 64

export interface PacketStats {
  readonly packetsReceived: number
  /** Bytes of payload, without UDP and IP headers. */
  readonly packetBytesReceived: number
  /** Packets handed to the OS, including those counted in `sendErrors`. */
  readonly packetsSent: number
  readonly packetBytesSent: number
  /** Packets that the OS did not accept. They are lost. */
  readonly sendErrors: number
  /** `sendErrors` by system code, such as EPERM or ENETUNREACH. */
  readonly sendErrorsByCode: Readonly<Record<string, number>>
}

export class UdpTransport {
  readonly #socket: DatagramSocket
  readonly #isV6: boolean
  readonly #sendErrors = new Map<string, number>()
  #received = 0
  #bytesReceived = 0
  #sent = 0
  #bytesSent = 0
  #closed = false
  #onPacket: (bytes: Uint8Array, from: HostPort) => void = () => {}
  #onError: (error: Error) => void = () => {}

  /** Takes ownership of a bound socket. */
  constructor(socket: DatagramSocket, isV6: boolean = false) {
    this.#socket = socket
    this.#isV6 = isV6
    socket.on('message', (bytes, { address, port }) => {
      this.#received++
      this.#bytesReceived += bytes.length
      const host = isV6 && address.startsWith(V4_MAPPED) ? address.slice(V4_MAPPED.length) : address
      this.#onPacket(bytes, { host, port })
    })
    // Some systems report ICMP errors of earlier sends here. They mean lost packets; the socket stays usable.
    socket.on('error', (error) => {
      this.#countError(error)
      this.#onError(error)
    })
  }

  /** Binds to an IP literal. Rejects with the socket's error, such as EADDRINUSE, EACCES or EADDRNOTAVAIL. */
  static async bind({ host, port }: HostPort, sockets?: Sockets): Promise<UdpTransport> {
    // This test is enough for an IP literal. `isIPv6` would compile a regular expression of 100 KB.
    const isV6 = host.includes(':')
    if (sockets !== undefined) return new UdpTransport(sockets.bindDatagrams({ host, port }), isV6)
    return new Promise((resolve, reject) => {
      const socket = createSocket({ type: isV6 ? 'udp6' : 'udp4', lookup: literalLookup as never })
      const fail = (error: Error): void => {
        socket.close()
        reject(error)
      }
      socket.once('error', fail)
      socket.bind({ address: host, port, exclusive: true }, () => {
        socket.removeListener('error', fail)
        raiseReceiveBuffer(socket)
        resolve(new UdpTransport(socket, isV6))
      })
    })
  }

  get port(): number {
    return this.#socket.address().port
  }

  /** The number of datagrams received so far. The driver uses it to detect when the socket has been drained. */
  get received(): number {
    return this.#received
  }

  stats(): PacketStats {
    const sendErrorsByCode = Object.fromEntries(this.#sendErrors)
    return {
      packetsReceived: this.#received,
      packetBytesReceived: this.#bytesReceived,
      packetsSent: this.#sent,
      packetBytesSent: this.#bytesSent,
      sendErrors: Object.values(sendErrorsByCode).reduce((sum, count) => sum + count, 0),
      sendErrorsByCode,
    }
  }

  listen(onPacket: (bytes: Uint8Array, from: HostPort) => void, onError: (error: Error) => void): void {
    this.#onPacket = onPacket
    this.#onError = onError
  }

  send(bytes: Uint8Array, to: HostPort): void {
    if (this.#closed) return
    const host = this.#isV6 && isIPv4(to.host) ? V4_MAPPED + to.host : to.host
    this.#sent++
    this.#bytesSent += bytes.length
    try {
      this.#socket.send(bytes, to.port, host, (error) => {
        if (error != null) this.#countError(error)
      })
    } catch (error) {
      this.#countError(error) // `send` throws synchronously for some ports and addresses.
    }
  }

  close(): Promise<void> {
    if (this.#closed) return Promise.resolve()
    this.#closed = true
    return new Promise((resolve) => this.#socket.close(() => resolve()))
  }

  #countError(error: unknown): void {
    const code = codeOf(error)
    const key = this.#sendErrors.has(code) || this.#sendErrors.size < CODES_MAX ? code : 'OTHER'
    this.#sendErrors.set(key, (this.#sendErrors.get(key) ?? 0) + 1)
  }
}

/**
 * Returns the local source address of the route to an IP literal, or undefined if there is no route. Connecting a UDP
 * socket consults the routing table and sends nothing.
 */
export function routeSourceAddress(host: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = createSocket({ type: host.includes(':') ? 'udp6' : 'udp4', lookup: literalLookup as never })
    const finish = (error?: Error): void => {
      const address = error == null ? socket.address().address : undefined
      socket.close()
      resolve(address)
    }
    socket.once('error', finish)
    socket.connect(ANY_PORT, host, finish)
  })
}

/** The default buffer holds a few hundred packets, and more arrive while the event loop is blocked. */
function raiseReceiveBuffer(socket: Socket): void {
  for (let size = RECEIVE_BUFFER_WANTED; size >= RECEIVE_BUFFER_MIN; size /= 2) {
    try {
      socket.setRecvBufferSize(size)
      return
    } catch {
      // The OS does not allow this size, so try half of it.
    }
  }
}
