/**
 * Schedules extra gossip rounds right after an update: at once, and then after 10, 20, 40 and 80 ms.
 *
 * The problem: memberlist sends updates only at the gossip interval, so every hop adds up to 200 ms. With eager rounds,
 * an update reaches a thousand nodes about thirty times sooner, with the same number of packets.
 *
 * A token bucket limits the extra packets when there are many updates, and the regular gossip interval sends the rest.
 * `test/unit/membership/gossip/eager-push.test.ts` covers the schedule and the limit.
 */
import { SOURCE_FANOUT } from '../core/scaling.ts'

const OFFSETS_MS = [0, 10, 20, 40, 80] as const
const ROUNDS = OFFSETS_MS.length
/** Relayed updates may not use the tokens of this many rounds, which are reserved for the node's own updates. */
const RESERVED_ROUNDS = ROUNDS

interface EagerPushOptions {
  readonly packetsPerSecond: number
  /** The number of packets in one round. The first round for the node's own update may have `SOURCE_FANOUT` packets. */
  readonly fanout: number
}

export class EagerPush {
  readonly #options: EagerPushOptions
  #tokens: number
  #filledAt: number
  #startedAt = 0
  #step: number = ROUNDS
  #rounds: number = ROUNDS
  #isOwnUpdate = false

  constructor(options: EagerPushOptions, now: number) {
    this.#options = options
    this.#tokens = this.#capacity()
    this.#filledAt = now
  }

  /**
   * Starts a series of rounds for a new update. A relayed update gets only `relayRounds` rounds, because every member
   * that receives it sends that many as well.
   */
  start(own: boolean, now: number, relayRounds: number = ROUNDS): void {
    const pending = this.#step < this.#rounds
    const followsOwnUpdate = own && pending && this.#isOwnUpdate
    this.#isOwnUpdate = own || (pending && this.#isOwnUpdate)
    this.#rounds = this.#isOwnUpdate ? ROUNDS : Math.min(ROUNDS, relayRounds)
    if (pending && this.#step > 0 && !own) {
      // A series is in progress. Its next round is brought forward, and carries the old and the new updates together.
      const nextAt = this.nextDeadline() ?? now
      this.#startedAt = Math.min(nextAt, now + OFFSETS_MS[1]) - OFFSETS_MS[1]
      this.#step = 1
      return
    }
    this.#refill(now)
    // A process that provides many services in a row would use up its tokens on the first ones. The last wide round
    // therefore waits a moment for further updates.
    const waits = followsOwnUpdate && this.#tokens < 2 * SOURCE_FANOUT
    this.#startedAt = waits ? Math.max(now, this.#startedAt + (this.#step > 0 ? OFFSETS_MS[1] : 0)) : now
    this.#step = 0
  }

  nextDeadline(): number | undefined {
    const offset = OFFSETS_MS[this.#step]
    return offset === undefined || this.#step >= this.#rounds ? undefined : this.#startedAt + offset
  }

  /**
   * Returns the number of members to send to now, which is 0 if no round is due. The series stops if the tokens run
   * out.
   */
  takeRound(now: number): number {
    const dueAt = this.nextDeadline()
    if (dueAt === undefined || dueAt > now) return 0
    this.#refill(now)
    const { fanout } = this.#options
    const floor = this.#isOwnUpdate ? 0 : RESERVED_ROUNDS * fanout
    if (this.#tokens - fanout < floor) {
      this.stop()
      return 0
    }
    const isSource = this.#isOwnUpdate && this.#step === 0 && this.#tokens >= SOURCE_FANOUT
    const taken = isSource ? Math.max(fanout, SOURCE_FANOUT) : fanout
    this.#tokens -= taken
    this.#step++
    return taken
  }

  /** Returns the tokens that a round did not use because there were too few members. */
  refund(packets: number): void {
    this.#tokens += packets
  }

  stop(): void {
    this.#step = ROUNDS
    this.#isOwnUpdate = false
  }

  #refill(now: number): void {
    const gained = ((now - this.#filledAt) * this.#options.packetsPerSecond) / 1_000
    this.#tokens = Math.min(this.#capacity(), this.#tokens + gained)
    this.#filledAt = now
  }

  /** The bucket holds the tokens of two seconds, and at least one series each for an own and a relayed update. */
  #capacity(): number {
    const { packetsPerSecond, fanout } = this.#options
    if (packetsPerSecond === 0) return 0
    return Math.max(2 * packetsPerSecond, 2 * RESERVED_ROUNDS * fanout)
  }
}
