/**
 * Handles accepted connections until their hello has arrived, and reports callers that were refused. Anyone can open
 * many connections, so until its first frame is complete a connection costs only its socket and a few bytes.
 * `RpcServer` limits the number and the age of these connections, and `ServerSide` validates the hello.
 */

import { concatBytes, EMPTY_BYTES } from '../../../base/bytes.ts'
import type { Counters } from '../../../base/counters.ts'
import type { ShoalError } from '../../../base/errors.ts'
import { createFault, FaultLimiter } from '../../../base/faults.ts'
import type { LinkedList } from '../../../base/linked-list.ts'
import type { PendingConnection } from '../../tls/secure-acceptor.ts'
import { readU32 } from '../../wire/bytes.ts'
import { FrameKind, HEAD_BYTES, LENGTH_BYTES } from '../../wire/frame.ts'
import { beginsTls, type ExpectedReason, type Refusal } from '../../wire/hello.ts'
import { HELLO_BYTES_MAX } from '../../wire/limits.ts'

interface HelloOptions {
  readonly pendingConnections: LinkedList<PendingConnection>
  /** Called with bytes that start with a hello frame or a TLS record. All listeners were removed from the socket. */
  readonly onHello: (bytes: Uint8Array) => void
  readonly onDropped: (reason: 'closed-before-hello' | FirstFrameFault) => void
}

type FirstFrameFault = 'frame-too-short' | 'frame-too-large' | 'no-hello'

/**
 * Registers a pending connection and buffers its input until the first frame is complete. Drops it if that is no hello.
 */
export function awaitHello(
  connection: PendingConnection,
  { pendingConnections, onHello, onDropped }: HelloOptions,
): void {
  const { socket } = connection
  const entry = pendingConnections.add(connection)
  let received: Uint8Array = EMPTY_BYTES
  const onClose = (): void => {
    if (pendingConnections.remove(entry)) onDropped('closed-before-hello')
  }
  const onData = (chunk: Uint8Array): void => {
    received = received.length === 0 ? chunk : concatBytes([received, chunk])
    if (!hasFirstFrame(received) || !pendingConnections.remove(entry)) return
    const fault = firstFrameFault(received)
    if (fault === undefined) {
      socket.off('error', ignore).off('close', onClose).off('data', onData)
      onHello(received)
    } else {
      socket.destroy()
      onDropped(fault)
    }
  }
  socket.on('error', ignore).on('close', onClose).on('data', onData)
}

/** Whether the first frame is complete, or its length is impossible. */
function hasFirstFrame(bytes: Uint8Array): boolean {
  if (bytes.length < LENGTH_BYTES) return false
  const announced = readU32(bytes, 0)
  return announced < HEAD_BYTES || announced > HELLO_BYTES_MAX || bytes.length >= LENGTH_BYTES + announced
}

/** A TLS record is let through, so that `ServerSide` can report that this node does not use TLS. */
function firstFrameFault(bytes: Uint8Array): FirstFrameFault | undefined {
  if (beginsTls(bytes, bytes.length)) return undefined
  const announced = readU32(bytes, 0)
  if (announced < HEAD_BYTES) return 'frame-too-short'
  if (announced > HELLO_BYTES_MAX) return 'frame-too-large'
  return bytes[LENGTH_BYTES] === FrameKind.hello ? undefined : 'no-hello'
}

/** Ignores a socket error. The `close` event follows and is handled. */
function ignore(): void {}

/**
 * Reasons that occur in healthy clusters and cause no `fault`: a call meant for this node before its restart, a load
 * balancer's health check, a client's name query, and a connection attempt that lost the race against a parallel one.
 */
function isExpected(reason: Refusal['reason']): reason is ExpectedReason {
  return ['wrong-boot', 'name-query', 'tls-nothing-said', 'tls-given-up'].includes(reason)
}

interface RefusalReporterOptions {
  readonly counters: Counters
  readonly now: () => number
  readonly onFault: ((error: ShoalError) => void) | undefined
}

/**
 * Counts refused callers, and reports each reason as a `fault` at most once a minute, because a node with the wrong key
 * retries forever.
 */
export class RefusalReporter {
  readonly #options: RefusalReporterOptions
  readonly #limiter: FaultLimiter

  constructor(options: RefusalReporterOptions) {
    this.#options = options
    this.#limiter = new FaultLimiter(options.now)
  }

  add({ reason, message }: Refusal, address: string): void {
    const { counters, onFault } = this.#options
    counters.add(reason)
    if (onFault === undefined || isExpected(reason)) return
    const count = this.#limiter.add(reason)
    if (count === undefined) return
    const more = count === 1 ? '' : `, ${count} times since the last report`
    onFault(createFault('CALLER_REFUSED', reason, `a caller at ${address} was refused (${reason}): ${message}${more}`))
  }
}
