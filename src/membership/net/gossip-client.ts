/**
 * Queries cluster members through their gossip ports without joining the cluster. Its requests list no member, so the
 * nodes do not learn of the client and emit no events. Clients and the CLI use it, and interpret the answers.
 */
import { connect, type Socket } from 'node:net'
import { formatHostPort, type HostPort, ipToBytes } from '../../base/address.ts'
import { EMPTY_BYTES } from '../../base/bytes.ts'
import type { Clock } from '../../base/clock.ts'
import { type Runtime, systemRuntime } from '../../base/runtime.ts'
import type { Member } from '../core/member.ts'
import { memberOf } from '../sync/merge.ts'
import { decodePacket } from '../wire/decode.ts'
import { encodeMessage, encodePushPull } from '../wire/encode.ts'
import type { PacketMessage } from '../wire/messages.ts'
import { GossipCipher } from './cipher.ts'
import { Envelope } from './envelope.ts'
import { type GossipKey, Keyring } from './keyring.ts'
import { exchangeOver } from './stream-exchange.ts'
import { UdpTransport } from './udp-transport.ts'

/** One member's view of the cluster. */
export interface MemberView {
  /**
   * The member list. A shoal node lists itself first. The time of each member's last state change is not transmitted.
   */
  readonly members: readonly Member[]
  /** The registry state in the reply. It is empty if there was none. */
  readonly state: Uint8Array
}

const TRIES = 3

export class GossipClient {
  readonly #envelope: Envelope
  readonly #runtime: Runtime
  readonly #open = new Set<Socket>()

  /** Throws INVALID_OPTION for an invalid cluster name or key. */
  constructor(cluster: string, keys: readonly GossipKey[] | undefined, runtime: Runtime = systemRuntime) {
    this.#runtime = runtime
    this.#envelope = new Envelope(cluster, keys && new GossipCipher(new Keyring(keys)))
  }

  /**
   * Fetches a node's member list with a push/pull. If `state` is a registry digest, the reply contains the records
   * which that registry lacks. Rejects with an error that describes the failure. If the exchange itself failed, the
   * error's `reason` is an `ExchangeFailureReason`. With `recent`, the node omits the members that departed long ago.
   */
  async fetchState(
    at: HostPort,
    timeoutMs: number,
    state: Uint8Array = EMPTY_BYTES,
    recent = false,
  ): Promise<MemberView> {
    const shared = state.length > 0
    const bytes = encodePushPull({ type: 'pushPull', join: false, recent, shared, nodes: [], userState: state })
    const { clock, sockets } = this.#runtime
    const context = { envelope: this.#envelope, clock, onDrop: () => {}, open: this.#open }
    const request = { to: at, bytes, expectReply: true, timeoutMs }
    const result = await exchangeOver(sockets?.connect ?? connect, request, context)
    if (!result.ok) throw Object.assign(new Error(result.error), { reason: result.reason })
    const { message } = result
    if (message?.type === 'pushPull') {
      const now = clock.monotonicMs()
      const members = message.nodes.map((node) => memberOf(node, clock.wallMs() - now, now))
      return { members, state: message.userState }
    }
    throw new Error(
      message?.type === 'err'
        ? `the node replied with an error: ${message.error}`
        : `${formatHostPort(at)} did not return a member list`,
    )
  }

  /** Returns true if the node answers a UDP ping. Packets can be lost, so it tries three times. */
  async ping(at: HostPort, timeoutMs: number): Promise<boolean> {
    return (
      (await this.#request(at, timeoutMs, (seqNo) => ({ type: 'ping', seqNo, node: '', source: undefined }))) === 'ack'
    )
  }

  /**
   * Asks `via` to ping another member, and returns whether that member answered. Returns undefined if `via` does not
   * reply.
   */
  async pingIndirectly(
    via: HostPort,
    other: HostPort & { readonly name: string },
    timeoutMs: number,
  ): Promise<boolean | undefined> {
    const { host, port, name: node } = other
    const target = ipToBytes(host) ?? EMPTY_BYTES
    const request = { type: 'indirectPing', target, port, node, nack: true, source: undefined } as const
    const answer = await this.#request(via, timeoutMs, (seqNo) => ({ ...request, seqNo }))
    return answer === undefined ? undefined : answer === 'ack'
  }

  /** Aborts all exchanges in progress. */
  close(): void {
    for (const socket of this.#open) socket.destroy()
  }

  /**
   * Sends a request up to three times. Returns `ack` if any attempt was acknowledged, or else `nack` if any was
   * refused.
   */
  async #request(
    at: HostPort,
    timeoutMs: number,
    createRequest: (seqNo: number) => PacketMessage,
  ): Promise<'ack' | 'nack' | undefined> {
    const { clock, sockets } = this.#runtime
    const udp = await UdpTransport.bind({ host: at.host.includes(':') ? '::' : '0.0.0.0', port: 0 }, sockets)
    let last: 'nack' | undefined
    try {
      for (let seqNo = 1; seqNo <= TRIES; seqNo++) {
        const answer = nextAckOrNack(udp, this.#envelope, timeoutMs, clock)
        udp.send(this.#envelope.wrapPacket(encodeMessage(createRequest(seqNo))), at)
        const type = await answer
        if (type === 'ack') return type
        last = type ?? last
      }
      return last
    } finally {
      await udp.close()
    }
  }
}

/**
 * Resolves with the type of the next ack or nack, whatever its sequence number, or with undefined after the timeout.
 */
function nextAckOrNack(
  udp: UdpTransport,
  envelope: Envelope,
  timeoutMs: number,
  clock: Clock,
): Promise<'ack' | 'nack' | undefined> {
  return new Promise((resolve) => {
    const timer = clock.setTimeout(() => resolve(undefined), timeoutMs)
    const take = (bytes: Uint8Array): void => {
      const opened = envelope.unwrapPacket(bytes)
      const messages = opened.ok ? decodePacket(opened.rest).messages : []
      for (const { type } of messages) {
        if (type !== 'ack' && type !== 'nack') continue
        clock.clearTimer(timer)
        resolve(type)
      }
    }
    udp.listen(take, () => {})
  })
}
