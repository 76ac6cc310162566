/**
 * One direction of a simulated TCP connection. Segments arrive in order. A lost segment is retransmitted with
 * exponential backoff, and the connection times out after too many attempts.
 */
import type { Timer } from '../base/clock.ts'
import type { MemoryNetwork } from './memory-network.ts'

export type Segment =
  | { readonly kind: 'data'; readonly bytes: Buffer }
  | { readonly kind: 'end' }
  /** A TCP reset: the peer has aborted the connection or does not know it. */
  | { readonly kind: 'reset' }

interface FlowEnds {
  readonly from: string
  readonly to: string
  readonly arrive: (segment: Segment) => void
  /** Called when all retransmissions were lost, which takes about 15 minutes. */
  readonly onTimeout: () => void
}

/** The retransmission timeouts and the number of retries (`tcp_retries2`) follow Linux. */
const RETRANSMIT_MS = 200
const RETRANSMIT_MS_MAX = 120_000
const RETRANSMITS_MAX = 15

export class MemoryFlow {
  readonly #network: MemoryNetwork
  readonly #ends: FlowEnds
  readonly #unsent: Segment[] = []
  readonly #inFlight: Segment[] = []
  #lastArrivesAt = 0
  #retransmits = 0
  #retransmitTimer: Timer | undefined

  constructor(network: MemoryNetwork, ends: FlowEnds) {
    this.#network = network
    this.#ends = ends
  }

  send(segment: Segment): void {
    this.#unsent.push(segment)
    if (this.#retransmitTimer === undefined) this.#sendAll()
  }

  /** Drops unsent segments and sends a reset, which is never retransmitted. */
  sendReset(): void {
    this.stop()
    if (this.#network.trySend(this.#ends.from, this.#ends.to)) this.#transmit({ kind: 'reset' })
  }

  /** Drops unsent segments. Segments in flight still arrive. */
  stop(): void {
    this.#unsent.length = 0
    this.#network.clock.clearTimer(this.#retransmitTimer)
    this.#retransmitTimer = undefined
  }

  #sendAll(): void {
    const { from, to } = this.#ends
    for (let segment = this.#unsent[0]; segment !== undefined; segment = this.#unsent[0]) {
      if (!this.#network.trySend(from, to)) {
        this.#scheduleRetransmit()
        return
      }
      this.#retransmits = 0
      this.#unsent.shift()
      this.#transmit(segment)
    }
  }

  #scheduleRetransmit(): void {
    if (this.#retransmits === RETRANSMITS_MAX) {
      this.stop()
      this.#ends.onTimeout()
      return
    }
    const backoffMs = Math.min(RETRANSMIT_MS_MAX, RETRANSMIT_MS * 2 ** this.#retransmits++)
    this.#retransmitTimer = this.#network.clock.setTimeout(() => {
      this.#retransmitTimer = undefined
      this.#sendAll()
    }, backoffMs)
  }

  /** Puts a segment in flight. To keep the order, each timer delivers the oldest segment in flight and not its own. */
  #transmit(segment: Segment): void {
    const { clock, links } = this.#network
    const { from, to } = this.#ends
    const now = clock.monotonicMs()
    this.#inFlight.push(segment)
    this.#lastArrivesAt = Math.max(this.#lastArrivesAt, now + links.delayMs(from, to))
    const arrive = (): void => {
      const first = this.#inFlight.shift()
      if (first !== undefined) this.#ends.arrive(first)
    }
    if (this.#lastArrivesAt <= now) clock.setImmediate(arrive)
    else clock.setTimeout(arrive, this.#lastArrivesAt - now)
  }
}
