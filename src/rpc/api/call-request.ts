/** The types in which the parts of rpc hand a call to each other: caller, connection, handlers. */
import type { InContext } from '../../base/async-context.js'
import type { RpcError } from '../../base/errors.js'
import type { CallTerms } from '../wire/envelope.js'
import type { Candidate } from './directory.js'
import type { Tally } from './tallies.js'

/** An outgoing call. All attempts of one pass share the object. */
export interface CallRequest extends CallTerms {
  readonly service: string
  readonly method: string
  readonly args: readonly unknown[]
  /** Monotonic ms of this process. */
  readonly deadlineAt: number
  /** The time from the call to its deadline, for messages. */
  readonly timeoutMs?: number | undefined
  /** When its last attempt began. */
  triedAt?: number | undefined
  /** When the first item of its stream came. */
  begunAt?: number | undefined
  /** The user's own signal, not one derived from it. */
  readonly signal: AbortSignal | undefined
  /** Told if the instance refuses a cast after it was written, which resolves its attempt. Set by the pass that makes the call. */
  onRefused?: ((error: RpcError) => void) | undefined
  /** Counts a failure of the attempt, if that is the end of the call. Set by the pass that makes the call. */
  tally?: Tally | undefined
  /** The errors that its contract lists, by code. */
  readonly listed?: object | undefined
  readonly idempotent?: boolean | undefined
  /** Uses the network even if the instance runs in this process. */
  readonly forceRemote?: boolean | undefined
  /** The result is a stream: the attempt resolves with an iterator when the first item has come, or the end. */
  readonly stream?: boolean | undefined
  /** How many items of that stream may be ahead of their reader. Default: as many as the way holds. */
  readonly window?: number | undefined
  /** The argument that is a stream, if there is one; `args` has `undefined` in its place. */
  readonly input?: InputArgument | undefined
  /** The call whose handler makes this one. */
  readonly parent?: ParentCall | undefined
  /** Told of each attempt, if the call is traced. */
  readonly trace?: { tried(node: string): void } | undefined
}

/** The method as messages name it: `users.get`. */
export function nameOf({ service, method }: Pick<CallRequest, 'service' | 'method'>): string {
  return `${service}.${method}`
}

/** A call that this node serves, as the calls see it that its handler makes. */
export interface ParentCall {
  isCancelled(): boolean
  /** Those that end when it is cancelled. */
  readonly nested: Set<Cancellable>
}

export interface Cancellable {
  /** The signal of its user was aborted, or the handler that makes it was cancelled. */
  cancel(): void
}

/**
 * Calls one instance once, in this process or over the network. Rejects with an RpcError, at the latest at
 * `deadlineAt`. `now` saves a look at the clock.
 */
export type Attempt = (candidate: Candidate, request: CallRequest, now?: number) => Promise<unknown>

export interface ItemSink {
  /** The reader is gone. */
  readonly isClosed: boolean
  /** `undefined` if an item may be sent now; otherwise resolves when it is time to ask again. */
  ready(): Promise<void> | undefined
  /** Throws an RpcError if the item cannot be encoded. */
  send(item: unknown): void
}

export type Outcome = { readonly ok: true; readonly value: unknown } | { readonly ok: false; readonly error: RpcError }

/** Why a running call is stopped from outside. */
export type CancelReason = 'cancelled' | 'deadline' | 'caller-lost'

/** The stream among the arguments of a call. */
export interface InputArgument {
  readonly at: number
  /** All arguments, with `undefined` in its place. */
  readonly others: readonly unknown[]
  /** Begins to read it. Throws the second time: items that were read are gone. */
  open(): AsyncIterator<unknown>
  /** Whether it was read, or closed. */
  isOpen(): boolean
  /** To be called when the call is over. Closes a stream that was never read, which may hold a file open. */
  release(): void
  /** Tells if it fails before it is read. Returns the function that ends this. */
  watch(failed: (error: unknown) => void): () => void
  /** Runs a function in the async context of the caller. The stream is read there. */
  readonly inContext: InContext
}
