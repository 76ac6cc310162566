/**
 * Answers pings, and relays indirect pings for other members (ping-req, SWIM 3.1). For an indirect ping, it forwards
 * the target's ack, or sends a nack if the target does not answer in time.
 *
 * A ping names its reply address, which an attacker can choose. Broadcasts are therefore piggybacked only on acks to
 * validated members, and all other replies are subject to the amplification limit.
 */
import { type HostPort, ipFromBytes, isSameEndpoint } from '../../base/address.ts'
import { EMPTY_BYTES } from '../../base/bytes.ts'
import { TokenBucket } from '../../base/token-bucket.ts'
import type { MemberEntry } from '../core/member.ts'
import { NEVER } from '../core/timers.ts'
import type { SwimContext } from '../state/context.ts'
import type { Reconnector } from '../sync/reconnect.ts'
import { encodeMessage } from '../wire/encode.ts'
import type { IndirectPing, Ping, Source } from '../wire/messages.ts'

/** The maximum number of indirect pings in flight. Further requests are dropped. */
const RELAYS_MAX = 1_024
/** A forged request makes this node ping any address. The rate is far above what a cluster with many failures needs. */
const RELAY_RATE = { perSecond: 128, burst: 256 }
/**
 * The nack is sent after this share of the requester's remaining time, so that it arrives before the deadline
 * (Lifeguard 3.1).
 */
const NACK_SHARE = 0.8

export class Responder {
  readonly #context: SwimContext
  readonly #reconnector: Reconnector
  readonly #relayBucket: TokenBucket
  #relaysInFlight = 0

  constructor(context: SwimContext, reconnector: Reconnector, now: number) {
    this.#context = context
    this.#reconnector = reconnector
    this.#relayBucket = new TokenBucket(RELAY_RATE, now)
  }

  handlePing(ping: Ping, from: HostPort, now: number): void {
    const { amplification, outbound, members, self, count } = this.#context
    // A ping without a name looks for a restarted node. A node that has left and is finishing its calls must not answer
    // it.
    if (!this.#isForThisNode(ping) || (ping.node === '' && self.leaving)) return
    const ack = { type: 'ack', seqNo: ping.seqNo, payload: EMPTY_BYTES } as const
    const to = replyAddressOf(ping.source) ?? from
    const name = ping.source?.node
    this.#recordSender(ping, now)
    const isUnknown = name !== undefined && members.get(name) === undefined
    if (isUnknown && isSameEndpoint(to, from)) this.#reconnector.handleUnknownSender(name, from, now, ping.node !== '')
    const sender = this.#validatedMember(name, to)
    if (sender === undefined ? !amplification.tryReflect(encodeMessage(ack).length) : !amplification.tryReply()) {
      count('answers-full')
    } else if (sender === undefined) outbound.sendBare(to, ack)
    else outbound.sendMessage(to, ack, sender)
  }

  /** Returns the encoded ack, or undefined if the ping was meant for another node. */
  handleTcpPing(ping: Ping, now: number): Uint8Array | undefined {
    if (!this.#isForThisNode(ping)) return undefined
    this.#recordSender(ping, now)
    return encodeMessage({ type: 'ack', seqNo: ping.seqNo, payload: EMPTY_BYTES })
  }

  handleIndirectPing(request: IndirectPing, from: HostPort, now: number): void {
    const { outbound, count } = this.#context
    const host = ipFromBytes(request.target)
    if (host === undefined) return
    if (this.#relaysInFlight >= RELAYS_MAX || !this.#relayBucket.tryTake(now)) {
      count('relays-full')
      return
    }
    const seqNo = this.#startRelay(request, replyAddressOf(request.source) ?? from, now)
    const ping = { type: 'ping', seqNo, node: request.node, source: outbound.source() } as const
    // The ping must not be larger than the request. Without a source field, the target replies to the packet's sender.
    const isLarger = encodeMessage(ping).length > encodeMessage(request).length
    outbound.sendBare({ host, port: request.port }, isLarger ? { ...ping, source: undefined } : ping)
  }

  /** Sets up the ack handler and the timers of one indirect ping, and returns its sequence number. */
  #startRelay(request: IndirectPing, origin: HostPort, now: number): number {
    const { config, acks, outbound, timers } = this.#context
    const { seqNo: originSeqNo, nack: wantsNack } = request
    const originName = request.source?.node ?? ''
    const remainingMs = Math.min(config.probeTimeoutMs, config.probeIntervalMs - config.probeTimeoutMs)
    const finish = (): void => {
      this.#relaysInFlight--
      acks.remove(seqNo)
      nackTimer.dispose()
      expiryTimer.dispose()
    }
    const nackTimer = timers.create('relayedPing', wantsNack ? now + NACK_SHARE * remainingMs : NEVER, () =>
      outbound.sendBare(origin, { type: 'nack', seqNo: originSeqNo }),
    )
    const expiryTimer = timers.create('relayedPing', now + config.probeTimeoutMs, finish)
    const seqNo = acks.expect({
      onAck: () => {
        finish()
        const ack = { type: 'ack', seqNo: originSeqNo, payload: EMPTY_BYTES } as const
        const requester = this.#validatedMember(originName, origin)
        if (requester === undefined) outbound.sendBare(origin, ack)
        else outbound.sendMessage(origin, ack, requester)
      },
    })
    this.#relaysInFlight++
    return seqNo
  }

  #recordSender({ source }: Ping, now: number): void {
    const entry = source && this.#context.members.get(source.node)
    const address = replyAddressOf(source)
    if (entry !== undefined && address !== undefined && isSameEndpoint(entry, address)) entry.pingedUsAt = now
  }

  #isForThisNode(ping: Ping): boolean {
    if (ping.node === '' || ping.node === this.#context.self.name) return true
    this.#context.count('wrong-name')
    return false
  }

  /** Returns the member with this name, if `address` is its validated address. */
  #validatedMember(name: string | undefined, address: HostPort): MemberEntry | undefined {
    const entry = name === undefined ? undefined : this.#context.members.get(name)
    return entry?.validated && isSameEndpoint(entry, address) ? entry : undefined
  }
}

function replyAddressOf(source: Source | undefined): HostPort | undefined {
  if (source === undefined) return undefined
  const host = ipFromBytes(source.addr)
  return host === undefined ? undefined : { host, port: source.port }
}
