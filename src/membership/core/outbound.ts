/**
 * Builds everything that the core sends: it encodes messages into packets, piggybacks broadcasts on them, and starts
 * TCP exchanges. The results are queued as effects until the driver drains them.
 */
import { formatHostPort, type HostPort } from '../../base/address.ts'
import { COMPOUND_HEADER_BYTES, COMPOUND_PART_BYTES, encodeCompound } from '../wire/compound.ts'
import { encodeMessage } from '../wire/encode.ts'
import type { PacketMessage, Ping, Source } from '../wire/messages.ts'
import type { SwimConfig } from './config.ts'
import type { Effect, MemberEventType, Notice } from './effects.ts'
import { endpointOf, type MemberEntry, type Self, snapshotOf } from './member.ts'
import type { ConnectOutcome, ExchangeResult } from './swim-contract.ts'

export interface OutboundParts {
  readonly config: SwimConfig
  readonly self: Self
  readonly wallOffsetMs: number
  /** Returns encoded broadcasts for this member. They take at most `budget` bytes, including their compound headers. */
  readonly piggyback: (target: MemberEntry, budget: number) => readonly Uint8Array[]
}

export type ExchangeRequest = Omit<Extract<Effect, { type: 'exchange' }>, 'type' | 'id'>

interface TcpPing extends Pick<ExchangeRequest, 'timeoutMs' | 'connectMs'> {
  readonly seqNo: number
  /** The name that the peer must have in order to reply. */
  readonly node: string
}

/** `wrong-reply` means that the peer replied with something other than the expected ack. */
export type TcpPingOutcome = 'ack' | 'wrong-reply' | ConnectOutcome

type OnEnd = (result: ExchangeResult, now: number) => void

export class Outbound {
  readonly #parts: OutboundParts
  #effects: Effect[] = []
  #exchangeId = 0
  readonly #exchanges = new Map<number, OnEnd>()

  constructor(parts: OutboundParts) {
    this.#parts = parts
  }

  /** Sends a message to a member, and fills the rest of the packet with broadcasts. */
  sendMessage(to: HostPort, message: PacketMessage, target: MemberEntry): void {
    const { config, piggyback } = this.#parts
    const bytes = encodeMessage(message)
    const budget = config.packetBytesMax - COMPOUND_HEADER_BYTES - COMPOUND_PART_BYTES - bytes.length
    this.sendParts(to, [bytes, ...piggyback(target, budget)])
  }

  /** A ping to a suspect carries the suspicion, so that the suspect can refute it (the buddy system, Lifeguard 3.3). */
  sendPing(target: MemberEntry, seqNo: number, withSuspicion: boolean = target.state === 'suspect'): void {
    const { name: node, incarnation } = target
    const ping: Ping = { type: 'ping', seqNo, node, source: this.source() }
    if (!withSuspicion) {
      this.sendMessage(target, ping, target)
      return
    }
    const suspect = encodeMessage({ type: 'suspect', node, incarnation, from: this.#parts.self.name })
    this.sendParts(target, [encodeMessage(ping), suspect])
  }

  /** Sends one message without piggybacked broadcasts, as is required for an unvalidated address. */
  sendBare(to: HostPort, message: PacketMessage): void {
    this.sendParts(to, [encodeMessage(message)])
  }

  /** Sends exactly these encoded messages as one packet. */
  sendParts(to: HostPort, parts: readonly Uint8Array[]): void {
    const [only, second] = parts
    if (only === undefined) return
    const endpoint = { host: to.host, port: to.port }
    this.emit({ type: 'packet', to: endpoint, bytes: second === undefined ? only : encodeCompound(parts) })
  }

  /**
   * Returns false and sends nothing if the message is larger than a packet, as one that was received over TCP can be.
   */
  sendIfFits(to: HostPort, bytes: Uint8Array): boolean {
    const fits = bytes.length <= this.#parts.config.packetBytesMax
    if (fits) this.sendParts(to, [bytes])
    return fits
  }

  /** Sends a ping over a new TCP connection. */
  tcpPing(to: HostPort, ping: TcpPing, onEnd: (outcome: TcpPingOutcome, now: number) => void): void {
    const { seqNo, node, ...timeouts } = ping
    const bytes = encodeMessage({ type: 'ping', seqNo, node, source: this.source() })
    this.startExchange({ to, bytes, expectReply: true, ...timeouts }, (result, now) => {
      if (!result.ok) onEnd(result.door, now)
      else onEnd(result.message?.type === 'ack' && result.message.seqNo === seqNo ? 'ack' : 'wrong-reply', now)
    })
  }

  /** Asks the driver for a TCP exchange, and calls `onEnd` with the result. Returns the id of the exchange. */
  startExchange({ to, ...request }: ExchangeRequest, onEnd?: OnEnd): number {
    const id = this.nextExchangeId()
    if (onEnd !== undefined) this.#exchanges.set(id, onEnd)
    this.emit({ type: 'exchange', id, to: { host: to.host, port: to.port }, ...request })
    return id
  }

  endExchange(id: number, result: ExchangeResult, now: number): void {
    const onEnd = this.#exchanges.get(id)
    this.#exchanges.delete(id)
    onEnd?.(result, now)
  }

  nextExchangeId(): number {
    return ++this.#exchangeId
  }

  emit(effect: Effect): void {
    this.#effects.push(effect)
  }

  event(type: MemberEventType, entry: MemberEntry): void {
    this.emit({ type: 'event', event: { type, member: snapshotOf(entry, this.#parts.wallOffsetMs) } })
  }

  notice(notice: Notice): void {
    this.emit({ type: 'notice', notice })
  }

  drain(): Effect[] {
    const effects = this.#effects
    if (effects.length > 0) this.#effects = []
    return effects
  }

  /** The advertised `host:port` of this node. */
  address(): string {
    return formatHostPort(endpointOf(this.#parts.self.identity))
  }

  /** The name and address of this node, which a ping carries as its reply address. */
  source(): Source {
    const { name, identity } = this.#parts.self
    return { addr: identity.addr, port: identity.port, node: name }
  }
}
