/**
 * The serving side of a connection, from the caller's hello onward. It turns requests into calls and writes their
 * replies. It processes input only within its share of the event loop, and applies backpressure by not reading while
 * the caller leaves too many replies unread.
 *
 * A call whose deadline has passed gets no reply, because its caller has given up. It still counts as running until its
 * handler returns.
 */
import { inIsolatedContext } from '../../../base/async-context.ts'
import { addCount } from '../../../base/counters.ts'
import type { Deadlines } from '../../../base/deadlines.ts'
import { withoutStack } from '../../../base/error-values.ts'
import { type CallErrorCode, RpcError } from '../../../base/errors.ts'
import { TIMER_MS_MAX } from '../../../base/options.ts'
import type { CancelReason, Outcome } from '../../api/call-request.ts'
import type { Directory } from '../../api/directory.ts'
import { CallerSlots } from '../../serving/admission/capacity.ts'
import { type CallServer, type CallSource, IncomingCall, type Success } from '../../serving/incoming-call.ts'
import { closeStreams } from '../../streams/user-streams.ts'
import type { Span } from '../../wire/bytes.ts'
import { decodeCancel, decodeRequestHead, type ReceivedHead } from '../../wire/envelope.ts'
import { Feature, FrameKind, isLaterId, OWN_FEATURES } from '../../wire/frame.ts'
import {
  beginsTls,
  type CallerIdentity,
  type ConnectionProof,
  decodeHello,
  PROTOCOL_MAX,
  PROTOCOL_MIN,
  type Refusal,
} from '../../wire/hello.ts'
import { PAUSE_MS, voidCancelled } from '../../wire/late-requests.ts'
import { SWEEP_MS } from '../../wire/limits.ts'
import { ByteBudget } from '../../wire/memory.ts'
import { IncomingMethods } from '../../wire/method-table.ts'
import type { ReplyMetadata } from '../../wire/reply-metadata.ts'
import { CallTable } from '../call-table.ts'
import { Channel, type ChannelContext, type ChannelSide, type ChannelStats, UNREAD_BYTES_MAX } from '../channel.ts'
import type { CallStreams } from '../channel-streams.ts'
import { DeferredInput, type FairShare, type FairShareScheduler } from '../fair-share.ts'
import { FRAGMENT_BYTES } from '../fragment-queue.ts'
import type { Link, LinkError, LinkHandler } from '../socket.ts'
import { checkHello, ReplyWriter, readArguments } from './replies.ts'

export interface ServerOptions extends ChannelContext {
  readonly open: (handler: LinkHandler) => Link
  readonly services: CallServer
  readonly deadlines: Pick<Deadlines, 'add' | 'remove'>
  /** What the TLS handshake, if any, has proven about the caller. */
  readonly proof: ConnectionProof
  /** The scheduler that all incoming connections of the node share. */
  readonly turns: Pick<FairShareScheduler, 'open' | 'begin' | 'end'>
  /** Counts and reports a refused hello or one-way call. Not called for a refused TLS handshake. */
  readonly onRefused: (refusal: Refusal, address: string) => void
  /** Requests a call of `sweep` by this time, because the connection is waiting for the caller or is closing. */
  readonly requestSweep: (at: number) => void
  readonly onClosed: () => void
  readonly isMember?: Directory['isMember']
}

/** The counters of one connection that a caller has opened. */
export interface AcceptedStats extends ChannelStats {
  readonly caller: { readonly node: string; readonly address: string }
  /**
   * - `hello`: only a hello is expected.
   * - `serving`: calls are accepted.
   * - `leaving`: running calls continue, and new calls are refused.
   * - `refused`: the connection is closing, and the caller is told why.
   * - `failed`: the connection is closing.
   */
  readonly state: 'hello' | 'serving' | 'leaving' | 'refused' | 'failed'
  readonly running: number
  readonly accepted: number
}

/** A read of more bytes than this indicates a backlog, even after a short pause. */
const BACKLOG_BYTES = 65_536
/** The kernel of a caller that reads nothing still accepts this much. */
const RECEIVE_BUFFER_BYTES = 32_768
/** How many calls are cancelled before yielding to the event loop. Each cancellation runs user code. */
const CANCEL_BATCH_SIZE = 16
/**
 * A caller has a large backlog when this multiple of `unsentBytesMax` is waiting for it. Calls that finish together can
 * exceed the plain limit even if the caller reads normally.
 */
const LARGE_BACKLOG_FACTOR = 2
/** A caller with a large backlog must read something within this fraction of `stallMs`. */
const LARGE_BACKLOG_STALL_FRACTION = 1 / 6

const REASONS: Readonly<Record<CancelReason, string>> = {
  deadline: 'the deadline passed',
  cancelled: 'the caller cancelled the call',
  abandoned: 'its client has left',
  'caller-lost': 'the connection to the caller was lost',
}

/**
 * The members of the three interfaces are used as follows:
 *
 * - The link (`LinkHandler`) calls `handleOpen`, `handleBytes`, `handleDrain` and `handleClose`.
 * - The channel (`ChannelSide`) calls `handleFirstFrame`, `handleMessage`, `wantsFragment`, `fail`, `refuse`,
 *   `shouldYield`, `isInputPaused`, `scheduleFlush`, `flushed` and `drained`. Its streams call `itemDropped`.
 * - The code that serves a call (`CallSource`) uses `places`, `share`, `isStarting`, `startInMicrotask`,
 *   `replyMetadataChanged`, `passResult`, `checkErrorData`, `settled` and `end`.
 */
export class ServerSide implements ChannelSide<IncomingCall>, LinkHandler, CallSource {
  readonly places: CallerSlots = new CallerSlots()
  readonly share: FairShare
  readonly #options: ServerOptions
  readonly #link: Link
  readonly #channel: Channel<IncomingCall>
  /** Reading from the link is paused while this is not empty. */
  readonly #deferred: DeferredInput
  readonly #replies: ReplyWriter
  readonly #methods: IncomingMethods
  /** Calls whose handlers have not answered yet. */
  readonly #running = new CallTable<IncomingCall>()
  /** Counted only once the connection has reached its limit, so that ordinary calls do not pay for it. */
  #runningByService: Map<string, number> | undefined
  /** A placeholder until the hello has arrived. */
  #caller: CallerIdentity
  /** The caller's boot ID, or `undefined` before the hello and for a caller that may pause. */
  #watchedBootId: string | undefined
  #callerBootId = ''
  #isFirstRead = true
  #isLeaving = false
  /** The caller was told why the connection ends. */
  #isRefused = false
  /** True while the caller leaves too many replies unread. Its requests are then not processed. */
  #isThrottled = false
  /** The number of handlers that wait for their microtasks. Later input waits too, so that calls start in order. */
  #pendingStarts = 0
  #isInMicrotask = false
  #lastAcceptedId = 0
  #acceptedCount = 0
  /** When the input that is being processed arrived. */
  #now = 0
  /** The bytes of replies that the caller has not read, as charged to the memory budget. */
  #unsentBytes = 0
  /** The link's count of received bytes at the last call of `isInUse`. */
  #lastReceivedBytes = 0

  constructor(options: ServerOptions) {
    const { limits, memory, turns: scheduler, codec } = options
    const { pingMs, probeMs, stallMs } = limits
    const share = scheduler.open()
    const { slabs, received } = memory
    const budget = new ByteBudget(limits.receivedBytesMax, received, () => this.#evictForMemory())
    this.#options = options
    this.share = share
    this.#deferred = new DeferredInput({ slabs: slabs.received, budget, share, serve: () => this.#serveDeferred() })
    this.#link = options.open(this)
    const keepalive = { pingMs, probeMs, silenceMs: stallMs }
    this.#channel = new Channel(options, { link: this.#link, budget, keepalive, share }, this)
    this.#replies = new ReplyWriter(this.#channel.writer, codec)
    this.#methods = new IncomingMethods(budget)
    this.#caller = { node: '', address: this.#link.remoteAddress(), verified: false, certificate: undefined }
  }

  /** Whether the caller would still be accepted under its name with the current keys and certificates. */
  isTrusted(): boolean {
    const { proof } = this.#options
    return proof.isTrusted() && typeof proof.checkName(this.#caller.node) !== 'string'
  }

  /** False for a client, which may connect through a forwarded port instead of the advertised address. */
  get isFromNode(): boolean {
    return this.#options.isMember?.(this.#caller.node, this.#callerBootId) === true
  }

  stats(): AcceptedStats {
    const { node, address } = this.#caller
    return {
      caller: { node, address },
      state: this.state,
      running: this.#running.size,
      accepted: this.#acceptedCount,
      ...this.#channel.stats(),
    }
  }

  get state(): AcceptedStats['state'] {
    const { state } = this.#channel
    if (state === 'handshake') return 'hello'
    if (state === 'open' || state === 'peer-closed') return this.#isLeaving ? 'leaving' : 'serving'
    return this.#isRefused ? 'refused' : 'failed'
  }

  /**
   * Whether calls are running, requests or replies are waiting, or input has arrived since the last call of this
   * method.
   */
  isInUse(): boolean {
    if (this.#running.size > 0 || this.#channel.writer.unsentBytes() > 0 || !this.#deferred.isEmpty) return true
    const receivedBytes = this.#link.receivedBytes()
    const hasReceived = receivedBytes !== this.#lastReceivedBytes
    this.#lastReceivedBytes = receivedBytes
    return hasReceived
  }

  /**
   * Stops accepting calls and tells the caller which call was the last one accepted. The caller closes the connection
   * once it has its replies. A connection that has not finished its hello is destroyed.
   */
  goAway(): void {
    const { state } = this.#channel
    if (state === 'handshake') this.destroy()
    if (state !== 'open' || this.#isLeaving) return
    this.#isLeaving = true
    this.#replies.goingAway(this.#lastAcceptedId)
    this.scheduleFlush()
  }

  flush(): void {
    this.#channel.writer.flush()
  }

  /**
   * Whether the connection is open and has replies that the kernel has not accepted yet, or unacknowledged fragments.
   * An acknowledgement that reaches a closed socket resets the connection, which discards what the kernel still holds.
   */
  isSending(): boolean {
    if (this.#channel.isLive()) this.flush()
    const { writer } = this.#channel
    return this.#channel.isLive() && (writer.unsentBytes() > 0 || writer.awaitsAcks)
  }

  /**
   * Whether replies may still be in this host's kernel, because the caller is blocked or its network is slow. A caller
   * that waits for replies sends pings, so a long silence means that it is idle or gone.
   */
  mayHaveUndeliveredReplies(): boolean {
    const { now, limits } = this.#options
    return this.#link.sentBytes() > RECEIVE_BUFFER_BYTES && now() - this.#now < limits.stallMs
  }

  destroy(): void {
    if (this.#channel.state === 'peer-closed') this.#close()
    else this.#channel.destroy()
  }

  /** Closes an idle connection to make room for another. Its caller reconnects for its next call. */
  evict(): void {
    this.goAway()
    this.flush()
    this.destroy()
  }

  /** Closes the connection because its input holds too much memory, and frees that memory at once. */
  #evictForMemory(): void {
    this.#disconnect('too-many-bytes-held')
    this.#deferred.clear()
    this.#discardInput()
  }

  /** Called when membership declares a node dead. If that is this caller, it has `probeMs` to answer a ping. */
  probe(node: string): void {
    if (this.#caller.node !== node) return
    this.#channel.requirePong(this.#options.limits.probeMs)
    this.#options.requestSweep(Number.MAX_VALUE)
  }

  /** Checks the connection's timeouts. Returns when to sweep again, or `Infinity` if nothing is pending. */
  sweep(now: number): number {
    const channel = this.#channel
    if (channel.state === 'closed') return Number.POSITIVE_INFINITY
    channel.sweep(now)
    if (channel.isLive()) this.#checkCallerLiveness(this.#options.steadyNow())
    // TLS completes writes asynchronously and emits `drain` only after large ones, so the backlog has to be polled.
    if (this.#unsentBytes > 0) this.#throttle(channel.writer.unsentBytes())
    if (!channel.isLive()) return channel.destroyAt
    const isWaiting = channel.writer.unsentBytes() > 0 || channel.keepalive.isAwaitingPong
    return isWaiting ? Number.MAX_VALUE : Number.POSITIVE_INFINITY
  }

  /** Closes the connection if the caller has stopped reading, or fails to answer a ping or to complete a message. */
  #checkCallerLiveness(steadyAt: number): void {
    const { stallMs, unsentBytesMax } = this.#options.limits
    const { writer, keepalive } = this.#channel
    const hasLargeBacklog = this.#unsentBytes > unsentBytesMax * LARGE_BACKLOG_FACTOR
    if (writer.isStalled(steadyAt, hasLargeBacklog ? stallMs * LARGE_BACKLOG_STALL_FRACTION : stallMs)) {
      this.#disconnect('caller-stalled')
      return
    }
    // The caller's pong may be in the input that is waiting for its turn.
    if (!this.#deferred.isEmpty && !this.#isThrottled) keepalive.noteActivity()
    const step = keepalive.sweep(steadyAt, this.#channel.isMidMessage() || this.#hasStreamsOfClient())
    if (step === 'ping') this.#channel.ping()
    else if (step === 'expired') this.#disconnect('caller-silent')
  }

  /** Membership reports the loss of a member. Only a ping reveals a lost client, whose streams may have no deadline. */
  #hasStreamsOfClient(): boolean {
    if (this.#channel.streams.size === 0 || this.#watchedBootId === undefined) return false
    return this.#options.isMember?.(this.#caller.node, this.#watchedBootId) === false
  }

  handleOpen(): void {}

  handleBytes(chunk: Uint8Array, length: number): void {
    const { keepalive, writer } = this.#channel
    if (!this.#channel.isLive()) return
    keepalive.noteActivity()
    const { now, turns: scheduler } = this.#options
    const at = now()
    // A socket that is paused right after it was resumed still delivers one more chunk.
    if (!this.#deferred.isEmpty || this.isStarting) {
      this.#deferInput(chunk.subarray(0, length), at)
      return
    }
    writer.cork()
    scheduler.begin(at)
    const running = this.#running.size
    const end = this.#read(chunk, length, at)
    if (end < length) this.#deferInput(chunk.subarray(end, length), at)
    scheduler.end(this.#running.size > running)
    writer.uncork(this.#running.size === 0)
  }

  /** Processes bytes that arrived at the time `at`. Returns how many were consumed. */
  #read(chunk: Uint8Array, length: number, at: number): number {
    const mayHaveWaited = at - this.#now > (length > BACKLOG_BYTES ? 0 : PAUSE_MS)
    if (mayHaveWaited) voidCancelled({ bytes: chunk, start: this.#channel.nextMessageAt(), end: length })
    this.#now = at
    const isTls = this.#isFirstRead && beginsTls(chunk, length)
    this.#isFirstRead = false
    if (!isTls) return this.#channel.read(chunk, length)
    const message = 'this node does not use TLS: it was started with neither keys nor certificates'
    this.#refuseCaller({ reason: 'tls-to-plaintext', message })
    return length
  }

  /** Keeps unprocessed input for later. It is copied, because the socket reuses its buffer for the next read. */
  #deferInput(more: Uint8Array, at: number): void {
    this.#link.pauseReading()
    if (!this.#deferred.add(more, at)) this.#disconnect('too-many-bytes-held')
    else if (!this.#isThrottled) this.#deferred.serveLater()
  }

  #serveDeferred(): void {
    const channel = this.#channel
    if (this.#isThrottled || !(channel.isLive() || channel.state === 'peer-closed')) return
    const { bytes, receivedAt } = this.#deferred
    this.#deferred.skip(this.#read(bytes, bytes.length, receivedAt))
    if (this.#isThrottled || channel.state === 'closed') return
    if (!this.#deferred.isEmpty) this.#deferred.serveLater()
    else if (channel.state === 'peer-closed') this.#close()
    else this.#link.resumeReading()
  }

  /**
   * Whether to stop between two frames: to let other connections run, until the caller has read its replies, or until
   * a handler has started.
   */
  shouldYield(): boolean {
    return this.share.shouldYield() || this.#isThrottled || this.isStarting
  }

  isInputPaused(): boolean {
    return this.#isThrottled || !this.#deferred.isEmpty
  }

  handleDrain(): void {
    this.#channel.writer.handleDrain(this.#options.steadyNow())
  }

  /**
   * TLS delivers the last bytes together with the close. They are still processed after a graceful close, because they
   * may contain one-way calls that the caller regards as sent.
   */
  handleClose(error: LinkError | undefined): void {
    if (error !== undefined || this.#deferred.isEmpty || !this.#channel.isLive()) {
      this.#close()
      return
    }
    this.#channel.state = 'peer-closed'
    this.#isThrottled = false
    this.#deferred.serveLater()
  }

  #close(): void {
    if (this.#channel.state === 'closed') return
    this.#channel.handleClosed()
    this.#deferred.clear()
    this.#setUnsent(0)
    this.#callerLost()
    this.#options.onClosed()
  }

  #disconnect(reason: string): void {
    this.#options.counters.add(reason)
    this.destroy()
    this.#setUnsent(0)
  }

  scheduleFlush(): void {
    const { writer } = this.#channel
    writer.scheduleFlush(true)
    if (writer.hasQueuedMessages) this.#throttle(writer.unsentBytes())
  }

  flushed(unsentBytes: number): void {
    if (unsentBytes > 0) this.#options.requestSweep(Number.MAX_VALUE)
    this.#throttle(unsentBytes)
  }

  drained(unsentBytes: number): void {
    this.#throttle(unsentBytes)
  }

  /**
   * Applies backpressure. The requests of a slow reader stay in the kernel's buffer until its replies have been sent.
   */
  #throttle(unsent: number): void {
    if (!this.#channel.isLive()) return
    this.#setUnsent(unsent)
    const { limits, memory } = this.#options
    const isFull = unsent > limits.unsentBytesMax || (unsent > 0 && !memory.budget.admits(this))
    const isThrottled = isFull || this.#link.unsentBytes() > UNREAD_BYTES_MAX
    if (isThrottled === this.#isThrottled) return
    this.#isThrottled = isThrottled
    if (isThrottled) {
      this.#link.pauseReading()
      // Acknowledgements are not read from now on, so fragments must not keep waiting for them.
      this.#channel.writer.scheduleFlush(false)
    } else if (!this.#deferred.isEmpty) this.#deferred.serveLater()
    else this.#link.resumeReading()
  }

  #setUnsent(bytes: number): void {
    if (bytes !== this.#unsentBytes) this.#options.memory.budget.charge(this, 0, bytes - this.#unsentBytes)
    this.#unsentBytes = bytes
  }

  /** Only a connection that no longer reads requests loses results. Its calls fail one by one, and it stays open. */
  readonly #whyNoRoom = (): string | undefined => {
    const { budget } = this.#options.memory
    if (!this.#isThrottled || budget.admits(this)) return undefined
    return budget.describe(this, `the replies that '${this.#caller.node}' has yet to read`)
  }

  /** Cancels the running calls, because the connection has closed or is about to close. */
  #callerLost(): void {
    const lost: IncomingCall[] = []
    for (const call of this.#running.values()) {
      // A one-way call continues until its deadline or until the node closes, since its caller never waits for it.
      if (call.cast) this.#options.deadlines.add(call)
      else lost.push(call)
    }
    this.#cancelInBatches(lost)
    this.places.close()
    this.#discardInput()
  }

  /** Cancels the calls in batches, so that other connections are served in between. */
  #cancelInBatches(lost: IncomingCall[]): void {
    for (const call of lost.splice(0, CANCEL_BATCH_SIZE)) this.#cancel(call, 'caller-lost')
    if (lost.length > 0) this.share.later(() => this.#cancelInBatches(lost))
  }

  #discardInput(): void {
    this.#channel.discardInput()
    this.#methods.clear()
  }

  fail(reason: string): false {
    this.#options.counters.add(reason)
    this.destroy()
    return false
  }

  refuse(reason: string, message: string): false {
    this.#options.counters.add(reason)
    return this.#endWith(message)
  }

  #refuseCaller(refusal: Refusal): false {
    this.#report(refusal)
    return this.#endWith(refusal.message, refusal.reason)
  }

  /** Tells the caller why the connection is closed, and cancels its calls, whose replies could not be delivered. */
  #endWith(message: string, reason?: string): false {
    this.#isRefused = true
    const statedName = reason === 'name-query' ? this.#options.identity.node : undefined
    this.#replies.error(0, { code: 'UNREACHABLE', executed: 'no', message, reason, statedName }, undefined)
    this.#channel.end()
    this.#callerLost()
    this.#options.requestSweep(this.#channel.destroyAt)
    return false
  }

  #report(refusal: Refusal): void {
    this.#options.onRefused(refusal, this.#caller.address)
  }

  handleFirstFrame(kind: number, body: Span): boolean {
    const hello = kind === FrameKind.hello ? decodeHello(body) : undefined
    if (hello === undefined) return this.fail(kind === FrameKind.hello ? 'bad-hello' : 'no-hello')
    const { identity, limits, proof } = this.#options
    if (proof.refusal !== undefined) return this.#endWith(proof.refusal.message, proof.refusal.reason) // counted at the TLS handshake
    const caller = checkHello(hello, this.#options, proof, this.#caller.address)
    if ('reason' in caller) return this.#refuseCaller(caller)
    this.#caller = caller
    this.#callerBootId = hello.bootId
    if ((hello.features & Feature.mayPause) === 0) this.#watchedBootId = hello.bootId
    this.#replies.frameBytesMax = hello.frameBytesMax
    this.#channel.open(hello.frameBytesMax)
    this.#replies.welcome({
      protocol: Math.max(PROTOCOL_MIN, Math.min(PROTOCOL_MAX, hello.protocolMax)),
      features: OWN_FEATURES | Feature.abandonedCalls | Feature.depth,
      frameBytesMax: limits.frameBytesMax,
      node: identity.node,
      bootId: identity.bootId,
    })
    this.scheduleFlush()
    return true
  }

  handleMessage(kind: number, id: number, body: Span): boolean {
    if (kind === FrameKind.request) return this.#handleRequest(id, body)
    if (kind !== FrameKind.cancel) return this.#channel.handleShared(kind, id, body)
    this.#channel.drop(id)
    const call = this.#running.get(id)
    // The caller also cancels at the deadline, and its cancel frame may arrive before our own timer fires.
    if (call !== undefined) this.#cancel(call, decodeCancel(body))
    return true
  }

  wantsFragment(kind: number, id: number): 'yes' | 'late' | 'never' {
    if (kind === FrameKind.request) return 'yes'
    if (kind !== FrameKind.streamItem) return 'never'
    return this.#channel.streams.has(id) ? 'yes' : 'late'
  }

  #handleRequest(id: number, body: Span): boolean {
    const head = decodeRequestHead(body)
    if (head === undefined || id === 0) return this.fail('bad-request')
    // Register the method even if the call is refused, because later requests refer to it by number.
    const fault = head.names === undefined ? undefined : this.#methods.define(head.methodId, head.names)
    if (fault !== undefined) return this.fail(fault)
    const name = head.names ?? this.#methods.tryGet(head.methodId)
    if (name === undefined) return this.fail('bad-method-id')
    if (this.#running.has(id)) return this.fail('duplicate-call-id')
    const timeoutMs = Math.min(head.ttlMs, TIMER_MS_MAX)
    const call = new IncomingCall(this, name, this.#caller, this.#now + timeoutMs)
    call.id = id
    call.accept(head)
    call.cannotReportRefusal = head.cast
    call.timeoutMs = timeoutMs
    if (this.#isLeaving) {
      this.#options.counters.add('request-while-leaving')
      // A later request overtook this fragmented one, so the going-away frame implies that this one was accepted too.
      if (!isLaterId(id, this.#lastAcceptedId)) this.#refuseCall(call, 'UNAVAILABLE', 'the node is shutting down')
      return true
    }
    if (this.#acceptedCount === 0 || isLaterId(id, this.#lastAcceptedId)) this.#lastAcceptedId = id
    this.#acceptedCount++
    this.#accept(call, head, body)
    return true
  }

  #accept(call: IncomingCall, head: ReceivedHead, body: Span): void {
    const { incomingCallsMax, streamsMax } = this.#options.limits
    // Queued calls must not use up the room for one-way calls, whose callers could not send them again.
    const runningMax = call.cast ? incomingCallsMax + this.places.deferred : incomingCallsMax
    const hasStreams = head.stream !== undefined || head.inputAt !== undefined
    if (head.ttlMs === 0) {
      // A one-way call with a TTL of 0 is a request that the caller withdrew. See `voidRequest`.
      if (!call.cast) this.#refuseCall(call, 'DEADLINE_EXCEEDED', 'the deadline passed before the call arrived')
    } else if (call.cast && hasStreams) this.#refuseCall(call, 'INVALID_ARGUMENT', 'a one-way call cannot have streams')
    else if (this.#isFullFor(call.service, runningMax)) {
      const message = `this connection has reached its limit of concurrent calls to '${call.service}', which is ${incomingCallsMax}, or lower while other services are busy; make fewer calls at a time`
      this.#refuseCall(call, 'OVERLOADED', message)
    } else if (hasStreams && this.#channel.streams.size >= streamsMax) {
      const message = `this connection has reached its limit of ${streamsMax} concurrent streams; open fewer streams at a time`
      this.#refuseCall(call, 'OVERLOADED', message)
    } else {
      const args = readArguments(call, head, body, this.#options)
      if (!Array.isArray(args)) {
        this.#refuseCall(call, args.code, args.message)
        return
      }
      call.args = hasStreams ? this.#openStreams(call, head, args) : args
      // After a large payload was decoded, the last clock reading is stale.
      this.#serve(call, body.end - head.payloadAt <= FRAGMENT_BYTES ? this.share.lastClockReading?.() : undefined)
    }
  }

  /**
   * A connection has twice `runningMax` slots, and a service may hold no more of them than remain free. One service can
   * therefore reach `runningMax`, and its flood still leaves room for the others.
   */
  #isFullFor(service: string, runningMax: number): boolean {
    const { size } = this.#running
    if (size < runningMax) return false
    if (this.#runningByService === undefined) {
      this.#runningByService = new Map()
      for (const call of this.#running.values()) addCount(this.#runningByService, call.service, 1)
    }
    const freeSlots = 2 * runningMax - size
    return (this.#runningByService.get(service) ?? 0) >= freeSlots
  }

  /** Opens the call's streams. Returns the arguments with the caller's stream inserted at its position. */
  #openStreams(call: IncomingCall, { stream, inputAt }: ReceivedHead, args: unknown[]): unknown[] {
    const { streams } = this.#channel
    const { received, sent } = streams.open(call.id, call, {
      sends: stream !== undefined,
      window: inputAt === undefined ? undefined : streams.newWindow(),
      isGranted: false,
      // The call continues, but the caller need not send the remaining items.
      onStopped: () => streams.stopReading(call.id),
    })
    if (stream !== undefined) sent?.grant(stream)
    call.hasStreams = true
    call.output = sent
    return inputAt === undefined || inputAt >= args.length ? args : args.with(inputAt, received)
  }

  #serve(call: IncomingCall, now: number | undefined): void {
    try {
      this.#options.services.serve(call, now)
    } catch {
      // `serve` is not supposed to throw. If it does, only this call fails.
      this.#options.counters.add('dispatcher-threw')
      const error = new RpcError('REMOTE', 'the provider failed to run the call', { executed: 'maybe' })
      call.settle({ ok: false, error })
    }
    if (call.isSettled) return
    this.#running.set(call.id, call)
    if (this.#runningByService !== undefined) addCount(this.#runningByService, call.service, 1)
    this.#options.deadlines.add(call)
  }

  get isStarting(): boolean {
    return this.#pendingStarts > 0
  }

  startInMicrotask(start: () => void): void {
    if (this.#isInMicrotask) start()
    else {
      this.#pendingStarts++
      void Promise.resolve().then(() => this.#startAndContinue(start))
    }
  }

  /** Processes the input behind the call too, so that streams which are opened together share one microtask. */
  #startAndContinue(start: () => void): void {
    this.#pendingStarts--
    this.#isInMicrotask = true
    start()
    if (!this.isStarting && !this.#deferred.isEmpty) {
      // The microtask runs in the trace context of its call, which later calls must not inherit.
      inIsolatedContext(() => this.#serveDeferred())
      // As after a read from the socket, the streams get a time slice of their own, so their items share a write.
      this.#options.turns.end(true)
    }
    this.#isInMicrotask = false
  }

  replyMetadataChanged(call: IncomingCall, entries: ReplyMetadata): void {
    if (!this.#channel.isLive()) return
    this.#replies.metadata(call.id, entries)
    this.scheduleFlush()
  }

  /** Writes the reply at once, because the codec reuses its buffer. `settled` schedules the flush. */
  passResult(call: IncomingCall, result: Success): Outcome {
    if (call.isAnswered || call.cast || call.output !== undefined || !this.#channel.isLive()) return result
    const error = this.#replies.result(call.id, result.value, this.#whyNoRoom)
    return error === undefined ? result : { ok: false, error }
  }

  checkErrorData(data: unknown): void {
    this.#replies.checkErrorData(data)
  }

  settled(call: IncomingCall, outcome: Outcome): void {
    if (this.#running.size > 0 && this.#running.get(call.id) === call) {
      this.#running.delete(call.id)
      if (this.#runningByService !== undefined) addCount(this.#runningByService, call.service, -1)
      this.#options.deadlines.remove(call)
    }
    const streams = call.hasStreams ? this.#channel.streams.close(call.id) : undefined
    streams?.received?.abortAfterReply()
    const isRefusal = !outcome.ok && outcome.error.executed === 'no'
    if (call.cast && isRefusal && !call.isAnswered) this.#report(oneWayRefusal(call, outcome.error))
    const needsReply = !call.isAnswered && (!call.cast || isRefusal)
    if (!needsReply || !this.#channel.isLive()) {
      if (outcome.ok) closeStreams(outcome.value)
      return
    }
    if (streams?.sent !== undefined && outcome.ok) this.#channel.streams.writeEnd(call.id, call.streamEndReason)
    else {
      if (!outcome.ok) this.#replies.error(call.id, outcome.error, outcome.error.remote)
      this.scheduleFlush()
    }
  }

  /**
   * Ends a call at its deadline or when the node closes. In the latter case an open connection lets the call finish.
   */
  end(call: IncomingCall, reason: CancelReason): void {
    if (reason !== 'deadline') {
      if (!this.#channel.isLive()) this.#cancel(call, reason)
    } else if (call.state === 'asking')
      call.end(reason) // the call itself then reports that it has not run
    else if (call.state === 'running' && call.deadlineAt === call.endsAt) {
      // The caller notices the deadline only at its next sweep, so a reply within one more sweep can still be used.
      call.expireAt(call.endsAt + SWEEP_MS, this.#options.deadlines)
    } else this.#cancel(call, reason)
  }

  /** Sends the error at once and cancels the handler. The call counts as running until its handler returns. */
  failCall(call: IncomingCall, error: RpcError): void {
    if (call.isAnswered || !this.#channel.isLive()) return
    this.#cancel(call, 'cancelled')
    this.#replies.error(call.id, error, error.remote)
    this.scheduleFlush()
  }

  /** Cancels a call whose caller is not waiting for the reply any more. */
  #cancel(call: IncomingCall, reason: CancelReason): void {
    if (call.isAnswered || call.isSettled) return
    call.isAnswered = true
    this.#channel.writer.drop(call.id)
    const received = this.#channel.streams.close(call.id)?.received
    if (received !== undefined) {
      const code = reason === 'deadline' ? 'DEADLINE_EXCEEDED' : 'CANCELLED'
      const message = `the stream was closed because its call ended: ${REASONS[reason]}`
      received.abort(withoutStack(() => new RpcError(code, message, { executed: 'maybe' })))
    }
    call.end(reason)
  }

  #refuseCall(call: IncomingCall, code: CallErrorCode, message: string): void {
    this.#options.counters.add(`refused-${code.toLowerCase().replaceAll('_', '-')}`)
    if (call.cast) this.#report(oneWayRefusal(call, { code, message }))
    this.#replies.error(call.id, { code, executed: 'no', message }, undefined)
    this.scheduleFlush()
  }

  itemDropped({ call, received }: CallStreams<IncomingCall>, error: RpcError): void {
    received?.end(error)
    this.#channel.streams.stopReading(call.id)
  }
}

/** Describes a refused one-way call for the provider's `fault` event, because the caller may never report it. */
function oneWayRefusal(
  { service, method }: IncomingCall,
  { code, message }: Pick<RpcError, 'code' | 'message'>,
): Refusal {
  const reason = `cast-${code.toLowerCase().replaceAll('_', '-')}` as const
  return { reason, message: `the one-way call to ${service}.${method} was refused: ${message}` }
}
