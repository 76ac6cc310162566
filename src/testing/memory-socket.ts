/**
 * A TCP socket of the test network: a `Duplex` with the part of `net.Socket` that the transports use. A `MemoryFlow`
 * carries its bytes to the peer. A slow reader applies backpressure to the writer, like TCP flow control.
 */
import { AsyncResource } from 'node:async_hooks'
import { Duplex } from 'node:stream'
import type { HostPort } from '../base/address.ts'
import type { Timer } from '../base/clock.ts'
import type { EventLoop } from './event-loop.ts'
import { MemoryFlow, type Segment } from './memory-flow.ts'
import { type MemoryNetwork, systemError } from './memory-network.ts'

interface SocketEnds {
  readonly local: HostPort
  readonly remote: HostPort
  readonly loop: EventLoop
  readonly onClosed: (socket: MemorySocket) => void
}

type Callback = (error?: Error | null) => void

/**
 * The maximum number of bytes that are sent but not yet read, which is about what the kernel buffers of both ends hold.
 */
const WINDOW_BYTES = 1_048_576
const SEGMENT_BYTES_MAX = 65_536

export class MemorySocket extends Duplex {
  readonly remoteAddress: string
  readonly remotePort: number
  bytesRead = 0
  readonly #ends: SocketEnds
  readonly #flow: MemoryFlow
  /** Events are emitted in the async context in which the socket was created, not in the sender's. */
  readonly #enter = AsyncResource.bind((run: () => void) => run())
  #peer: MemorySocket | undefined
  #writtenBytes = 0
  #unreadBytes = 0
  /** Continues a write that waits for the connection or for room in the window. */
  #resumeWrite: (() => void) | undefined
  readonly #arrived: Segment[] = []
  #wantsMore = false
  #idleMs = 0
  #idleTimer: Timer | undefined

  constructor(network: MemoryNetwork, ends: SocketEnds) {
    super({ allowHalfOpen: false })
    this.#ends = ends
    this.remoteAddress = ends.remote.host
    this.remotePort = ends.remote.port
    this.#flow = new MemoryFlow(network, {
      from: ends.local.host,
      to: ends.remote.host,
      arrive: (segment) => this.#peer?.receive(segment),
      onTimeout: () => this.fail('ETIMEDOUT', 'write ETIMEDOUT'),
    })
  }

  /** Includes bytes that wait to be written, as in `net`. */
  get bytesWritten(): number {
    return this.#writtenBytes + this.writableLength
  }

  /** Connects this socket to the other end. */
  pairWith(peer: MemorySocket): void {
    this.#peer = peer
    const resumeWrite = this.#resumeWrite
    this.#resumeWrite = undefined
    resumeWrite?.()
  }

  /** A simulated socket never keeps the process alive. */
  unref(): this {
    return this
  }

  /** Completes the connection on the client side, and emits `connect`. */
  open(peer: MemorySocket): void {
    this.pairWith(peer)
    this.#enter(() => this.emit('connect'))
  }

  /** Destroys the socket with a system error. */
  fail(code: string, message: string): void {
    this.#dispatch(() => this.destroy(systemError(code, message)))
  }

  /** Resets the connection, as the OS does when the process crashes. */
  abort(): void {
    this.#flow.sendReset()
    this.#enter(() => this.destroy(systemError('ECONNRESET', 'the process of this node has crashed')))
  }

  receive(segment: Segment): void {
    if (segment.kind === 'reset') this.fail('ECONNRESET', 'read ECONNRESET')
    else this.#dispatch(() => this.#enqueue(segment))
  }

  setTimeout(ms: number, callback?: () => void): this {
    this.#idleMs = ms
    if (callback !== undefined) this.once('timeout', callback)
    this.#resetIdleTimer()
    return this
  }

  override _read(): void {
    this.#wantsMore = true
    this.#deliver()
  }

  override _write(chunk: Buffer, _encoding: string, callback: Callback): void {
    if (this.#peer === undefined) {
      this.#resumeWrite = () => this._write(chunk, _encoding, callback)
      return
    }
    this.#resetIdleTimer()
    for (let start = 0; start < chunk.length; start += SEGMENT_BYTES_MAX) {
      // Copied, because the writer may reuse its buffer after the callback.
      this.#flow.send({ kind: 'data', bytes: Buffer.from(chunk.subarray(start, start + SEGMENT_BYTES_MAX)) })
    }
    this.#unreadBytes += chunk.length
    const complete = (): void => {
      this.#writtenBytes += chunk.length
      callback()
    }
    if (this.#unreadBytes <= WINDOW_BYTES) complete()
    else this.#resumeWrite = complete
  }

  override _final(callback: Callback): void {
    const end = (): void => {
      this.#flow.send({ kind: 'end' })
      callback()
    }
    if (this.#peer === undefined) this.#resumeWrite = end
    else end()
  }

  override _destroy(error: Error | null, callback: (error: Error | null) => void): void {
    this.#ends.loop.clock.clearTimer(this.#idleTimer)
    if (!this.writableFinished && error === null) this.#flow.send({ kind: 'end' })
    else if (error !== null) this.#flow.stop()
    this.#ends.onClosed(this)
    callback(error)
  }

  /** The other end has read this many bytes. */
  acknowledge(bytes: number): void {
    this.#unreadBytes -= bytes
    if (this.#unreadBytes > WINDOW_BYTES || this.#resumeWrite === undefined) return
    const resumeWrite = this.#resumeWrite
    this.#resumeWrite = undefined
    this.#dispatch(resumeWrite)
  }

  /** Hands an event to the process, which may be frozen. */
  #dispatch(event: () => void): void {
    this.#ends.loop.handleSocketEvent(() => this.#enter(event))
  }

  #enqueue(segment: Segment): void {
    if (this.destroyed) {
      if (segment.kind === 'data') this.#flow.sendReset()
      return
    }
    this.#resetIdleTimer()
    this.#arrived.push(segment)
    this.#deliver()
  }

  #deliver(): void {
    while (this.#wantsMore && !this.destroyed) {
      const segment = this.#arrived.shift()
      if (segment?.kind === 'data') {
        this.bytesRead += segment.bytes.length
        this.#wantsMore = this.push(segment.bytes)
        this.#peer?.acknowledge(segment.bytes.length)
      } else {
        if (segment?.kind === 'end') this.push(null)
        return
      }
    }
  }

  #resetIdleTimer(): void {
    const { clock } = this.#ends.loop
    clock.clearTimer(this.#idleTimer)
    this.#idleTimer = undefined
    if (this.#idleMs === 0 || this.destroyed) return
    this.#idleTimer = clock.setTimeout(() => this.#enter(() => this.emit('timeout')), this.#idleMs)
  }
}
