/**
 * Buffers the items that a stream emits before shoal reads it. A readline interface flows by itself, and so does a
 * Node.js stream that has a `data` listener or a pipe, or whose child process has exited. The buffer never starts that
 * flow. `user-streams.ts` decides how long a buffer lives.
 */
import {
  isAsyncMinipass,
  isDiscardingMinipass,
  isFlowing,
  isForeign,
  isLines,
  isPausedStreamx,
  type Lines,
  type NodeStream,
} from './stream-kinds.ts'

const BUFFER_BYTES_MAX = 2 ** 20
const ITEM_BYTES_MIN = 16
/** The assumed size of an item that is neither text nor binary data. */
const OBJECT_BYTES = 1_024

export class EarlyItems {
  readonly #stream: NodeStream | Lines
  readonly #source: NodeStream
  readonly #onFull: () => void
  readonly #items: unknown[] = []
  #taken = 0
  #bytes = 0
  #isPaused = false
  #hasLatestItem = false
  #isListening = false
  /** A pending read of a streamx iterator takes one more item after a pause. */
  #expectsItem = false
  /** An asynchronous Minipass stream emits each item in a microtask, so a pause cannot stop the items already written. */
  #expectsBurst = false
  /**
   * A Minipass stream that was resumed without a reader emits no items, unless a listener is added with `on`. Removing
   * that listener stops the stream, so `close` must resume it.
   */
  #wasDiscarding = false
  #restoreUnshift: (() => void) | undefined

  /** `onFull` must pause or close the buffer. It is called again if the stream ignores the pause. */
  constructor(stream: NodeStream | Lines, onFull: () => void) {
    this.#stream = stream
    this.#source = isLines(stream) ? stream.input : stream
    this.#onFull = onFull
    if (isLines(stream)) stream.on('line', this.#handleLine)
    else if (isFlowing(stream)) this.#listen()
    else stream.on('resume', this.#listen).on('newListener', this.#handleNewListener)
  }

  get isPaused(): boolean {
    return this.#isPaused
  }

  get isEmpty(): boolean {
    return this.#taken === this.#items.length
  }

  /** True if the stream would flow past its own iterator, so that all of its items must pass through this buffer. */
  get isPermanent(): boolean {
    return this.#isListening && isForeign(this.#stream)
  }

  add(item: unknown): void {
    this.#items.push(item)
    this.#bytes += bytesOf(item)
  }

  /** Makes room in a permanent buffer whose items have all been taken. The reader must resume the stream. */
  reset(): void {
    this.#items.length = 0
    this.#taken = 0
    this.#bytes = 0
    this.#isPaused = false
    this.#expectsItem = false
  }

  take(): unknown {
    const item = this.#items[this.#taken]
    this.#items[this.#taken++] = undefined
    return item
  }

  /** Pauses the stream with a `readable` listener, as `for await` does. A pipe would undo the stream's `pause()`. */
  pause(): void {
    this.#isPaused = true
    this.#expectsItem = this.isPermanent
    this.#expectsBurst = isAsyncMinipass(this.#source)
    if (this.#expectsBurst) void Promise.resolve().then(this.#endBurst)
    if (this.isPermanent) this.#source.pause?.()
    else this.#source.on('readable', ignore)
  }

  /** Must be called when shoal may have resumed the stream, which can emit its last items before the `resume` event. */
  checkFlow(): void {
    if (!isLines(this.#stream) && this.#stream.readableFlowing === true) this.#listen()
  }

  /** Stops buffering, because the stream's own iterator takes over. */
  handOver(): void {
    if (isLines(this.#stream)) this.close()
    // Removing a `readable` listener can make a stream flow past its iterator, so the listener stays until `close`.
    else this.#stopListening()
  }

  /** Stops buffering, and lets a paused stream flow again. */
  close(): void {
    this.#stopListening()
    if (!this.#isPaused && !this.#wasDiscarding) return
    this.#isPaused = false
    this.#wasDiscarding = false
    this.#source.removeListener('readable', ignore) // In readable-stream 3, `off` would leave the stream paused.
    if (this.#stream.closed !== true) this.#source.resume?.()
  }

  #stopListening(): void {
    this.#isListening = false
    this.#restoreUnshift?.()
    this.#restoreUnshift = undefined
    this.#stream.off('resume', this.#listen).off('newListener', this.#handleNewListener)
    this.#stream.off('data', this.#handleData).off('line', this.#handleLine)
  }

  readonly #endBurst = (): void => {
    this.#expectsBurst = false
  }

  readonly #listen = (): void => {
    this.#stopListening()
    const mustStayPaused = isPausedStreamx(this.#source)
    this.#wasDiscarding = isDiscardingMinipass(this.#source)
    if (this.#wasDiscarding) this.#stream.on('data', this.#handleData)
    else this.#stream.prependListener('data', this.#handleData) // Unlike `on`, this resumes only a streamx stream.
    if (mustStayPaused) this.#source.pause?.()
    this.#isListening = true
    if ('unshift' in this.#source) this.#watchUnshift()
  }

  /** A stream emits data again after a reader has put it back. No event reports that, so `unshift` is wrapped. */
  #watchUnshift(): void {
    const source = this.#source
    const { unshift } = source
    source.unshift = (item, encoding) => {
      let length = this.#hasLatestItem ? this.#lengthOf(item) : 0
      while (length > 0 && !this.isEmpty) {
        const latest = this.#items.pop()
        length -= this.#lengthOf(latest)
        this.#bytes -= bytesOf(latest)
      }
      return unshift.call(source, item, encoding)
    }
    this.#restoreUnshift = () => {
      source.unshift = unshift
    }
  }

  #lengthOf(item: unknown): number {
    if (item == null) return 0
    return this.#source.readableObjectMode === true ? 1 : (item as string | Uint8Array).length
  }

  /** A new `data` listener can receive items before the `resume` event. */
  readonly #handleNewListener = (event: unknown): void => {
    if (event === 'data') this.#listen()
  }

  readonly #handleData = (item: unknown): void => {
    // An item that another iterator has pulled from a shared stream belongs to that iterator.
    this.#hasLatestItem =
      this.isPermanent || this.#source.listeners('readable').every((listener) => listener === ignore)
    if (!this.#hasLatestItem) return
    this.add(item)
    if (this.#expectsItem) this.#expectsItem = false
    else if (this.#bytes > BUFFER_BYTES_MAX && !this.#expectsBurst) this.#onFull()
  }

  readonly #handleLine = (line: unknown): void => {
    this.add(line)
    // The remaining lines of the current chunk still arrive after a pause.
    if (this.#bytes > BUFFER_BYTES_MAX && !this.#isPaused) this.#onFull()
  }
}

function bytesOf(item: unknown): number {
  if (typeof item === 'string') return Math.max(item.length, ITEM_BYTES_MIN)
  return ArrayBuffer.isView(item) ? Math.max(item.byteLength, ITEM_BYTES_MIN) : OBJECT_BYTES
}

function ignore(): void {}
