/**
 * Shares the body stream of a Node.js request with middleware that observes it, such as a byte counter. An observer
 * makes a stream flow, so without this module the gateway would miss the chunks that arrive between its own reads.
 *
 * The gateway receives every byte, or its read fails with the cause. Observers can run ahead of the handler by
 * `AHEAD_BYTES_MAX`, so a hook that waits for the end of a small body does not depend on the handler.
 */
import { type BodyStream, bodyLost, streamOnDemand } from '../input/body-bytes.js'
import { JSON_TYPE, MULTIPART_TYPE } from '../values.js'

const AHEAD_BYTES_MAX = 1_048_576
const AHEAD_CHUNKS_MAX = 4_096
/** Only middleware that calls `read` itself can reach this limit, because such a reader cannot be paused. */
const QUEUED_BYTES_MAX = 16 * AHEAD_BYTES_MAX

const READ_EARLY =
  'a part of the request body was read before it reached the gateway; add body listeners after all asynchronous middleware'
const READ_AHEAD = `middleware read the request body more than ${QUEUED_BYTES_MAX} bytes ahead of the handler; use a data listener instead`
const DECODED =
  'setEncoding has replaced bytes of the request body that are not valid text; do not call it on the request'

export class SharedBody {
  readonly #source: BodyStream
  readonly #contentLength: string | undefined
  readonly #wasFlowing: boolean
  readonly #queue: (Buffer | string)[] = []
  #queuedBytes = 0
  #copy: BodyStream | undefined
  #isChunkWanted = false
  /** The gateway's parsers need bytes, but a handler may expect the strings that middleware has decoded. */
  #keepsText = false
  #receivedBytes = 0
  /** Why bytes may be lost. The read then fails at its end, unless the body has its declared length. */
  #possibleLoss: string | undefined

  /** Pauses a flowing source until `open` or `release`. */
  constructor(source: BodyStream, contentLength?: string) {
    this.#source = source
    this.#contentLength = contentLength
    this.#wasFlowing = source.readableFlowing === true
    if (this.#wasFlowing) source.pause()
  }

  get isObserved(): boolean {
    const listeners = this.#source.listenerCount('data') + this.#source.listenerCount('readable')
    const ownListeners = this.#copy === undefined ? 0 : 2
    return this.#wasFlowing || listeners > ownListeners
  }

  /** Returns the stream for the gateway to read. A reader that takes chunks on demand is also safe from later observers. */
  open(isUpload: boolean, contentType = ''): BodyStream {
    const isMultipart = MULTIPART_TYPE.test(contentType)
    const isReadOnDemand = isUpload || isMultipart
    const source = this.#source
    const hasOtherReader = this.isObserved || source.readableEnded
    if (!isReadOnDemand && !hasOtherReader && !source.readableEncoding) return source
    // Middleware that pauses a body may have put back what it read. If it has not, the JSON parser rejects the rest.
    const isPausedJson = !isUpload && !this.#wasFlowing && source.readableLength > 0 && JSON_TYPE.test(contentType)
    if (hasOtherReader && source.readableDidRead && !isPausedJson) this.#possibleLoss = READ_EARLY
    this.#keepsText = isUpload && !isMultipart
    this.#copy = streamOnDemand(() => {
      this.#isChunkWanted = true
      this.#advance()
    })
    // Unlike `pause`, a `readable` listener also stops the flow when a pipe calls `resume`.
    for (const event of ['readable', 'end', 'close', 'error']) source.on(event, this.#advance)
    source.on('data', this.#handleData)
    return this.#copy
  }

  /** Leaves the rest of the body to its observers. A read of the gateway that has not finished fails. */
  release(error?: Error): void {
    if (this.#copy !== undefined) this.#source.off('data', this.#handleData).off('readable', this.#advance)
    this.#copy?.destroy(error)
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

  #shouldRead(): boolean {
    if (!this.isObserved) return this.#isChunkWanted && this.#queue.length === 0
    return this.#queuedBytes <= AHEAD_BYTES_MAX && this.#queue.length < AHEAD_CHUNKS_MAX
  }

  /** Fills the queue, and passes the next chunk or the end to a waiting reader. */
  readonly #advance = (): void => {
    const source = this.#source
    if (source.destroyed && !source.readableEnded) this.release()
    // Each read emits `data`, for this class and for the observers.
    while (this.#copy !== undefined && this.#shouldRead()) if (source.read() === null) break
    if (!this.#isChunkWanted || (this.#queue.length === 0 && !source.readableEnded)) return
    this.#isChunkWanted = false
    const chunk = this.#queue.shift() ?? null
    this.#queuedBytes -= chunk?.length ?? 0
    if (chunk === null && this.#possibleLoss !== undefined && this.#receivedBytes !== Number(this.#contentLength))
      this.release(bodyLost(this.#possibleLoss))
    else this.#copy?.push(chunk)
  }
}
