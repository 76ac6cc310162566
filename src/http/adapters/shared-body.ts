/**
 * Shares the body stream of a Node.js request with middleware that observes it, such as a byte counter. An observer
 * makes a stream flow, so without this module the gateway would miss the chunks that arrive between its own reads.
 *
 * The gateway receives every byte, or its read fails with the cause. Observers can run ahead of the handler by
 * `AHEAD_BYTES_MAX`, so a hook that waits for the end of a small body does not depend on the handler.
 *
 * The gateway ignores `pause`, so that a slow pipe cannot block a request. The exception is an observer that pauses at
 * a chunk and also responds with an error status, such as a size limiter. It has refused the body, so the gateway stops
 * reading.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { Readable } from 'node:stream'
import { markOwned } from '../../base/owned-bytes.ts'
import { bodyLost, streamOnDemand } from '../input/body-bytes.ts'
import { JSON_TYPE, MULTIPART_TYPE } from '../values.ts'

const AHEAD_BYTES_MAX = 1_048_576
const AHEAD_CHUNKS_MAX = 4_096
/** Only middleware that calls `read` itself can reach this limit, because such a reader cannot be paused. */
const QUEUED_BYTES_MAX = 16 * AHEAD_BYTES_MAX

const READ_EARLY =
  'a part of the request body was read before it reached the gateway; add body listeners after all asynchronous middleware'
const READ_AHEAD = `middleware read the request body more than ${QUEUED_BYTES_MAX} bytes ahead of the handler; use a data listener instead`
const DECODED =
  'setEncoding has replaced bytes of the request body that are not valid text; do not call it on the request'

type ResponseState = Pick<ServerResponse, 'headersSent' | 'statusCode'>

export class SharedBody {
  readonly #source: Readable
  readonly #response: ResponseState
  readonly #contentLength: string | undefined
  readonly #wasFlowing: boolean
  readonly #onRefused: () => void
  readonly #queue: (Buffer | string)[] = []
  #queuedBytes = 0
  #copy: Readable | undefined
  #isChunkWanted = false
  /** The gateway's parsers need bytes, but a handler may expect the strings that middleware has decoded. */
  #keepsText = false
  #receivedBytes = 0
  /** Why bytes may be lost. The read then fails at its end, unless the body has its declared length. */
  #possibleLoss: string | undefined
  #pauseCount = 0
  #isPaused = false
  #isRefused = false
  #isUpload = false
  /** Whether only the gateway gets the chunks of an upload. It stays false once other code may have had a chunk. */
  #ownsChunks = false
  /** The gateway's turn to read, if it shares the body with middleware that calls `read`. */
  #turn: 'scheduled' | 'running' | undefined

  /** Pauses a flowing source until `open` or `release`. `onRefused` is called if an observer has refused the body. */
  constructor(source: Readable, contentLength: string | undefined, response: ResponseState, onRefused: () => void) {
    this.#onRefused = onRefused
    this.#source = source
    this.#response = response
    this.#contentLength = contentLength
    this.#wasFlowing = source.readableFlowing === true
    if (this.#wasFlowing) source.pause()
  }

  get source(): Readable {
    return this.#source
  }

  get isRefused(): boolean {
    return this.#isRefused
  }

  get isObserved(): boolean {
    const listeners = this.#source.listenerCount('data') + this.#source.listenerCount('readable')
    const ownListeners = this.#copy === undefined ? 0 : 2
    return this.#wasFlowing || listeners > ownListeners
  }

  /** Returns the stream for the gateway to read. A reader that takes chunks on demand is also safe from later observers. */
  open(isUpload: boolean, contentType = ''): Readable {
    const isMultipart = MULTIPART_TYPE.test(contentType)
    const isReadOnDemand = isUpload || isMultipart
    const source = this.#source
    const hasOtherReader = this.isObserved || source.readableEnded
    if (!isReadOnDemand && !hasOtherReader && !source.readableEncoding) return source
    // Middleware that pauses a body may have put back what it read. If it has not, the JSON parser rejects the rest.
    const isPausedJson = !isUpload && !this.#wasFlowing && source.readableLength > 0 && JSON_TYPE.test(contentType)
    if (hasOtherReader && source.readableDidRead && !isPausedJson) this.#possibleLoss = READ_EARLY
    this.#isUpload = isUpload
    this.#ownsChunks = isUpload && !source.readableDidRead && isFromSocket(source)
    this.#keepsText = isUpload && !isMultipart
    this.#copy = streamOnDemand(() => {
      this.#isChunkWanted = true
      this.#advance()
    })
    // Unlike `pause`, a `readable` listener also stops the flow when a pipe calls `resume`.
    for (const event of ['readable', 'end', 'close', 'error']) source.on(event, this.#advance)
    source.on('data', this.#handleData)
    // No event reports a pause while there is a `readable` listener.
    const { pause, resume } = source
    source.pause = () => {
      this.#pauseCount++
      this.#isPaused = true
      return pause.call(source)
    }
    source.resume = () => {
      this.#isPaused = false
      return resume.call(source)
    }
    return this.#copy
  }

  /** Leaves the rest of the body to its observers. A read of the gateway that has not finished fails. */
  release(error?: Error): void {
    this.#copy?.destroy(error)
    if (this.#copy !== undefined) this.#source.off('data', this.#handleData).off('readable', this.#advance)
    this.#copy = undefined
    this.#queue.length = 0
    if (this.#wasFlowing) this.#source.resume()
  }

  readonly #handleData = (given: Buffer | string): void => {
    const isText = typeof given === 'string'
    const encoding = this.#source.readableEncoding
    // Text can contain the replacement character itself, so only a declared length proves that it has changed.
    const isChecked = !this.#keepsText || this.#contentLength !== undefined
    if (isText && encoding && isChecked && given.includes('\uFFFD')) this.#possibleLoss ??= DECODED
    const bytes = isText ? Buffer.from(given, encoding ?? 'utf8') : given
    const chunk = this.#keepsText ? given : bytes
    this.#queue.push(chunk)
    if (this.#queuedBytes > QUEUED_BYTES_MAX) this.release(bodyLost(READ_AHEAD))
    this.#queuedBytes += chunk.length ?? 0 // A Fastify hook can turn an upload into objects.
    this.#receivedBytes += bytes.length
  }

  /**
   * A single `data` listener must have paused the body itself, so it gets no further chunks. Among several, the limiter
   * is unknown. An `end` listener counts as another observer, because it would take a part of the body for the whole.
   */
  #finishRefusal(listeners: readonly unknown[]): void {
    const observers = listeners.filter((listener) => listener !== this.#handleData && listener !== this.#advance)
    if (this.#isPaused && observers.length === 1) this.#source.off('data', observers[0] as () => void)
    this.release()
    this.#onRefused()
  }

  /**
   * Middleware that calls `read` misses each chunk that the gateway takes, so it gets one turn of the event loop first.
   * Uploads are exempt, because a chunk that such middleware puts back would reach the handler twice.
   */
  #waitsForOtherReader(): boolean {
    if (this.#isUpload || this.#turn === 'running' || this.#source.listenerCount('readable') < 2) return false
    if (this.#turn === undefined) setImmediate(this.#takeTurn)
    this.#turn = 'scheduled'
    return true
  }

  readonly #takeTurn = (): void => {
    this.#turn = 'running'
    this.#advance()
    this.#turn = undefined
  }

  #shouldRead(): boolean {
    if (this.#copy === undefined || this.#isRefused || this.#waitsForOtherReader()) return false
    if (!this.isObserved) return this.#isChunkWanted && this.#queue.length === 0
    return this.#queuedBytes <= AHEAD_BYTES_MAX && this.#queue.length < AHEAD_CHUNKS_MAX
  }

  /** Emits `data`, for this class and for the observers. Returns false if no chunk is available. */
  #read(): boolean {
    const wasAnswered = this.#response.headersSent
    const pauseCount = this.#pauseCount
    const listeners = [...this.#source.listeners('data'), ...this.#source.listeners('end')]
    this.#ownsChunks &&= !this.isObserved && !isIntercepted(this.#source)
    const chunk: unknown = this.#source.read()
    if (this.#ownsChunks && Buffer.isBuffer(chunk)) markOwned(chunk)
    const { headersSent, statusCode } = this.#response
    if (this.#pauseCount > pauseCount && headersSent && !wasAnswered) this.#isRefused = statusCode >= 400
    if (this.#isRefused) process.nextTick(() => this.#finishRefusal(listeners))
    return chunk !== null
  }

  /** Fills the queue, and passes the next chunk or the end to a waiting reader. */
  readonly #advance = (): void => {
    const source = this.#source
    if (source.destroyed && !source.readableEnded) this.release()
    while (this.#shouldRead()) if (!this.#read()) break
    if (this.#isRefused || !this.#isChunkWanted || (this.#queue.length === 0 && !source.readableEnded)) return
    this.#isChunkWanted = false
    const chunk = this.#queue.shift() ?? null
    this.#queuedBytes -= chunk?.length ?? 0
    if (chunk === null && this.#possibleLoss !== undefined && this.#receivedBytes !== Number(this.#contentLength))
      this.release(bodyLost(this.#possibleLoss))
    else this.#copy?.push(chunk)
  }
}

/** Node.js allocates each chunk of such a request. An injected request or the stream of a hook may reuse its buffers. */
function isFromSocket(source: Readable): boolean {
  return ((source as Partial<IncomingMessage>).socket?.bytesRead ?? 0) > 0
}

/** Whether middleware has replaced a method through which it can see the chunks. */
function isIntercepted({ push, read, emit, on }: Readable): boolean {
  const { prototype } = Readable
  return push !== prototype.push || read !== prototype.read || emit !== prototype.emit || on !== prototype.on
}
