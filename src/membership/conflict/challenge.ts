/**
 * Finds out whether a process at another address answers to this node's name. It pings the address directly over UDP
 * and TCP, and then through other members, in two rounds. `name-conflict.ts` decides who keeps the name.
 */
import { endpointOf, isSameAddress, type WireAddress } from '../core/member.ts'
import { NEVER, type Timer } from '../core/timers.ts'
import { sendIndirectPings } from '../probe/probe.ts'
import type { SwimContext } from '../state/context.ts'
import type { Ping } from '../wire/messages.ts'

/** `echo` means that this node received its own ping, so the address leads back to this node. */
type ChallengeResult = 'answered' | 'unanswered' | 'echo'

/** A lost packet must not be mistaken for a dead node, so there are two rounds of one probe interval each. */
const ROUNDS = 2

export class Challenge {
  readonly #context: SwimContext
  readonly #target: WireAddress
  readonly #seqNo: number
  readonly #timer: Timer
  #onResult: ((result: ChallengeResult, now: number) => void) | undefined
  #round = 0
  #isAwaitingDirectAck = false

  /** Sends the first ping. `onResult` is called once, unless the challenge is cancelled. */
  constructor(
    context: SwimContext,
    target: WireAddress,
    now: number,
    onResult: (result: ChallengeResult, now: number) => void,
  ) {
    this.#context = context
    this.#target = target
    this.#onResult = onResult
    this.#seqNo = context.acks.expect({ onAck: (at) => this.#finish('answered', at) })
    this.#timer = context.timers.create('nameChallenge', NEVER, (at) => this.#step(at))
    this.#step(now)
  }

  /** Returns true if this node sent the ping itself. Such a ping must not be answered. */
  handlePing({ seqNo, source }: Ping, now: number): boolean {
    const { name, identity } = this.#context.self
    if (source === undefined || source.node !== name || !isSameAddress(source, identity)) return false
    if (seqNo === this.#seqNo) this.#finish('echo', now)
    return true
  }

  cancel(): void {
    this.#onResult = undefined
    this.#context.acks.remove(this.#seqNo)
    this.#timer.dispose()
  }

  /** Each round has two halves: a direct ping, and indirect pings after the probe timeout. */
  #step(now: number): void {
    const { config, outbound, self } = this.#context
    const { addr, port } = this.#target
    const seqNo = this.#seqNo
    if (this.#round === ROUNDS) this.#finish('unanswered', now)
    else if (this.#isAwaitingDirectAck) {
      sendIndirectPings(this.#context, seqNo, { name: self.name, addr, port }, false)
      this.#timer.set(now + config.probeIntervalMs - config.probeTimeoutMs)
      this.#round++
    } else {
      outbound.sendBare(endpointOf(this.#target), { type: 'ping', seqNo, node: self.name, source: outbound.source() })
      if (this.#round === 0) this.#pingOverTcp()
      this.#timer.set(now + config.probeTimeoutMs)
    }
    this.#isAwaitingDirectAck = !this.#isAwaitingDirectAck
  }

  #pingOverTcp(): void {
    const { config, outbound, self } = this.#context
    const ping = { seqNo: this.#seqNo, node: self.name, timeoutMs: ROUNDS * config.probeIntervalMs }
    outbound.tcpPing(endpointOf(this.#target), ping, (outcome, now) => {
      if (outcome === 'ack') this.#finish('answered', now)
    })
  }

  #finish(result: ChallengeResult, now: number): void {
    const onResult = this.#onResult
    this.cancel()
    onResult?.(result, now)
  }
}
