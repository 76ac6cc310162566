/**
 * The calling side of a connection. It sends the hello and the requests, and matches each reply to its call. When a
 * call times out or is cancelled, or the callee stops responding, it decides whether the call may have run. Calls that
 * are waiting for a connection are queued in `peer.ts`.
 */

import type { HostPort } from '../../../base/address.ts'
import { EMPTY_BYTES } from '../../../base/bytes.ts'
import { withoutStack } from '../../../base/error-values.ts'
import { type CallErrorCode, RpcError } from '../../../base/errors.ts'
import { messageOf } from '../../../base/names.ts'
import { STREAM_LIMIT } from '../../api/call-failure.ts'
import { cancelReasonOf, usesStreams } from '../../api/call-request.ts'
import { decodePart, PayloadError } from '../../codec/codec.ts'
import { detailsFromPayload, refusalFromPayload, remoteFailureFromPayload } from '../../codec/remote-payload.ts'
import { ItemPump } from '../../streams/item-pump.ts'
import { inputFailure } from '../../streams/user-streams.ts'
import type { Span } from '../../wire/bytes.ts'
import {
  type CancelFrameReason,
  type Credit,
  decodeErrorHead,
  decodeGoingAway,
  voidRequest,
} from '../../wire/envelope.ts'
import { Feature, FrameKind, isLaterId } from '../../wire/frame.ts'
import { ByteBudget } from '../../wire/memory.ts'
import { decodeReplyMetadata } from '../../wire/reply-metadata.ts'
import { Channel, type ChannelSide, type ChannelStats } from '../channel.ts'
import type { CallStreams } from '../channel-streams.ts'
import type { Dial, Link, LinkError, LinkHandler } from '../socket.ts'
import type { AttemptHolder, RemoteAttempt } from './attempt.ts'
import { Liveness, type LivenessOptions, type LivenessOwner } from './liveness.ts'
import {
  type RequestRefusal,
  RequestWriter,
  readRefusedHello,
  readWelcome,
  requestRefusal,
  writeHello,
} from './requests.ts'
import { PendingCalls, SentOneWayCalls } from './sent-calls.ts'

export interface ClientOptions extends LivenessOptions {
  readonly address: HostPort
  readonly dial: Dial
  /** The node to call. An empty boot ID matches any boot. */
  readonly target: { readonly node: string; readonly bootId: string }
  /** True if no other call of this node is in flight. */
  readonly isOnlyCall: () => boolean
  /** Called when the callee replies with a result or an error, at most once per socket read. */
  readonly onAnswer: () => void
  /** Receives the callee's name if the target's name is empty. */
  readonly onStatedName?: ((node: string) => void) | undefined
}

export interface ClientOwner extends LivenessOwner<ClientSide> {
  /** The handshake has finished, or the callee has answered the ping that revalidates the connection. */
  connectionReady(connection: ClientSide): void
  /** The callee has sent a going-away frame, so no new call may use the connection. */
  connectionLeaving(connection: ClientSide): void
  connectionClosed(connection: ClientSide, end: ConnectionEnd): void
}

export interface ConnectionEnd {
  readonly message: string
  /** Why the handshake failed, if it did. Becomes the `reason` of the calls that waited for the connection. */
  readonly reason?: string | undefined
  readonly errorCode: string | undefined
  readonly wasReady: boolean
  /** Neither side closed it on purpose. */
  readonly unexpected: boolean
  /** The callee may have closed it only because this process was paused, so a new dial is likely to succeed. */
  readonly isAfterPause: boolean
}

/** The counters of one connection that this node has opened. */
export interface ConnectionStats extends ChannelStats {
  /** In the state `leaving` the callee is shutting down. Replies still arrive, but no new call is sent. */
  readonly state: 'greeting' | 'ready' | 'leaving' | 'ending'
  readonly pending: number
}

/**
 * A connection that has received nothing for this long is pinged before it is used again, because a NAT or firewall may
 * have dropped it. Some routers do so after 20 s.
 */
const REVALIDATE_AFTER_MS = 5_000
/**
 * Connections are swept at least once a second, so a gap of this length means that this process was paused. The callee
 * may have closed the connection meanwhile, because the hello was late or this node was declared dead.
 */
const PAUSE_MS = 4_000
/** The ID of the ping after a pause. Only its pong counts, because other input may have arrived before the close. */
const PAUSE_PING_ID = 0xffff_ffff
/**
 * A pause that is long enough to be declared dead changes that ID, because an earlier pong proves nothing then. Shorter
 * pauses keep it, or a process that is blocked again and again would never send a call.
 */
const LONG_PAUSE_MS = 30_000

/**
 * The members of the three interfaces are used as follows:
 *
 * - The link (`LinkHandler`) calls `handleAccepted`, `handleOpen`, `handleBytes`, `handleDrain` and `handleClose`.
 * - The channel (`ChannelSide`) calls `handleFirstFrame`, `handleMessage`, `wantsFragment`, `fail`, `refuse`,
 *   `scheduleFlush` and `flushed`. Its streams call `itemReceived`, `itemsEnded`, `itemDropped`, `readerStopped` and
 *   `creditReceived`.
 * - The code that cancels a pending attempt (`AttemptHolder`) calls `abort`.
 */
export class ClientSide implements ChannelSide<RemoteAttempt>, LinkHandler, AttemptHolder {
  readonly liveness: Liveness<ClientSide>
  readonly #options: ClientOptions
  readonly #owner: ClientOwner
  readonly #link: Link
  readonly #channel: Channel<RemoteAttempt>
  readonly #pending: PendingCalls<RemoteAttempt>
  readonly #requests: RequestWriter
  readonly #sentOneWayCalls = new SentOneWayCalls()
  /** One-way calls whose requests have not reached the socket yet. */
  #unsentOneWayCalls: RemoteAttempt[] = []
  /** The ID of the last one-way call that a ping has followed. */
  #pingedId = 0
  /** The ID of the one-way call whose confirmation a drain waits for. */
  #confirmationId = 0
  /** The largest message that the callee accepts. */
  #frameBytesMax = 0
  #knowsAbandonedCalls = false
  /** Whether the handshake has ever finished. */
  wasReady = false
  #isLeaving = false
  /** Why this side ended the connection. */
  #end: RequestRefusal | undefined
  /** When the last call was sent. The timestamps start as numbers, so that V8 does not allocate on each update. */
  lastUsedAt = 0
  /** True while new calls wait for the pong that revalidates the connection. */
  #isRevalidating = false
  /** When this process was last seen running. */
  #awakeAt = 0
  /** True from a pause of this process until the callee has answered a later ping. */
  #wasPaused = false
  #pausePingId = PAUSE_PING_ID
  readonly #dialledAt: number
  /** Whether `onAnswer` was already called for the current socket read. */
  #hasReportedAnswer = false

  constructor(options: ClientOptions, owner: ClientOwner) {
    const { limits, memory, address, dial, target, now, steadyNow } = options
    this.#options = options
    this.#owner = owner
    this.#pending = new PendingCalls(limits.outgoingCallsMax)
    const budget = new ByteBudget(limits.receivedBytesMax, memory.received)
    this.lastUsedAt = now()
    this.#awakeAt = this.lastUsedAt
    this.#dialledAt = steadyNow()
    this.#link = dial(address, this, target.node)
    this.#channel = new Channel(options, { link: this.#link, budget, keepalive: limits }, this)
    this.#requests = new RequestWriter(this.#channel.writer)
    this.liveness = new Liveness<ClientSide>(options, owner, this, this.#channel)
  }

  get isReady(): boolean {
    return this.#channel.state === 'open' && !this.#isLeaving && this.#end === undefined
  }

  get isDeliveringOneWayCalls(): boolean {
    return this.#sentOneWayCalls.unconfirmed.has(this.#confirmationId) && this.#channel.isLive()
  }

  confirmOneWayCalls(): void {
    this.#confirmationId = this.#pingBehindOneWayCalls()
  }

  /** The callee accepts any input as the answer to its own ping. */
  pingIfStreaming(): void {
    if (this.#channel.state === 'open' && this.#channel.streams.size > 0) this.#channel.ping()
  }

  /** Returns the ID of the pong that will confirm the one-way calls that have resolved, or 0 if all are confirmed. */
  #pingBehindOneWayCalls(): number {
    const id = this.#sentOneWayCalls.unconfirmedId
    if (id === 0 || id === this.#pingedId || !this.#channel.isLive()) return id
    this.#pingedId = id
    this.#channel.ping(id)
    return id
  }

  get pendingCount(): number {
    return this.#pending.size
  }

  attempts(matches: (attempt: RemoteAttempt) => boolean): RemoteAttempt[] {
    return this.#pending.list(matches)
  }

  stats(): ConnectionStats {
    return { state: this.state, pending: this.#pending.size, ...this.#channel.stats() }
  }

  get state(): ConnectionStats['state'] {
    const { state } = this.#channel
    if (state === 'open') return this.#isLeaving ? 'leaving' : 'ready'
    return state === 'handshake' ? 'greeting' : 'ending'
  }

  /** Sends the request or refuses the call. The connection must be ready. */
  send(attempt: RemoteAttempt, payload: Uint8Array, now: number): void {
    const { request } = attempt
    const hasStreams = usesStreams(request)
    const unsent = this.#channel.writer.unsentBytes()
    const refusal =
      hasStreams || unsent > 0 || this.#pending.isFull()
        ? this.#refusalOf(attempt, payload.length, unsent)
        : requestRefusal(attempt, payload.length, this.#frameBytesMax)
    if (refusal !== undefined) {
      attempt.refuse(refusal.code, 'no', refusal.message, refusal.reason)
      return
    }
    // One-way calls get no reply. Without an occasional ping, a connection that carries only those would look idle.
    if (request.cast && now - this.liveness.lastReceivedAt > REVALIDATE_AFTER_MS / 2)
      this.#channel.requirePong(this.#options.limits.silenceMs)
    this.lastUsedAt = now
    attempt.holder = this
    attempt.payloadBytes = payload.length
    attempt.isFragmented = this.#channel.writer.needsFragments(payload.length)
    this.#pending.add(attempt)
    this.#requests.write(attempt, payload, now, hasStreams ? this.#openStreams(attempt) : undefined)
    if (request.cast) this.#unsentOneWayCalls.push(attempt)
    this.scheduleFlush()
  }

  #refusalOf(attempt: RemoteAttempt, payloadBytes: number, unsent: number): RequestRefusal | undefined {
    const { node, request } = attempt
    const { limits } = this.#options
    const { size } = this.#channel.streams
    const overloaded = (message: string): RequestRefusal => ({ code: 'OVERLOADED', message })
    if (unsent > 0 && unsent + payloadBytes > limits.unsentBytesMax)
      return overloaded(`${node} does not read fast enough: ${unsent} bytes are waiting to be sent to it`)
    if (this.#pending.isFull()) return overloaded(`${this.#pending.size} calls are in flight to ${node}`)
    const refusal = requestRefusal(attempt, payloadBytes, this.#frameBytesMax)
    if (refusal !== undefined || !usesStreams(request)) return refusal
    if (size < limits.streamsMax) return undefined
    return { ...overloaded(`${size} streams are open on the connection to ${node}`), reason: STREAM_LIMIT }
  }

  /** Returns the initial credit for the result stream, if there is one. */
  #openStreams(attempt: RemoteAttempt): Credit | undefined {
    const { id, request } = attempt
    const { streams } = this.#channel
    const window = request.stream === true ? streams.newWindow(request.window) : undefined
    // The reader stops a stream with the call's signal, which cancels the whole call.
    const onStopped = (): void => {}
    const sends = request.input !== undefined
    const { beforeRead } = this.#options
    attempt.items = streams.open(id, attempt, { window, sends, isGranted: true, onStopped, beforeRead }).received
    return window
  }

  /**
   * Whether calls must wait, because this process was paused or the connection has been idle for so long that it may
   * have been dropped. If so, this pings the callee, and `connectionReady` reports the answer.
   */
  revalidateIfStale(now: number, ignoresIdleness = false): boolean {
    this.#detectPause(now)
    const isIdle = !ignoresIdleness && now - this.liveness.lastReceivedAt >= REVALIDATE_AFTER_MS
    if (!isIdle && !this.#wasPaused) return false
    this.#revalidate()
    return true
  }

  #revalidate(): void {
    this.#isRevalidating = true
    this.#channel.requirePong(this.#options.limits.silenceMs, this.#wasPaused ? this.#pausePingId : 0)
  }

  #detectPause(now: number): void {
    if (now - this.#awakeAt >= PAUSE_MS) this.#wasPaused = true
    if (now - this.#awakeAt >= LONG_PAUSE_MS) this.#pausePingId--
    this.#awakeAt = now
  }

  abort(attempt: RemoteAttempt): void {
    if (this.#pending.take(attempt.id) !== attempt) return
    this.#cancel(attempt, 'CANCELLED', attempt.cancelledBy)
    this.scheduleFlush()
  }

  /**
   * Fails expired calls and runs the liveness checks. Returns when to sweep again, or `Infinity` if nothing is pending.
   */
  sweep(now: number): number {
    const channel = this.#channel
    if (channel.state === 'closed') return Number.POSITIVE_INFINITY
    this.#detectPause(now)
    channel.sweep(now)
    this.#sentOneWayCalls.sweep(now)
    const expired = this.#pending.sweep(now)
    for (const attempt of expired)
      this.#cancel(attempt, 'DEADLINE_EXCEEDED', `no reply from ${attempt.node} before the deadline`)
    if (expired.length > 0) {
      // Either the handler is slow, or the network drops all packets and later calls would fail too. A ping shows
      // which.
      channel.requirePong(this.#options.limits.silenceMs)
      this.scheduleFlush()
    }
    const isIdle = this.liveness.sweep(now, this.#pingBehindOneWayCalls())
    this.#endIfDrained()
    return isIdle && channel.isLive() ? this.#pending.nextDeadlineAt() : now
  }

  /**
   * Sends the buffered frames, fails the calls in flight with `code`, and closes the connection once its one-way calls
   * are confirmed. A frame that reaches a closed socket resets the connection, which discards the callee's unread input.
   */
  end(code: CallErrorCode, message: string): void {
    if (!this.#channel.isLive()) return
    this.#end = { code, message }
    if (this.wasReady) this.#channel.writer.flush()
    else this.#channel.destroy()
    this.#failAll(code, message)
    if (this.wasReady && this.#pingBehindOneWayCalls() === 0) this.#channel.end()
  }

  destroy(): void {
    this.#channel.destroy()
  }

  handleAccepted(): void {
    this.#owner.answerTimes.acceptedAt = this.#options.now()
  }

  handleOpen(): void {
    this.handleAccepted()
    this.#owner.answerTimes.addRoundTrip(this.#options.steadyNow() - this.#dialledAt)
    writeHello(this.#channel.writer, this.#options)
    this.#channel.writer.flush()
  }

  handleBytes(chunk: Uint8Array, length: number): void {
    const channel = this.#channel
    if (!channel.isLive()) return
    this.#hasReportedAnswer = false
    this.liveness.handleActivity()
    this.#detectPause(this.liveness.lastReceivedAt)
    channel.read(chunk, length)
    if (!channel.isLive()) return
    const isAwaited = (!this.wasReady || this.#isRevalidating) && this.isReady
    if (isAwaited && this.#wasPaused) this.#revalidate()
    else if (isAwaited) {
      this.wasReady = true
      this.#isRevalidating = false
      this.#owner.connectionReady(this)
    }
    if (this.#isLeaving) this.#owner.connectionLeaving(this)
    this.#endIfDrained()
    this.scheduleFlush()
  }

  handleDrain(): void {
    this.#channel.writer.handleDrain(this.#options.steadyNow())
  }

  handleClose(error: LinkError | undefined): void {
    if (this.#channel.state === 'closed') return
    const { code, message, reason } = this.#end ?? { code: 'CONNECTION_LOST', ...this.#describeLoss(error) }
    this.#failAll(code, message)
    this.#channel.handleClosed()
    this.#sentOneWayCalls.failAfter(0, { code, executed: 'maybe', message })
    const unexpected = (this.#end === undefined || this.liveness.hasPingTimedOut) && !this.#isLeaving
    this.#detectPause(this.#options.now())
    const errorCode = error?.code
    const isAfterPause = this.#wasPaused && this.#end === undefined && errorCode !== 'ECONNREFUSED'
    const { wasReady } = this
    this.#owner.connectionClosed(this, { message, reason, errorCode, wasReady, unexpected, isAfterPause })
  }

  #describeLoss(error: LinkError | undefined): Pick<ConnectionEnd, 'message' | 'reason'> {
    const { node } = this.#options.target
    const cause = error?.message ?? 'the peer closed it'
    if (this.wasReady) return { message: `the connection to ${node} was lost: ${cause}` }
    const isRefusal = error === undefined || error.code === 'ECONNRESET'
    const hint = isRefusal
      ? "; the connection closed during the handshake: the peer may be shutting down, may have run out of file descriptors, or may have other settings for 'keys' or 'rpc.tls'"
      : ''
    const reason = error?.reason ?? (isRefusal ? 'handshake-closed' : undefined)
    return { message: `no connection to ${node || 'the node'}: ${cause}${hint}`, reason }
  }

  /** The callee is healthy, but this connection was silently dropped. Fails over the calls that are safe to repeat. */
  failOverRepeatable(isDue: (attempt: RemoteAttempt) => boolean): void {
    const { writer } = this.#channel
    const mayRepeat = (attempt: RemoteAttempt): boolean =>
      attempt.executedAt(writer.epoch) === 'no' || (attempt.isIdempotent && !attempt.hasBegun)
    for (const attempt of this.#pending.takeAll((each) => mayRepeat(each) && isDue(each))) {
      const executed = attempt.executedAt(writer.epoch)
      this.#withdraw(attempt)
      attempt.failOver(
        'CONNECTION_LOST',
        executed,
        'the connection was silently dropped, probably by a NAT or firewall: the peer responds on a newer connection',
      )
    }
    this.scheduleFlush()
  }

  #endIfDrained(): void {
    if (this.#end !== undefined) this.end(this.#end.code, this.#end.message)
    else if (this.#isLeaving && this.#pending.size === 0) this.end('CONNECTION_LOST', 'the peer is shutting down')
  }

  /** Destroys the connection because the callee misbehaved or stopped responding. */
  destroyWith(message: string, reason?: string): void {
    this.#end ??= { code: 'CONNECTION_LOST', message, reason }
    this.#channel.destroy()
  }

  scheduleFlush(): void {
    this.#channel.writer.scheduleFlush(this.#options.isOnlyCall())
  }

  /** Resolves the one-way calls whose requests have now been written to the socket. */
  flushed(): void {
    if (this.#unsentOneWayCalls.length === 0) return
    const calls = this.#unsentOneWayCalls
    this.#unsentOneWayCalls = []
    for (const call of calls) {
      // A one-way call that was cancelled has already failed.
      if (call.isSettled) continue
      if (call.queuedMessage?.isSent === false) this.#unsentOneWayCalls.push(call)
      else if (this.#pending.take(call.id) === call) {
        this.#sentOneWayCalls.add(call)
        call.succeed(undefined)
      }
    }
  }

  fail(reason: string, message = `${this.#options.target.node} violated the protocol: ${reason}`): false {
    this.#options.counters.add(reason)
    this.destroyWith(message)
    return false
  }

  refuse(reason: string): false {
    return this.fail(reason)
  }

  handleFirstFrame(kind: number, body: Span): boolean {
    if (kind === FrameKind.error) return this.#handleRefusedHello(body)
    const welcome = readWelcome(kind, body, this.#options.target)
    if ('reason' in welcome) {
      this.#options.counters.add(welcome.reason)
      this.destroyWith(welcome.message, welcome.reason)
      return false
    }
    this.#frameBytesMax = welcome.frameBytesMax
    this.#knowsAbandonedCalls = (welcome.features & Feature.abandonedCalls) !== 0
    this.#requests.sendsDepth = (welcome.features & Feature.depth) !== 0
    this.#channel.open(welcome.frameBytesMax)
    // The callee may send its last replies and its going-away frame, and exit, while this process is blocked.
    this.#link.keepUnreadInput?.()
    return true
  }

  #handleRefusedHello(body: Span): false {
    const { node } = this.#options.target
    const { why, reason, statedName } = readRefusedHello(body, this.#options.codec)
    if (node === '') this.#options.onStatedName?.(statedName)
    this.#options.counters.add('hello-refused')
    this.destroyWith(`${node || 'the node'} refused the connection: ${why}`, reason)
    return false
  }

  handleMessage(kind: number, id: number, body: Span): boolean {
    if (kind === FrameKind.reply) {
      this.#handleReply(id, body)
      return true
    }
    if (kind === FrameKind.error) return this.#handleError(id, body)
    if (kind === FrameKind.goingAway) return this.#handleGoingAway(body)
    if (kind === FrameKind.replyMetadata) return this.#handleReplyMetadata(id, body)
    if (kind === FrameKind.pong) this.#sentOneWayCalls.confirm(id)
    if (kind === FrameKind.pong && id === this.#pausePingId) this.#wasPaused = false
    return this.#channel.handleShared(kind, id, body)
  }

  /** Fragments may still arrive for a call that was cancelled. */
  wantsFragment(kind: number, id: number): 'yes' | 'late' | 'never' {
    if (kind !== FrameKind.reply && kind !== FrameKind.error && kind !== FrameKind.streamItem) return 'never'
    return this.#pending.get(id) === undefined ? 'late' : 'yes'
  }

  #handleReply(id: number, body: Span): void {
    const attempt = this.#take(id)
    if (attempt === undefined) {
      this.#options.counters.add('late-reply')
      return
    }
    this.#reportAnswer()
    const { node, request } = attempt
    if (attempt.items !== undefined) {
      const message = `${request.service}.${request.method} of '${node}' answered with a value, not with a stream`
      this.#cancelWithError(attempt, new RpcError('REMOTE', message, { executed: 'yes', node }))
      return
    }
    let value: unknown
    try {
      value = decodePart(this.#options.codec, body.bytes, body.start, body.end)
    } catch (error) {
      this.#options.counters.add('bad-reply')
      const code = error instanceof PayloadError && error.tooLarge ? 'TOO_LARGE' : 'REMOTE'
      attempt.refuse(code, 'yes', `the result of ${node} could not be read: ${messageOf(error, 'unknown error')}`)
      return
    }
    attempt.succeed(value)
  }

  #handleReplyMetadata(id: number, body: Span): boolean {
    const entries = decodeReplyMetadata(body)
    if (entries === undefined) return this.fail('bad-reply')
    this.#pending.get(id)?.handleReplyMetadata(entries)
    return true
  }

  #handleError(id: number, body: Span): boolean {
    const { node } = this.#options.target
    const decoded = decodeErrorHead(body)
    if (decoded === undefined) return this.fail('bad-error', `${node} sent a malformed error`)
    const { head, payloadAt } = decoded
    if (id === 0) return this.fail('peer-error', `${node} closed the connection: ${head.message}`)
    const attempt = this.#take(id)
    if (attempt === undefined) {
      if (!this.#sentOneWayCalls.refuse(id, head)) this.#options.counters.add('late-reply')
      return true
    }
    this.#reportAnswer()
    const { codec } = this.#options
    const payload = payloadAt < body.end ? body.bytes.subarray(payloadAt, body.end) : EMPTY_BYTES
    const remote = remoteFailureFromPayload(codec, payload)
    const data = remote === undefined ? refusalFromPayload(codec, payload) : undefined
    const executed = attempt.hasBegun ? 'yes' : head.executed
    const details = remote === undefined ? detailsFromPayload(codec, head.code, payload) : undefined
    const fields = { executed, node: attempt.node, remote, data, ...details } as const
    attempt.fail(withoutStack(() => new RpcError(head.code, head.message, fields)))
    return true
  }

  #handleGoingAway(body: Span): boolean {
    // Only the first going-away frame is handled, because handling one iterates over all calls.
    if (this.#isLeaving) {
      this.#options.counters.add('going-away-again')
      return true
    }
    const lastAcceptedId = decodeGoingAway(body)
    if (lastAcceptedId === undefined) return this.fail('bad-going-away', 'a malformed going-away frame')
    this.#isLeaving = true
    const message = `${this.#options.target.node} is shutting down and did not accept the call`
    const { writer, streams } = this.#channel
    const refused = this.#pending.takeAll((attempt) => lastAcceptedId === 0 || isLaterId(attempt.id, lastAcceptedId))
    for (const attempt of refused) {
      if (writer.drop(attempt.id)) writer.emptyFrame(FrameKind.cancel, attempt.id)
      streams.close(attempt.id)
      attempt.refuse('UNAVAILABLE', 'no', message)
    }
    this.#sentOneWayCalls.failAfter(lastAcceptedId, { code: 'UNAVAILABLE', executed: 'no', message })
    return true
  }

  itemReceived(attempt: RemoteAttempt): void {
    this.#reportAnswer()
    attempt.startStream()
  }

  itemsEnded(attempt: RemoteAttempt): void {
    if (this.#take(attempt.id) !== attempt) return
    attempt.startStream()
    attempt.succeed(undefined)
  }

  itemDropped({ call: attempt }: CallStreams<RemoteAttempt>, error: RpcError): void {
    this.#cancelWithError(attempt, error)
  }

  readerStopped(attempt: RemoteAttempt): void {
    attempt.stopInput?.()
  }

  /** Starts reading the stream argument when the callee first grants credit for it. */
  creditReceived({ call: attempt, sent }: CallStreams<RemoteAttempt>): void {
    const { input } = attempt.request
    const failed = (error: unknown): void => {
      if (!attempt.isSettled) this.#cancelWithError(attempt, inputFailure(attempt, error))
    }
    input?.inContext(() => {
      if (sent === undefined || attempt.stopInput !== undefined) return
      try {
        const pump = new ItemPump({ iterator: input.open(), sink: sent })
        // V8 would allocate a function literal here in the old generation, where it retains the call.
        attempt.stopInput = pump.stop.bind(pump)
        pump.run().then(() => {
          if (!sent.isClosed) this.#channel.streams.writeEnd(attempt.id)
        }, failed)
      } catch (error) {
        failed(error)
      }
    })
  }

  /** Fails all calls in flight, because the connection has closed or is about to close. */
  #failAll(code: CallErrorCode, message: string): void {
    const { writer, streams } = this.#channel
    for (const attempt of this.#pending.takeAll(() => true)) {
      attempt.refuse(code, attempt.executedAt(writer.epoch), message)
      writer.drop(attempt.id)
      streams.close(attempt.id)
    }
    this.#unsentOneWayCalls = []
  }

  /** Cancels and fails a call that was already removed from `#pending`. */
  #cancel(attempt: RemoteAttempt, code: CallErrorCode, message: string): void {
    const executed = attempt.executedAt(this.#channel.writer.epoch)
    const reason = this.#knowsAbandonedCalls ? cancelReasonOf(attempt.request) : 'cancelled'
    this.#withdraw(attempt, code === 'DEADLINE_EXCEEDED' ? 'deadline' : reason)
    attempt.refuse(code, executed, message)
  }

  /** Cancels a call and fails it with an error that occurred on this side. */
  #cancelWithError(attempt: RemoteAttempt, error: RpcError): void {
    this.#pending.take(attempt.id)
    this.#withdraw(attempt)
    this.scheduleFlush()
    attempt.fail(error)
  }

  /** Withdraws a request that has not been sent yet. If it may have been sent, sends a cancel frame instead. */
  #withdraw(
    { id, queuedMessage: message, epoch, bodyAt }: RemoteAttempt,
    reason: CancelFrameReason = 'cancelled',
  ): void {
    const { writer, streams } = this.#channel
    const isBuffered = message === undefined && epoch === writer.epoch
    const mayBeSent = message === undefined ? !isBuffered : message.isSent
    const isPartlySent = this.#channel.drop(id)
    if (isBuffered) voidRequest(writer.body.bytes, bodyAt)
    else if (mayBeSent || isPartlySent) writer.cancelFrame(id, reason)
    streams.close(id)
  }

  /** Removes a call that the callee has ended. */
  #take(id: number): RemoteAttempt | undefined {
    const attempt = this.#pending.take(id)
    if (attempt !== undefined && usesStreams(attempt.request)) this.#channel.streams.close(id)
    return attempt
  }

  #reportAnswer(): void {
    if (this.#hasReportedAnswer) return
    this.#hasReportedAnswer = true
    this.#options.onAnswer()
  }
}
