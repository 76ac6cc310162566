/**
 * Runs the TLS handshakes of accepted connections. It limits their duration and size, and passes each finished
 * connection on with what the caller has proven. `RpcServer` limits the number of handshakes, and `ChannelSecurity`
 * decides whom to trust.
 */
import type { Socket } from 'node:net'
import type { Server, TLSSocket } from 'node:tls'
import { remoteAddressOf } from '../../base/address.ts'
import type { LinkedList, ListNode } from '../../base/linked-list.ts'
import { runtimeName } from '../../base/platform.ts'
import type { ConnectionProof, Refusal } from '../wire/hello.ts'
import type { RpcLimits } from '../wire/limits.ts'
import { type ChannelSecurity, calleeHandshakeFault } from './channel-security.ts'

/** An accepted connection that has not sent its hello yet. */
export interface PendingConnection {
  readonly socket: Socket
  readonly deadlineAt: number
  /** Absent during the TLS handshake. */
  readonly proof?: ConnectionProof
}

interface SecureAcceptorOptions {
  /** The server's list of pending connections. Handshakes are added to it, so that the server can evict them. */
  readonly pendingConnections: LinkedList<PendingConnection>
  readonly security: ChannelSecurity
  readonly limits: RpcLimits
  readonly steadyNow: () => number
  readonly onSecure: (socket: TLSSocket, proof: ConnectionProof) => void
  readonly onRefused: (refusal: Refusal, address: string) => void
}

/**
 * A caller that rejects our certificate closes within this fraction of `connectMs`. A later close means it timed out.
 */
const SLOW_HANDSHAKE_FRACTION = 1 / 4

interface Handshake {
  readonly entry: ListNode<PendingConnection>
  /** The keys or certificates have changed since the handshake began, so its result must be checked again. */
  isOutdated: boolean
}

export class SecureAcceptor {
  readonly #options: SecureAcceptorOptions
  readonly #server: Server
  /**
   * Set on Bun, which cannot start a TLS handshake on a socket that a TCP server has accepted. There, this TLS server
   * must listen on the port itself, and its connections must be passed to `accept`.
   */
  readonly listener: Server | undefined
  /** The handshakes in progress, by the caller's address and port, which are unique per connection. */
  readonly #handshakes = new Map<string, Handshake>()
  #stalledAt = Number.NEGATIVE_INFINITY

  constructor(options: SecureAcceptorOptions) {
    this.#options = options
    const { createServer } = process.getBuiltinModule('node:tls')
    this.#server = createServer(options.security.serverOptions(), (socket) => this.#secured(socket))
    this.listener = runtimeName() === 'Bun' ? this.#server : undefined
    this.#server.on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
      const address = remoteAddressOf(socket)
      // A connection that has closed is reported in `accept`, because its address is not available here any more.
      if (this.#take(address)) options.onRefused(calleeHandshakeFault(error.code), address)
    })
  }

  accept(socket: Socket): void {
    const { limits, pendingConnections, onRefused, security, steadyNow } = this.#options
    const address = remoteAddressOf(socket)
    // A socket without an address has already closed, and its handshake could not be told apart from others.
    if (socket.remoteAddress === undefined) socket.on('error', () => {}).destroy()
    if (socket.destroyed) return void onRefused(abortedHandshake(0, true), address)
    const startedAt = steadyNow()
    const entry = pendingConnections.add({ socket, deadlineAt: startedAt + limits.helloMs })
    this.#handshakes.set(address, { entry, isOutdated: false })
    socket.once('close', () => {
      // A close is ordinary unless it suggests that the caller rejected our certificate. It does not if keys are used
      // (a wrong key causes a TLS error), if this process was just stalled, or if the handshake was slow.
      const hasTimedOut =
        security.kind === 'keys' ||
        startedAt < this.#stalledAt + limits.connectMs ||
        steadyNow() - startedAt > limits.connectMs * SLOW_HANDSHAKE_FRACTION
      if (this.#take(address)) onRefused(abortedHandshake(socket.bytesRead, hasTimedOut), address)
    })
    if (this.listener === undefined) this.#server.emit('connection', socket)
    else socket.on('error', () => {}).setNoDelay(true) // Errors are reported as `tlsClientError`.
  }

  /** Records that this process was stalled until now. The callers that it accepts next may have timed out long ago. */
  noteStall(): void {
    this.#stalledAt = this.#options.steadyNow()
  }

  /** Makes new handshakes use the current keys or certificates. */
  renew(): void {
    this.#server.setSecureContext(this.#options.security.serverOptions())
    for (const handshake of this.#handshakes.values()) handshake.isOutdated = true
  }

  sweep(): void {
    const { limits, onRefused, steadyNow } = this.#options
    const { helloMs, handshakeBytesMax } = limits
    const now = steadyNow()
    for (const [address, { entry }] of this.#handshakes) {
      const { socket, deadlineAt } = entry.value
      const isLate = now >= deadlineAt
      if (!isLate && socket.bytesRead <= handshakeBytesMax) continue
      const [reason, limit] = isLate
        ? (['tls-timeout', `longer than ${helloMs} ms`] as const)
        : (['tls-too-long', `more than ${handshakeBytesMax} bytes`] as const)
      if (this.#take(address)) onRefused({ reason, message: `its TLS handshake took ${limit}` }, address)
      socket.destroy()
    }
  }

  /** Removes a handshake. Returns false if it had already ended or the server had evicted it. */
  #take(address: string): boolean {
    const handshake = this.#handshakes.get(address)
    this.#handshakes.delete(address)
    return handshake !== undefined && this.#options.pendingConnections.remove(handshake.entry)
  }

  #secured(socket: TLSSocket): void {
    const address = remoteAddressOf(socket)
    const isOutdated = this.#handshakes.get(address)?.isOutdated === true
    this.#take(address)
    const proof = this.#options.security.verifyCaller(socket)
    if (isOutdated && !proof.isTrusted()) return void socket.destroy()
    if (proof.refusal !== undefined) this.#options.onRefused(proof.refusal, address)
    this.#options.onSecure(socket, proof)
  }
}

/** Classifies an aborted handshake. A load balancer's port check sends nothing, and is not reported as a fault. */
function abortedHandshake(bytesRead: number, hasTimedOut: boolean): Refusal {
  if (bytesRead === 0) return { reason: 'tls-nothing-said', message: 'the caller sent nothing' }
  if (hasTimedOut) return { reason: 'tls-given-up', message: 'the caller abandoned a slow TLS handshake' }
  const message =
    'the caller aborted the TLS handshake: it may use keys instead of certificates, or it may not trust the certificate of this node'
  return { reason: 'tls-broken-off', message }
}
