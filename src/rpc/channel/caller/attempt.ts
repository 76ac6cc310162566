/**
 * One attempt to run a call on a remote instance. It tracks how far the request has got, because that decides whether a
 * failure reports `executed` as 'no', 'maybe' or 'yes'. Its promise is settled exactly once.
 */
import { withoutStack } from '../../../base/error-values.ts'
import { type CallErrorCode, type Executed, RpcError } from '../../../base/errors.ts'
import { isUnlimited } from '../../../base/options.ts'
import {
  asTransportFailure,
  asUnresponsive,
  isHandlerAnswer,
  isOverdueAfter,
  type UnresponsiveAttempt,
} from '../../api/call-failure.ts'
import {
  type CallRequest,
  deliverReplyMetadata,
  isIdempotentOn,
  stopsNestedCalls,
  withdrawReplyMetadata,
} from '../../api/call-request.ts'
import type { CircuitTarget, MeasuredCall } from '../../api/directory.ts'
import type { ReceivedItems } from '../../streams/received-items.ts'
import type { ReplyMetadata } from '../../wire/reply-metadata.ts'
import type { QueuedMessage } from '../fragment-queue.ts'

/** The current location of an attempt: the queue of a peer, or a connection. It cancels the attempt on request. */
export interface AttemptHolder {
  abort(attempt: RemoteAttempt): void
}

export interface AttemptOwner {
  begun(attempt: RemoteAttempt): void
  /** Called when the attempt has ended. `error` is undefined if it succeeded. */
  settled(attempt: RemoteAttempt, error: RpcError | undefined): void
  /** Runs `end` in a batch, so that failing thousands of calls at once does not block the event loop. */
  runBatched(end: () => void): void
}

function ignore(): void {}

/**
 * Attempts that were detached from an unresponsive callee. This is rare, so it is not worth a field in each attempt.
 */
const DETACHED = new WeakMap<RemoteAttempt, Detachment>()
const STAGE_ORDER = { suspect: 1, early: 2, final: 3 } as const

type Detachment = Pick<UnresponsiveAttempt, 'stage' | 'isHostLost'>

export class RemoteAttempt implements MeasuredCall {
  /** The call ID, assigned by the connection that sends the request. */
  id = 0
  /** The `FrameWriter` epoch in which the request was buffered. The request goes to the socket when that epoch ends. */
  epoch = -1
  /** The offset of the request body in the write buffer. */
  bodyAt = 0
  /** The size of the encoded arguments, once they are sent. */
  payloadBytes = 0
  /** Set if the request is large and was queued to be sent in fragments. */
  queuedMessage: QueuedMessage | undefined
  /** The received items, if the result is a stream. */
  items: ReceivedItems | undefined
  /** True once the result stream has started. The promise is then resolved, and later errors go to the stream. */
  hasBegun = false
  /** Stops reading the stream argument, if there is one. */
  stopInput: (() => void) | undefined
  holder: AttemptHolder | undefined
  /** The peer whose `pending` count includes this attempt until it ends. */
  peer: { pending: number } | undefined
  isSettled = false
  loadWindow: number | undefined
  timedFrom: number | undefined
  readonly target: CircuitTarget
  /** All attempts of one call share this object, so a peer can use it to recognize a retry. */
  readonly request: CallRequest
  /** The headers of the request, plus the headers that this node adds. */
  headers: CallRequest['headers']
  /** The encoded arguments, while the call waits for its connection. */
  payload: Uint8Array | undefined
  /** Whether the request is too large for one frame. */
  isFragmented = false
  #replyMetadata: ReplyMetadata | undefined
  readonly #owner: AttemptOwner
  #resolve: (value: unknown) => void = ignore
  #reject: (error: RpcError) => void = ignore

  constructor(target: CircuitTarget, request: CallRequest, owner: AttemptOwner) {
    this.target = target
    this.request = request
    this.#owner = owner
  }

  setResolvers(resolve: (value: unknown) => void, reject: (error: RpcError) => void): void {
    this.#resolve = resolve
    this.#reject = reject
  }

  get isIdempotent(): boolean {
    return isIdempotentOn(this.target, this.request)
  }

  get node(): string {
    return this.target.node
  }

  get deadlineAt(): number {
    return this.request.deadlineAt
  }

  /**
   * Whether the process may wait for this call to end. It must not wait for a stream without a deadline, or for a call
   * whose calling handler was cancelled.
   */
  isAwaited(): boolean {
    const { stream, timeoutMs = 0, parent } = this.request
    return !stopsNestedCalls(parent) && !(stream === true && isUnlimited(timeoutMs))
  }

  /** Called when the call's signal is aborted or the calling handler is cancelled. */
  cancel(): void {
    this.holder?.abort(this)
  }

  get cancelledBy(): string {
    return this.request.signal?.aborted === true ? 'the signal was aborted' : 'the calling handler was cancelled'
  }

  /** Whether the call may have run, given the writer's current epoch. A request that is still buffered has not run. */
  executedAt(epoch: number): Executed {
    if (this.hasBegun) return 'yes'
    if (this.queuedMessage !== undefined) return this.queuedMessage.isSent ? 'maybe' : 'no'
    return this.epoch === epoch ? 'no' : 'maybe'
  }

  handleReplyMetadata(entries: ReplyMetadata): void {
    if (this.hasBegun || this.request.onReplyMetadata === undefined) return
    this.#replyMetadata = entries
    if (this.request.stream === true) deliverReplyMetadata(this.request, entries)
  }

  succeed(value: unknown): void {
    if (!this.#settle(undefined) || this.hasBegun) return
    deliverReplyMetadata(this.request, this.#replyMetadata)
    this.#resolve(value)
  }

  /** Resolves the promise with the result stream. Called when the first item or the end of the stream arrives. */
  startStream(): void {
    if (this.hasBegun || this.isSettled) return
    this.hasBegun = true
    deliverReplyMetadata(this.request, this.#replyMetadata)
    this.#resolve(this.items)
    this.#owner.begun(this)
  }

  fail(error: RpcError): void {
    if (!this.#settle(error)) return
    if (this.hasBegun) {
      this.items?.end(error)
      return
    }
    if (isHandlerAnswer(error)) deliverReplyMetadata(this.request, this.#replyMetadata)
    else withdrawReplyMetadata(this.request, this.#replyMetadata)
    this.#reject(error)
  }

  /**
   * Fails with an error of shoal itself, as opposed to an error of the handler. A cancelled call gets the signal's
   * reason as its cause.
   */
  refuse(code: CallErrorCode, executed: Executed, message: string, reason?: string): void {
    this.#owner.runBatched(() => {
      const cause = code === 'CANCELLED' ? this.request.signal?.reason : undefined
      this.fail(withoutStack(() => new RpcError(code, message, { executed, node: this.node, reason, cause })))
    })
  }

  /** Fails with a transport failure. The call then tries another instance, or this one again if there is no other. */
  failOver(code: CallErrorCode, executed: Executed, message: string): void {
    const fields = { executed, node: this.node }
    this.#owner.runBatched(() => this.fail(asTransportFailure(withoutStack(() => new RpcError(code, message, fields)))))
  }

  /** Whether early failover applies: the call is not tied to an instance, and its method has a usual duration. */
  mayFailOverEarly(): boolean {
    const { cast, stream, input, selection } = this.request
    if (cast || stream === true || input !== undefined || this.target.load?.usualMs === undefined) return false
    return selection?.key === undefined && selection?.nodes === undefined
  }

  /** Whether early failover applies, and the call has waited much longer than its method usually takes. */
  isOverdue(now: number): boolean {
    return isOverdueAfter(now - (this.request.triedAt ?? now), this.target.load?.usualMs) && this.mayFailOverEarly()
  }

  /**
   * Whether another instance may be tried in parallel. A stream argument rules that out, since it can be read only
   * once.
   */
  mayDetach({ stage, isHostLost }: Detachment): boolean {
    const { cast, input } = this.request
    if (!this.isIdempotent || cast || input !== undefined || this.hasBegun) return false
    const last = DETACHED.get(this)
    return last === undefined || STAGE_ORDER[stage] > STAGE_ORDER[last.stage] || isHostLost !== last.isHostLost
  }

  /**
   * Rejects now because the callee is unresponsive, so that another instance can be tried. The request stays open, and
   * the error carries a promise of its reply, so a late reply can still be used.
   */
  detach(detachment: Detachment, message: string): void {
    DETACHED.set(this, detachment)
    this.#owner.runBatched(() => {
      if (this.isSettled) return
      withdrawReplyMetadata(this.request, this.#replyMetadata)
      const fail = this.#reject
      const lateReply = new Promise<unknown>((resolve, reject) => this.setResolvers(resolve, reject))
      lateReply.catch(ignore)
      const fields = { executed: 'maybe', node: this.node } as const
      const error = withoutStack(() => new RpcError('CONNECTION_LOST', message, fields))
      fail(asUnresponsive(error, { answer: lateReply, cancel: () => this.cancel(), ...detachment }))
    })
  }

  #settle(error: RpcError | undefined): boolean {
    if (this.isSettled) return false
    this.isSettled = true
    this.holder = undefined
    this.payload = undefined
    this.stopInput?.()
    this.#owner.settled(this, error)
    return true
  }
}
