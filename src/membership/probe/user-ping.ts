/**
 * Sends the pings that users request with `ping()`, and reports their round-trip time. An ack also counts for a probe
 * of the same member, and a timeout makes the failure detector probe the member at once. A user's ping never changes a
 * member's state.
 */
import { isLive, type MemberEntry, observeAck } from '../core/member.ts'
import type { SwimContext } from '../state/context.ts'
import type { PushPuller } from '../sync/push-pull.ts'
import type { Prober } from './probe.ts'

/** The maximum number of user pings in flight. Further pings are rejected. */
export const PINGS_MAX = 1_024

export class UserPinger {
  readonly #context: SwimContext
  readonly #prober: Prober
  readonly #sync: PushPuller
  #inFlight = 0
  #lastId = 0

  constructor(context: SwimContext, prober: Prober, sync: PushPuller) {
    this.#context = context
    this.#prober = prober
    this.#sync = sync
  }

  /**
   * Returns the id of the `pinged` effect that will report the result, or undefined if too many pings are in flight.
   */
  ping(target: MemberEntry, timeoutMs: number, now: number): number | undefined {
    if (this.#inFlight >= PINGS_MAX) return undefined
    const { acks, outbound, timers } = this.#context
    const id = ++this.#lastId
    const address = { host: target.host, port: target.port }
    const finish = (rttMs: number | undefined): void => {
      this.#inFlight--
      acks.remove(seqNo)
      timer.dispose()
      outbound.emit({ type: 'pinged', id, rttMs })
    }
    const timer = timers.create('userPing', now + timeoutMs, (at) => {
      finish(undefined)
      this.#prober.probeSoon(target.name, at)
    })
    const seqNo = acks.expect({
      onAck: (at) => {
        finish(at - now)
        if (!observeAck(target, address, at - now)) return
        if (isLive(target)) this.#prober.handleOtherAck(target, at)
        else if (target.state === 'dead') this.#sync.reconnect(target)
      },
    })
    this.#inFlight++
    outbound.sendPing(target, seqNo)
    return id
  }
}
