/**
 * Owns each stream that a user passes to shoal, as an argument or a result, from its receipt to its release.
 *
 * 1. Everything that a stream emits after its receipt arrives, or the call fails. A stream that flows by itself is
 *    buffered until it is read. When the buffer is full, the stream is paused, even for its other readers.
 * 2. An argument is not read until the handler asks for an item, so a refused call can still go to another instance.
 * 3. An unread argument is also buffered before its call starts and after that call has failed. It is never paused
 *    then, because no call may follow.
 * 4. A stream that can no longer deliver all its items is spent. That happens when a failed call has read it, when shoal
 *    has closed it unread, when its buffer overflows, and when any call reads a read-only byte stream. A call that
 *    reads a spent stream fails, and a call that never reads it is unaffected. A socket starts afresh if it reconnects.
 *    The first call that reads an argument reserves it, so it is spent for every other call.
 * 5. Every stream is either read or closed, unless its call did not run. Every Node.js stream gets an error listener,
 *    because an unhandled stream error exits the process.
 */
import { captureContext } from '../../base/async-context.ts'
import type { Clock } from '../../base/clock.ts'
import { invalidArgument, RpcError } from '../../base/errors.ts'
import { messageOf } from '../../base/names.ts'
import { hasObjectOrNullPrototype } from '../../base/value-kinds.ts'
import type { CallRequest, InputArgument } from '../api/call-request.ts'
import { EarlyItems } from './early-items.ts'
import { EmittedItems } from './emitted-items.ts'
import {
  canFlow,
  has,
  hasLostItsStart,
  isFormFile,
  isIndivisible,
  isLines,
  isNodeStream,
  isReadOnce,
  isSource,
  isWebStream,
  type NodeStream,
  type WebReader,
  type WebStream,
} from './stream-kinds.ts'

/** True for what `for await` can read: async generators, readable streams of Node.js and of the web. */
export function isAsyncIterable(value: unknown): value is AsyncIterable<unknown> {
  return typeof value === 'object' && typeof (value as AsyncIterable<unknown>)?.[Symbol.asyncIterator] === 'function'
}

/** Starts to read a stream. The iterator's `return()` closes the stream immediately, even before or during a read. */
export function openStream(given: AsyncIterable<unknown>): AsyncIterator<unknown> {
  return canFlow(given) || states.has(given) || spentStreams.has(given) ? stateOf(given).open() : iteratorOf(given)
}

function iteratorOf(given: AsyncIterable<unknown>): AsyncIterator<unknown> {
  if (isWebStream(given)) return new WebStreamIterator(given)
  if (!isNodeStream(given)) return given[Symbol.asyncIterator]()
  ignoreStreamErrors(given)
  return new NodeStreamIterator(given)
}

/**
 * Closes the streams in a value that is discarded. Sockets and HTTP server requests stay open, so that they can be
 * answered.
 */
export function closeStreams(value: unknown): void {
  eachStream(value, closeStream)
}

/** Like `closeStreams`, but leaves a stream open if a call uses it, or the program reads, pipes or has paused it. */
export function closeUnusedStreams(value: unknown): void {
  eachStream(value, (stream) => {
    const hasReader = isNodeStream(stream) && typeof stream.readableFlowing === 'boolean'
    if (hasReader || states.get(stream)?.isHeld === true) ignoreStreamErrors(stream)
    else closeStream(stream)
  })
}

/** Receives the arguments of a call that starts later or never. A stream among them is buffered for the next call. */
export function receiveArguments(args: unknown): void {
  ignoreStreamErrors(args)
  const stream: AsyncIterable<unknown> | undefined = Array.isArray(args) ? args.find(isAsyncIterable) : undefined
  if (stream !== undefined) stateOf(stream).startBuffering()
}

/** Closes the streams among the arguments of a call that its caller has ended before it started. */
export function discardArguments(args: unknown): void {
  eachStream(args, (stream) => {
    states.get(stream)?.stopBuffering()
    closeStream(stream)
  })
}

/** Records that one of shoal's own streams has ended without delivering all its items. */
export function markSpent(stream: AsyncIterable<unknown>): void {
  spentStreams.add(stream)
  states.get(stream)?.spend(CLOSED_EARLY)
}

/** Keeps errors of the streams in a value from exiting the process. A reader still receives the error. */
export function ignoreStreamErrors(value: unknown): void {
  eachStream(value, (stream) => {
    if ((isNodeStream(stream) || isLines(stream)) && !stream.listeners('error').includes(ignore))
      stream.on('error', ignore)
  })
}

/**
 * Returns the result unchanged. A stream gets an error listener, because it may fail while middleware or a schema is
 * running.
 */
export function withErrorsIgnored(result: unknown): unknown {
  if (isAsyncIterable(result)) ignoreStreamErrors(result)
  return result
}

/** Calls `failed` if a Node.js stream fails or has already failed. Returns a function that stops watching. */
function watchStream(given: AsyncIterable<unknown>, failed: (error: unknown) => void): () => void {
  if (!isNodeStream(given)) return ignore
  if (given.errored != null) failed(given.errored)
  given.on('error', failed)
  return () => void given.off('error', failed)
}

const DONE: IteratorResult<unknown> = { done: true, value: undefined }

const ALREADY_READ = 'another call has already read it'
const CLOSED_EARLY = 'it was closed before this call could read it'
const STARTED_EARLY =
  'a listener, a pipe or a loop had taken data from it before shoal received it ' +
  '(await nothing after you add a listener, or send only the rest ' +
  'with pipeline(stream, new PassThrough(), () => {}), and set objectMode for objects)'
const OVERFLOWED = 'it emitted more than the 1 MiB or 1,024 objects that shoal buffers while no call reads it'
const DISCARDED = 'the rest of the file was discarded after a call had received it: to read it twice, copy it first'
const CANNOT_PAUSE =
  'the stream cannot deliver all its items, because it kept flowing while 1 MiB or 1,024 objects were unread: ' +
  'convert it with Readable.from() before you pipe it, and pass the converted stream'

const states = new WeakMap<object, StreamState>()
/** Separate from `states`, because a state refers to its stream and keeps it until a full garbage collection. */
const spentStreams = new WeakSet<object>()
/** The form files that calls read as arguments. The outcome of the call decides how such a file is closed. */
const formArguments = new WeakSet<object>()

function stateOf(stream: AsyncIterable<unknown>): StreamState {
  const known = states.get(stream)
  if (known !== undefined && !known.hasReconnected) return known
  known?.stopBuffering()
  const state = new StreamState(stream)
  if (spentStreams.has(stream)) state.spend(CLOSED_EARLY)
  else if (hasLostItsStart(stream)) state.spend(STARTED_EARLY)
  states.set(stream, state)
  return state
}

/** The state of one stream. All calls that receive the stream share it, so that no item is delivered twice. */
class StreamState {
  readonly #stream: AsyncIterable<unknown>
  #early: EarlyItems | undefined
  /** The number of calls and iterators that may still read the stream. */
  #holders = 0
  /** The number of open iterators that take items from the buffer. */
  #readers = 0
  #spentReason: string | undefined
  #isReserved = false
  #hasDisconnected = false
  #hasIgnoredPause = false
  #clock: Clock | undefined
  #pausedAt: number | undefined

  constructor(stream: AsyncIterable<unknown>) {
    this.#stream = stream
    if (!isNodeStream(stream) || !('connecting' in stream)) return
    this.#hasDisconnected = stream.destroyed === true
    stream.prependOnceListener('close', () => {
      this.#hasDisconnected = true
    })
  }

  get hasReconnected(): boolean {
    return this.#hasDisconnected && (this.#stream as NodeStream).destroyed === false
  }

  get isHeld(): boolean {
    return this.#holders > 0
  }

  spend(reason: string): void {
    this.#spentReason ??= reason
  }

  /** Leaves the stream to the call that has opened it. No other call can read it or close it. */
  reserve(): void {
    this.#isReserved = true
    this.spend(ALREADY_READ)
  }

  /** Replaces the error of a stream that an earlier call has closed with an error that gives the remedy. */
  explain(error: unknown): unknown {
    return this.#spentReason === undefined ? error : this.#spentError()
  }

  startBuffering(): void {
    const stream = this.#stream
    if (this.#early !== undefined || this.#spentReason !== undefined || !canFlow(stream)) return
    ignoreStreamErrors(stream)
    if (isLines(stream) && stream.closed === true) this.spend(CLOSED_EARLY)
    else this.#early = new EarlyItems(stream, () => this.#handleFull())
  }

  /** Discards the buffer, unless a call still needs it. */
  stopBuffering(): void {
    if (!this.isHeld) this.#closeBuffer()
  }

  hold(clock?: Clock): void {
    this.#holders++
    this.#clock ??= clock
    this.startBuffering()
  }

  /** Undoes one `hold`. */
  release({ keepsBuffer }: { readonly keepsBuffer: boolean }): void {
    if (--this.#holders > 0) return
    if (!keepsBuffer) this.#closeBuffer()
    else if (this.#early?.isPaused === true) this.#handleFull()
    this.#clock = undefined
  }

  /** Closes the stream for a call that has not read it. */
  closeUnread(hasFailed: boolean): void {
    if (this.#isReserved) return
    const stream = this.#stream
    if (!hasFailed && isFormFile(stream)) {
      this.spend(CLOSED_EARLY)
      discardRest(stream)
      return
    }
    if (isReadOnce(stream) && !isNodeStream(stream) && !isLines(stream)) this.spend(CLOSED_EARLY)
    const close = (): void => {
      const isOpenStreamx = isNodeStream(stream) && stream.destroying === false
      closeStreams(stream)
      if (!isNodeStream(stream)) return
      const isCutOff = isOpenStreamx ? stream.destroying : stream.destroyed === true && stream.readableEnded === false
      if (isCutOff) this.spend(CLOSED_EARLY)
    }
    if (this.#clock === undefined || this.#pausedAt === undefined) close()
    // Other readers, such as a local copy, get back the time for which they have waited.
    else this.#clock.setTimeout(close, this.#clock.monotonicMs() - this.#pausedAt).unref()
    this.#early?.checkFlow()
  }

  open(): AsyncIterator<unknown> {
    const stream = this.#stream
    this.startBuffering()
    const isEmpty = isNodeStream(stream) && stream.readableEnded === true && stream.readableDidRead === false
    if (this.#spentReason !== undefined && !isEmpty) return { next: () => Promise.reject(this.#spentError()) }
    if (isIndivisible(stream)) this.spend(ALREADY_READ)
    // Minipass gives each item to all its iterators, so a further reader needs a buffer of its own.
    if (this.#readers > 0 && this.#early?.isPermanent === true) return new StreamState(stream).open()
    return this.#early === undefined ? iteratorOf(stream) : this.#replay(this.#early)
  }

  /** Returns the buffered items, and then the rest of the stream. */
  #replay(early: EarlyItems): AsyncIterator<unknown> {
    let rest: AsyncIterator<unknown> | undefined
    let hasBegun = false
    let isReleased = false
    const release = (): void => {
      if (isReleased) return
      isReleased = true
      this.#readers--
      this.release({ keepsBuffer: false })
    }
    const read = async (): Promise<IteratorResult<unknown>> => {
      let step = DONE
      hasBegun = true
      try {
        if (early.isEmpty) rest ??= this.#openRest(early)
        if (rest instanceof NodeStreamIterator) rest.onEnd = release
        step = rest === undefined ? { done: false, value: early.take() } : await rest.next()
        return step
      } finally {
        if (step.done === true) release()
      }
    }
    this.#readers++
    this.hold()
    return {
      // A further promise for each item would slow down a stream of small items.
      next: () => (rest instanceof NodeStreamIterator ? rest.next() : read()),
      return: async () => {
        if (rest === undefined) {
          rest = this.#openRest(early)
          if (hasBegun) rest.next().catch(ignore) // Only an iterator that has begun closes a socket or a transform.
        }
        await Promise.resolve(rest.return?.()).finally(release)
        return DONE
      },
    }
  }

  #openRest(early: EarlyItems): AsyncIterator<unknown> {
    const stream = this.#stream
    if (early !== this.#early) return { next: () => Promise.reject(this.#spentError(OVERFLOWED)) }
    if (early.isPermanent) return this.#openEmitted(early)
    early.handOver()
    if (!isLines(stream) || !canFlow(stream)) return iteratorOf(stream)
    // A new iterator of a readline interface would wait forever for an error or an end that has already happened.
    if (stream.input.errored != null) return { next: () => Promise.reject(stream.input.errored) }
    return stream.closed === true ? { next: async () => DONE } : iteratorOf(stream)
  }

  #openEmitted(buffer: EarlyItems): AsyncIterator<unknown> {
    const stream = this.#stream as NodeStream
    const checkBuffer = (): void => {
      if (buffer !== this.#early) throw this.#spentError(this.#isReserved ? OVERFLOWED : undefined)
    }
    return new EmittedItems({ stream, iterator: iteratorOf(stream), buffer, checkBuffer })
  }

  #handleFull(): void {
    if (this.isHeld && this.#early?.isPaused === false) {
      this.#pausedAt = this.#clock?.monotonicMs()
      this.#early.pause()
    } else {
      this.#hasIgnoredPause = this.isHeld && this.#early?.isPermanent === true
      this.spend(OVERFLOWED)
      this.#closeBuffer()
    }
  }

  #closeBuffer(): void {
    if (this.#early?.isEmpty === false && isIndivisible(this.#stream)) this.spend(CLOSED_EARLY)
    this.#early?.close()
    this.#early = undefined
    this.#pausedAt = undefined
  }

  #spentError(reason: string | undefined = this.#spentReason): unknown {
    const { errored } = this.#stream as Partial<NodeStream>
    // Node.js destroys a stream with an `AbortError` when its reader leaves early. Any other error is the real cause.
    if (errored != null && (errored as Error).name !== 'AbortError') return errored
    if (reason === OVERFLOWED && this.#hasIgnoredPause) return invalidArgument(CANNOT_PAUSE)
    return invalidArgument(
      `the stream cannot deliver all its items, because ${reason}: create a new stream for each call`,
    )
  }
}

/**
 * Wraps the iterator of a Node.js stream, whose own `return()` does nothing before the first read and waits for a
 * pending read.
 */
class NodeStreamIterator implements AsyncIterator<unknown> {
  readonly #stream: NodeStream
  readonly #items: AsyncIterator<unknown>
  #hasBegun = false
  #isClosed = false
  /** Called when a read finds that the stream has ended or failed. */
  onEnd: () => void = ignore

  constructor(stream: NodeStream) {
    this.#stream = stream
    const staysOpen = formArguments.has(stream) && isFormFile(stream)
    this.#items = staysOpen ? stream.iterator({ destroyOnReturn: false }) : stream[Symbol.asyncIterator]()
  }

  next(): Promise<IteratorResult<unknown>> {
    this.#hasBegun = true
    return this.#items.next().then(this.#handleStep, this.#handleError)
  }

  readonly #handleStep = (step: IteratorResult<unknown>): IteratorResult<unknown> => {
    if (step.done === true) this.onEnd()
    return step
  }

  readonly #handleError = (error: unknown): IteratorResult<unknown> => {
    this.onEnd()
    if (this.#isClosed) return DONE
    throw error
  }

  async return(): Promise<IteratorResult<unknown>> {
    this.#isClosed = true
    if (this.#hasBegun && has(this.#stream, '_transform')) this.#stream.on('unpipe', closeSource).destroy()
    else if (!formArguments.has(this.#stream)) closeStream(this.#stream)
    await this.#items.return?.()
    return DONE
  }
}

/**
 * Reads a web stream through a reader, because the `return()` of the stream's own iterator waits for a pending read.
 */
class WebStreamIterator implements AsyncIterator<unknown> {
  readonly #reader: WebReader

  constructor(stream: WebStream) {
    this.#reader = stream.getReader()
  }

  next(): Promise<IteratorResult<unknown>> {
    return this.#reader.read()
  }

  async return(): Promise<IteratorResult<unknown>> {
    await this.#reader.cancel()
    return DONE
  }
}

function closeStream(stream: AsyncIterable<unknown>): void {
  ignoreStreamErrors(stream)
  if (isWebStream(stream))
    stream.cancel().catch(ignore) // The stream has failed, or it is locked to another reader.
  else if (!isNodeStream(stream)) closeIterator(stream)
  else if (isSource(stream)) stream.destroy()
  // A source that is piped into a transform ends only if the transform is read.
  else if (has(stream, '_transform')) stream.resume()
}

/**
 * Lets a form file flow to its end. A later `pipeline` or `for await` fails, because it would get only a part. Both check
 * `readableErrored` when the file closes. An `error` event would instead make the parser fail the whole request.
 * A later `pipe` fails its destination instead of ending it.
 */
function discardRest(file: NodeStream): void {
  // `readableEnded` is still false if a local handler has just taken the last chunk.
  const state: { ended?: boolean; length?: number } = Reflect.get(file, '_readableState') ?? {}
  const hasRest = state.ended === false || state.length !== 0
  if (hasRest && file.listeners('data').length === 0) {
    const error = invalidArgument(DISCARDED)
    const pipe = (destination: NodeStream, options?: { end?: boolean }): NodeStream => {
      if (options?.end !== false) destination.on('error', ignore).destroy?.(error) // An old-style stream has no `destroy`.
      return destination
    }
    Object.assign(file, { readableErrored: error, pipe })
  }
  file.on('data', ignore).resume() // Unlike `resume` alone, the listener also restarts the flow after a pending read.
}

/**
 * Handles the source of a destroyed transform. It keeps flowing if it has other readers or may still carry a response.
 */
function closeSource(source: NodeStream): void {
  if (isSource(source) && source.listeners('data').length === 0) closeStream(source)
  else source.resume()
}

/** A generator may already have started, so it is closed. Other iterables hold no resources before they are read. */
function closeIterator(value: object): void {
  if (!has(value, 'next') || !has(value, 'return')) return
  Promise.resolve((value as AsyncGenerator).return(undefined)).catch(ignore)
}

/** The most values that are searched for streams, which is enough for any hand-written result. */
const VALUES_MAX = 1_000

/** Visits the value if it is a stream, or else the streams in its plain objects and arrays. Never throws. */
function eachStream(root: unknown, visit: (stream: AsyncIterable<unknown>) => void): void {
  if (typeof root !== 'object') return
  const found = new Set<unknown>().add(root)
  try {
    for (const value of found) {
      if (isAsyncIterable(value)) visit(value)
      else if (Array.isArray(value) || hasObjectOrNullPrototype(value)) addInner(value as object, found)
      // A getter may have created the promise just for this search, so nothing awaits it.
      else if (value instanceof Promise) value.catch(ignore)
    }
  } catch {
    // A getter in the user's value threw.
  }
}

function addInner(value: object, found: Set<unknown>): void {
  const countMax = VALUES_MAX - found.size
  // Reading by index makes V8 deoptimize this function without end, because the arrays have different kinds of elements.
  if (countMax <= 0 || (Array.isArray(value) && typeof value.at(0) === 'number')) return
  let count = 0
  for (const inner of Array.isArray(value) ? value : Object.values(value)) {
    if (count++ === countMax) return
    if (typeof inner === 'object') found.add(inner)
  }
}

function ignore(): void {}

/**
 * The stream among the arguments, if there is one. Throws INVALID_ARGUMENT if there are two. No other call can read the
 * stream once this call has begun to.
 */
export function findInput(args: readonly unknown[]): InputArgument | undefined {
  for (let at = 0; at < args.length; at++) if (isAsyncIterable(args[at])) return inputAt(at, args)
  return undefined
}

function inputAt(at: number, args: readonly unknown[]): InputArgument {
  if (args.findLastIndex(isAsyncIterable) !== at)
    throw invalidArgument('only one argument of a call may be a stream (an AsyncIterable)')
  const given = args[at] as AsyncIterable<unknown>
  ignoreStreamErrors(given)
  const state = stateOf(given)
  let isOpen = false
  let isRead = false
  let isHeld = false
  return {
    at,
    others: args.with(at, undefined),
    inContext: captureContext(),
    open() {
      if (isOpen) throw invalidArgument('the stream argument was already read by another attempt of this call')
      isOpen = true
      isRead = true
      if (isFormFile(given)) formArguments.add(given)
      const items = state.open()
      if (isReadOnce(given)) state.reserve()
      return items
    },
    isOpen: () => isOpen,
    hold(clock) {
      if (!isHeld) state.hold(clock)
      isHeld = true
    },
    release(end = 'succeeded') {
      const hasFailed = end !== 'succeeded'
      if (!isOpen && end !== 'refused') {
        isOpen = true
        state.closeUnread(hasFailed)
      }
      if (isRead && isFormFile(given)) {
        // After a failure, a fallback must not mistake the rest of the file for all of it.
        if (hasFailed) given.destroy()
        else discardRest(given)
      }
      if (isHeld) state.release({ keepsBuffer: hasFailed && !isRead })
      isHeld = false
    },
    watch: (failed) =>
      watchStream(given, (error) => {
        if (!isOpen) failed(state.explain(error))
      }),
  }
}

/** The error of a call whose stream among the arguments failed. */
export function inputFailure(
  { node, request, hasBegun }: { readonly node: string; readonly request: CallRequest; readonly hasBegun: boolean },
  error: unknown,
): RpcError {
  return new RpcError('CANCELLED', failureText(request, error), {
    executed: hasBegun ? 'yes' : 'maybe',
    node,
    cause: error,
  })
}

/**
 * Like `inputFailure`, for a stream that failed before it was read. The second argument is the resulting cancellation.
 */
export function unreadFailure(request: CallRequest, { executed, node, attempts }: RpcError, error: unknown): RpcError {
  return new RpcError('CANCELLED', failureText(request, error), { executed, node, attempts, cause: error })
}

function failureText({ service, method }: CallRequest, error: unknown): string {
  return `the stream argument of ${service}.${method} failed: ${messageOf(error, 'it threw a value that is not an Error')}`
}
