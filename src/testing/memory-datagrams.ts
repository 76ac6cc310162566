/**
 * A UDP socket of the test network, with the methods that membership uses. Datagrams may get lost or arrive out of
 * order.
 */
import { AsyncResource } from 'node:async_hooks'
import { EventEmitter } from 'node:events'
import type { HostPort } from '../base/address.ts'
import type { EventLoop } from './event-loop.ts'
import { type MemoryNetwork, systemError } from './memory-network.ts'

interface DatagramEnds {
  readonly at: HostPort
  readonly loop: EventLoop
  /** Called when the datagram arrives. */
  readonly deliver: (to: HostPort, bytes: Uint8Array) => void
  readonly onClosed: () => void
}

const DATAGRAM_BYTES_MAX = 65_507
/** Linux doubles the 2 MiB that a node asks for. Datagrams that arrive at a full buffer are dropped. */
const RECEIVE_BUFFER_BYTES = 4 * 1_048_576
/** About what Linux charges to that buffer for each datagram, beyond its payload. */
const DATAGRAM_OVERHEAD_BYTES = 768

export class MemoryDatagrams extends EventEmitter {
  readonly #network: MemoryNetwork
  readonly #ends: DatagramEnds
  /** Events are emitted in the async context in which the socket was created, not in the sender's. */
  readonly #enter = AsyncResource.bind((run: () => void) => run())
  #isOpen = true
  /** Datagrams stay in the buffer only while the process is frozen. */
  #bufferedBytes = 0

  constructor(network: MemoryNetwork, ends: DatagramEnds) {
    super()
    this.#network = network
    this.#ends = ends
  }

  address(): { address: string; port: number; family: string } {
    return { address: this.#ends.at.host, port: this.#ends.at.port, family: 'IPv4' }
  }

  send(bytes: Uint8Array, port: number, host: string, callback?: (error: Error | null) => void): void {
    if (!this.#isOpen) return
    if (bytes.length > DATAGRAM_BYTES_MAX) {
      const error = systemError('EMSGSIZE', `send EMSGSIZE ${host}:${port}`)
      process.nextTick(() => callback?.(error))
      return
    }
    const { at, deliver } = this.#ends
    if (this.#network.trySend(at.host, host)) {
      const copy = Uint8Array.from(bytes)
      this.#network.afterDelay(at.host, host, () => deliver({ host, port }, copy))
    }
    process.nextTick(() => callback?.(null))
  }

  receive(bytes: Uint8Array, { host, port }: HostPort): void {
    const size = bytes.length + DATAGRAM_OVERHEAD_BYTES
    if (this.#bufferedBytes + size > RECEIVE_BUFFER_BYTES) return
    this.#bufferedBytes += size
    const from = { address: host, port, family: 'IPv4', size: bytes.length }
    this.#ends.loop.handleSocketEvent(() => {
      this.#bufferedBytes -= size
      if (this.#isOpen) this.#enter(() => this.emit('message', Buffer.from(bytes.buffer), from))
    })
  }

  close(callback?: () => void): this {
    this.#isOpen = false
    this.#ends.onClosed()
    if (callback !== undefined) process.nextTick(callback)
    return this
  }
}
