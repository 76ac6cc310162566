/**
 * Assigns sequence numbers to pings, and routes each ack and nack to the component that sent the ping (memberlist's
 * `ackHandlers`). A handler is removed by its ack. The component that set it removes it when it stops waiting.
 *
 * Sequence numbers are a counter and not a secret. Anyone who sees our packets can forge acks, unless encryption is on.
 */
import type { HostPort } from '../../base/address.ts'

interface AckHandler {
  onAck(now: number, from: HostPort): void
  /** A member that was asked for an indirect ping reports that it got no ack (Lifeguard 3.1). */
  onNack?(): void
}

export class AckHandlers {
  readonly #handlers = new Map<number, AckHandler>()
  #seqNo = 0

  /** Returns a sequence number without a handler, for a ping whose ack over UDP is not awaited. */
  nextSeqNo(): number {
    this.#seqNo = (this.#seqNo + 1) >>> 0
    return this.#seqNo
  }

  /** Returns the sequence number for a new ping, whose replies go to `handler`. */
  expect(handler: AckHandler): number {
    const seqNo = this.nextSeqNo()
    this.#handlers.set(seqNo, handler)
    return seqNo
  }

  remove(seqNo: number | undefined): void {
    if (seqNo !== undefined) this.#handlers.delete(seqNo)
  }

  /** Returns whether a handler was waiting for the ack. */
  handleAck(seqNo: number, from: HostPort, now: number): boolean {
    const handler = this.#handlers.get(seqNo)
    this.#handlers.delete(seqNo)
    handler?.onAck(now, from)
    return handler !== undefined
  }

  handleNack(seqNo: number): void {
    this.#handlers.get(seqNo)?.onNack?.()
  }
}
