/**
 * Checks that the callee of a connection still responds, and lets calls fail over if it does not. When a call is overdue
 * and its connection receives nothing, the callee is pinged long before the keepalive would do so. If that early ping
 * stays unanswered, the connection is stalled, and calls use other nodes. A stall is only a hint: it fails no call,
 * closes no connection and is not reported to membership. Pings are timed without the stalls of this process.
 */
import { type DetachStage, OVERDUE_MS_MIN } from '../../api/call-failure.ts'
import { allowsEarlyFailover } from '../../wire/limits.ts'
import type { Channel, ChannelContext } from '../channel.ts'
import type { RemoteAttempt } from './attempt.ts'

export interface LivenessOptions extends ChannelContext {
  /** Whether membership has found the callee's process to be busy, that is, unresponsive but still running. */
  readonly isBusy: () => boolean
}

export interface LivenessOwner<C> {
  readonly answerTimes: AnswerTimes
  /** A ping is unanswered, or the handshake has not finished in `connectMs`. The latter is repeated every `connectMs`. */
  connectionUnresponsive(connection: C): void
  /** An early ping is unanswered, or a dial that an overdue call waits for has taken as long. */
  connectionStalled(connection: C): void
  /** The callee has sent something after an early ping. */
  connectionAnswered(connection: C): void
}

interface Connection {
  readonly wasReady: boolean
  readonly pendingCount: number
  attempts(matches: (attempt: RemoteAttempt) => boolean): RemoteAttempt[]
  failOverRepeatable(isDue: (attempt: RemoteAttempt) => boolean): void
  destroyWith(message: string): void
}

const NO_PONG = 'no answer to a ping'
/** The shortest wait for the answer. It allows for one lost TCP segment, which is retransmitted after 200 ms. */
const ANSWER_MS = 300
/** The answer may be queued behind large requests. They are assumed to travel at 1 Mbit/s. */
const LARGE_REQUEST_BYTES = 16_384
const BYTES_PER_MS = 125
/** Late answers that are less than this far apart count as a habit of the peer. */
const HABIT_MS = 60_000
const SUSPECTS_MAX = 10

/** Learns how long one peer takes to answer, so that a distant or often blocked peer does not keep counting as stalled. */
export class AnswerTimes {
  /** When the peer's OS last accepted a connection, which it also does for a blocked process. */
  acceptedAt: number = Number.NEGATIVE_INFINITY
  /** When the peer was first dialled or declared dead since it last sent something. */
  dialledAt: number | undefined
  #roundTripMs: number | undefined
  #lateAt = Number.NEGATIVE_INFINITY
  #longestLateMs = 0
  #isOftenLate = false

  addRoundTrip(ms: number): void {
    this.#roundTripMs = Math.min(this.#roundTripMs ?? ms, ms)
  }

  addAnswer(ms: number, now: number): void {
    if (ms < this.#usualWaitMs()) return
    this.#isOftenLate = now - ms - this.#lateAt < HABIT_MS
    this.#longestLateMs = this.#isOftenLate ? Math.max(this.#longestLateMs, ms) : ms
    this.#lateAt = now
  }

  /** How long to wait for the answer to a ping that is sent now. */
  waitMs(now: number): number {
    return this.#isOftenLate && now - this.#lateAt < HABIT_MS ? 2 * this.#longestLateMs : this.#usualWaitMs()
  }

  #usualWaitMs(): number {
    return ANSWER_MS + 2 * (this.#roundTripMs ?? 0)
  }
}

/** One early ping that has not been answered. Any received byte counts as its answer. */
interface EarlyPing {
  readonly sentAt: number
  readonly waitMs: number
  isStalled: boolean
  /** When the connection counts as silently dropped. It is set once the callee has responded on a newer connection. */
  droppedAt?: number
}

export class Liveness<C extends Connection> {
  lastReceivedAt = 0
  hasPingTimedOut = false
  readonly #options: LivenessOptions
  readonly #owner: LivenessOwner<C>
  readonly #connection: C
  readonly #channel: Channel<RemoteAttempt>
  /** When to report next that the handshake has not finished. */
  #dialReportAt: number
  #earlyPing: EarlyPing | undefined
  /** When an early ping was last answered. Calls from before that time are merely slow, and cause no further ping. */
  #answeredEarlyAt = Number.NEGATIVE_INFINITY

  constructor(options: LivenessOptions, owner: LivenessOwner<C>, connection: C, channel: Channel<RemoteAttempt>) {
    this.#options = options
    this.#owner = owner
    this.#connection = connection
    this.#channel = channel
    this.#dialReportAt = options.steadyNow() + options.limits.connectMs
    owner.answerTimes.dialledAt ??= options.steadyNow()
  }

  get isStalled(): boolean {
    return this.#earlyPing?.isStalled === true
  }

  get isUnresponsive(): boolean {
    return this.#channel.keepalive.isUnresponsive
  }

  /** Called when membership declares the peer dead. The peer then has `probeMs` to answer a ping. */
  probe(): void {
    this.#channel.requirePong(this.#options.limits.probeMs)
  }

  /** Sends an early ping, unless one is outstanding. While the connection is opening, the handshake serves as the ping. */
  pingEarly(): void {
    const channel = this.#channel
    if (this.#earlyPing !== undefined || !channel.isLive()) return
    const large = this.#connection.attempts(({ payloadBytes }) => payloadBytes >= LARGE_REQUEST_BYTES)
    const largeBytes = large.reduce((sum, { payloadBytes }) => sum + payloadBytes, 0)
    const bytesAhead = Math.max(largeBytes, channel.writer.unsentBytes())
    const sentAt = this.#options.steadyNow()
    const waitMs = this.#owner.answerTimes.waitMs(sentAt) + bytesAhead / BYTES_PER_MS
    this.#earlyPing = { sentAt, waitMs, isStalled: false }
    if (channel.state === 'open' && !channel.keepalive.isAwaitingPong) channel.ping()
  }

  /** The same process has responded on a newer connection, so an outstanding ping gets only a short time more. */
  noteNewerConnectionAnswered(): void {
    const steadyAt = this.#options.steadyNow()
    this.#channel.keepalive.noteNewerConnectionAnswered(steadyAt)
    if (this.#earlyPing !== undefined) this.#earlyPing.droppedAt ??= steadyAt + this.#earlyPing.waitMs / 3
  }

  handleActivity(): void {
    const ping = this.#earlyPing
    this.#earlyPing = undefined
    this.#owner.answerTimes.dialledAt = undefined
    this.#channel.keepalive.noteActivity()
    this.lastReceivedAt = this.#options.now()
    if (ping === undefined || !this.#connection.wasReady) return
    const steadyAt = this.#options.steadyNow()
    this.#answeredEarlyAt = this.lastReceivedAt
    this.#owner.answerTimes.addAnswer(steadyAt - ping.sentAt, steadyAt)
    this.#owner.connectionAnswered(this.#connection)
  }

  /** Returns true if no handshake or pong is awaited. `pingId` is an unanswered ping of the connection itself, or 0. */
  sweep(now: number, pingId: number): boolean {
    const channel = this.#channel
    const { limits, isBusy, steadyNow } = this.#options
    const steadyAt = steadyNow()
    if (channel.state === 'handshake' && steadyAt >= this.#dialReportAt) {
      this.#dialReportAt = steadyAt + limits.connectMs
      this.#owner.connectionUnresponsive(this.#connection)
    } else if (channel.state === 'open') {
      if (channel.writer.isStalled(steadyAt, limits.stallMs) && !isBusy())
        this.#connection.destroyWith(`the peer did not read any data for ${limits.stallMs} ms`)
      else this.#checkKeepalive(steadyAt, now, pingId)
    }
    if (!channel.isLive()) return false
    if (this.#earlyPing !== undefined) this.#checkEarlyPing(this.#earlyPing, steadyAt, now)
    else if (this.#needsEarlyPing(now)) this.pingEarly()
    return (
      channel.state === 'open' && !channel.keepalive.isAwaitingPong && this.#earlyPing === undefined && pingId === 0
    )
  }

  #checkEarlyPing(ping: EarlyPing, steadyAt: number, now: number): void {
    if (steadyAt - ping.sentAt < ping.waitMs) return
    if (!ping.isStalled) {
      ping.isStalled = true
      this.#owner.connectionStalled(this.#connection)
    } else if (ping.droppedAt !== undefined && steadyAt >= ping.droppedAt) {
      ping.droppedAt = Number.POSITIVE_INFINITY
      this.#connection.failOverRepeatable((attempt) => attempt.mayFailOverEarly())
    }
    const suspects = this.#isHostLost() ? [] : this.#suspects(now)
    this.#detach('suspect', (each) => suspects.includes(each))
    this.#detach('early', (each) => each.isOverdue(now) && !suspects.includes(each))
  }

  /**
   * The OS of a running host accepts a connection in half the time that a ping gets. A busy callee does not count as
   * lost, because its accept backlog may be full.
   */
  #isHostLost(): boolean {
    const { answerTimes } = this.#owner
    const steadyAt = this.#options.steadyNow()
    const waitMs = this.#earlyPing?.waitMs ?? answerTimes.waitMs(steadyAt)
    const isDialOverdue = steadyAt - (answerTimes.dialledAt ?? steadyAt) >= waitMs / 2
    return isDialOverdue && answerTimes.acceptedAt <= this.lastReceivedAt && !this.#options.isBusy()
  }

  /** The oldest calls that may have blocked the callee. A call sent after the first missing reply was due only waits. */
  #suspects(now: number): RemoteAttempt[] {
    const sentAt = ({ request }: RemoteAttempt): number => request.triedAt ?? now
    const overdue = this.#connection.attempts((each) => each.isOverdue(now))
    const oldest = overdue.sort((a, b) => sentAt(a) - sentAt(b) || a.id - b.id).slice(0, SUSPECTS_MAX)
    const dueTimes = oldest.map((each) => sentAt(each) + (each.target.load?.usualMs ?? 0))
    const blockedAt = Math.min(...dueTimes.filter((at) => at >= this.lastReceivedAt))
    return oldest.filter((each) => sentAt(each) <= blockedAt)
  }

  #needsEarlyPing(now: number): boolean {
    if (this.#connection.pendingCount === 0 || now - this.lastReceivedAt < OVERDUE_MS_MIN) return false
    const isNew = ({ request }: RemoteAttempt): boolean => (request.triedAt ?? now) >= this.#answeredEarlyAt
    return (
      allowsEarlyFailover(this.#options.limits) && this.#connection.attempts(isNew).some((each) => each.isOverdue(now))
    )
  }

  #checkKeepalive(steadyAt: number, now: number, pingId: number): void {
    const { keepalive } = this.#channel
    const isAwaited = this.#connection.pendingCount > 0 || this.#earlyPing !== undefined || pingId !== 0
    const step = keepalive.sweep(steadyAt, isAwaited)
    if (step === 'ping') this.#channel.ping(pingId)
    else if (step === 'unresponsive') {
      // The newer connection may have opened before the keepalive sent its own ping.
      if (this.#earlyPing?.droppedAt !== undefined) keepalive.noteNewerConnectionAnswered(steadyAt)
      this.#owner.connectionUnresponsive(this.#connection)
    } else if (step === 'dropped') this.#connection.failOverRepeatable(() => true)
    else if (step === 'expired') {
      this.hasPingTimedOut = true
      // A call that was sent after the ping cannot be the reason why the ping is unanswered.
      this.#detach('final', ({ request }) => now - (request.triedAt ?? 0) >= keepalive.pingAgeMs(steadyAt))
      this.#connection.destroyWith(NO_PONG)
    } else if (keepalive.isUnresponsive) this.#handleUnansweredPing(steadyAt, now)
  }

  /** Lets idempotent calls try another instance. Other calls keep waiting, and a busy callee gets more time. */
  #handleUnansweredPing(steadyAt: number, now: number): void {
    const { keepalive } = this.#channel
    const isPingOverdue = keepalive.pingAgeMs(steadyAt) >= this.#options.limits.silenceMs
    // Fail over at half of the timeout at the latest, so that another instance has as much time as this one had.
    this.#detach('final', (each) => isPingOverdue || now >= each.deadlineAt - (each.request.timeoutMs ?? 0) / 2)
    if (this.#options.isBusy()) keepalive.extendDeadline(steadyAt)
  }

  #detach(stage: DetachStage, isDue: (attempt: RemoteAttempt) => boolean): void {
    const detachment = { stage, isHostLost: this.#isHostLost() }
    for (const attempt of this.#connection.attempts((each) => each.mayDetach(detachment) && isDue(each)))
      attempt.detach(detachment, NO_PONG)
  }
}
