/** The public view of an `IncomingCall`, which `shoal/rpc` exports under the name `IncomingCall`. */
import type { RpcError } from '../../base/errors.js'
import type { StreamEndReason } from '../api/call-options.js'
import type { CancelReason, Outcome } from '../api/call-request.js'
import type { ReplyMetadata } from '../wire/reply-metadata.js'
import type { MiddlewareContext } from './call-context.js'

/** An incoming call, as passed to the hooks for metrics and tracing. */
export interface ServedCall extends MiddlewareContext, DeprecatedCallMembers {
  args: readonly unknown[]
  headers: Readonly<Record<string, string>>
  /** Whether this is a one-way call. */
  cast: boolean
  /** The code of the error that the handler threw, if a contract lists that error. */
  listedError: string | undefined
  /** @internal */
  group: string | undefined
  isCancelled(): boolean
  /** @internal */
  isUntimedStream(ms: number): boolean
  /** Returns the service, the method and the caller, for logs. */
  toJSON(): object
}

// biome-ignore lint/suspicious/noExplicitAny: code that uses such a value must compile, but its class must stay private
type Untyped = any

/** Internal members that released versions declare. Add nothing here. */
interface DeprecatedCallMembers {
  /** @deprecated Internal. @hidden */
  accept(metadata: Untyped): void
  /** @deprecated Internal. @hidden */
  after: Untyped
  /** @deprecated Internal. @hidden */
  before: Untyped
  /** @deprecated Internal. @hidden */
  cancel(reason: CancelReason): void
  /** @deprecated Internal. @hidden */
  cannotReportRefusal: boolean
  /** @deprecated Internal. @hidden */
  close(): void
  /** @deprecated Internal. @hidden */
  concurrency: number
  /** @deprecated Internal. @hidden */
  deadlineAt: number
  /** @deprecated Internal. @hidden */
  end(reason: CancelReason): void
  /** @deprecated Internal. @hidden */
  endsAt: number
  /** @deprecated Internal. @hidden */
  eventHandler: Untyped
  /** @deprecated Internal. @hidden */
  expire(): void
  /** @deprecated Internal. @hidden */
  finish(): void
  /** @deprecated Internal. @hidden */
  giveUp(): void
  /** @deprecated Internal. @hidden */
  handler: Untyped
  /** @deprecated Internal. @hidden */
  hasSentItem: boolean
  /** @deprecated Internal. @hidden */
  hasWaited: boolean
  /** @deprecated Internal. @hidden */
  heldBytes: number
  /** @deprecated Internal. @hidden */
  holder: Untyped
  /** @deprecated Internal. @hidden */
  id: number
  /** @deprecated Internal. @hidden */
  isAnswered: boolean
  /** @deprecated Internal. @hidden */
  isFinished(): boolean
  /** @deprecated Internal. @hidden */
  readonly isSettled: boolean
  /** @deprecated It is never set. @hidden */
  readonly isUnheard?: boolean | undefined
  /** @deprecated Internal. @hidden */
  lookedAt: number | undefined
  /** @deprecated Internal. @hidden */
  mayWait: boolean
  /** @deprecated Internal. @hidden */
  methodLoad: Untyped
  /** @deprecated Internal. @hidden */
  readonly nested: Untyped
  /** @deprecated Internal. @hidden */
  noteNestedStreamEnd(name: string, reason: StreamEndReason): void
  /** @deprecated Internal. @hidden */
  noteStreamEnd(): void
  /** @deprecated Internal. @hidden */
  now: () => number
  /** @deprecated It is never called. Use `signal`. @hidden */
  onCancelled?: (() => void) | undefined
  /** @deprecated It is never called. Use `drainSignal`. @hidden */
  onDrain?: (() => void) | undefined
  /** @deprecated Internal. @hidden */
  output: Untyped
  /** @deprecated Internal. @hidden */
  places: Untyped
  /** @deprecated Internal. @hidden */
  provided: Untyped
  /** @deprecated Internal. @hidden */
  replyMetadata: ReplyMetadata | undefined
  /** @deprecated Internal. @hidden */
  settle(outcome: Outcome): void
  /** @deprecated Internal. @hidden */
  share: Untyped
  /** @deprecated Internal. @hidden */
  readonly source: Untyped
  /** @deprecated Internal. @hidden */
  readonly state: 'arrived' | 'waiting' | 'asking' | 'running' | 'finished'
  /** @deprecated Internal. @hidden */
  streamEndReason: StreamEndReason | undefined
  /** @deprecated Internal. @hidden */
  timeoutMs: number
  /** @deprecated Internal. @hidden */
  verdict: RpcError | undefined
  /** @deprecated Internal. @hidden */
  waiting: Untyped
  /** @deprecated Internal. @hidden */
  watcher: ((outcome: Outcome, pass: () => void) => void) | undefined
}
