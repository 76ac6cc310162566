/**
 * One end of a reliable link between two servers. It numbers its messages and buffers them until the other end
 * acknowledges them. A new stream can therefore resume where a broken stream ended, in order and without duplicates.
 * The link does no I/O and uses no clock.
 */

/**
 * A frame carries the number of messages that its sender has received, the sequence number of its first message, and
 * the messages.
 */
type Frame = readonly [received: number, first: number, texts: readonly string[]]

/** A link is stalled if its messages have not been acknowledged for this long. */
const STALLED_MS = 1_000
/**
 * A frame takes no more messages once it has this size. A receiver with nothing to send acknowledges after this many
 * bytes.
 */
const FRAME_BYTES = 65_536
/** Estimates the memory that the messages use, in bytes. */
const estimateBytes = (texts: readonly string[]): number => texts.reduce((sum, text) => sum + text.length + 32, 0)

export class Link {
  /** The number of messages that were written to a stream. `received` counts those that arrived from the other end. */
  sent: number
  received: number
  readonly #buffer: { readonly text: string; readonly release: () => void }[] = []
  /** The sequence number of the first buffered message. */
  #first: number
  /** The estimated memory of the unacknowledged messages. */
  bufferBytes = 0
  #progress = { first: 0, at: 0 }
  #unackedBytes = 0
  #stream = new AbortController()
  #isClosed = false
  #wake = (): void => {}

  constructor(sent = 0, received = 0) {
    this.sent = this.#first = sent
    this.received = received
  }

  get unsent(): number {
    return this.#first + this.#buffer.length - this.sent
  }

  /** Call this before each `send`, because it also records the progress of the link. */
  isStalled(now: number): boolean {
    // The other end does not acknowledge less than a frame until it has something to send.
    if (this.bufferBytes < 2 * FRAME_BYTES || this.#progress.first !== this.#first)
      this.#progress = { first: this.#first, at: now }
    return now - this.#progress.at > STALLED_MS
  }

  /** The link calls `release` when it discards the message. */
  send(text: string, release: () => void): void {
    this.#buffer.push({ text, release })
    this.bufferBytes += estimateBytes([text])
    if (this.#isClosed) this.#discard(1)
    this.#wake()
  }

  /** Ends the current stream, and discards all buffered and later messages. */
  close(): void {
    this.#isClosed = true
    this.#discard(this.#buffer.length)
    this.restart()
  }

  #discard(count: number): void {
    for (const { text, release } of this.#buffer.splice(0, count)) {
      this.#first++
      this.bufferBytes -= estimateBytes([text])
      release()
    }
  }

  /** Ends the current stream, and returns the signal for the next stream. */
  restart(): AbortSignal {
    this.#stream.abort()
    this.#wake()
    this.#stream = new AbortController()
    return this.#stream.signal
  }

  /**
   * Yields the frames of one stream, starting with all unacknowledged messages. After the signal is aborted, it ends
   * when nothing is left to send.
   */
  async *frames(signal: AbortSignal): AsyncGenerator<Frame> {
    for (let next = 0; ;) {
      const first = Math.max(next, this.#first)
      let end = first - this.#first
      for (let bytes = 0; end < this.#buffer.length && bytes < FRAME_BYTES;)
        bytes += this.#buffer[end++]?.text.length ?? 0
      next = this.#first + end
      if (next > first || this.#unackedBytes >= FRAME_BYTES) {
        this.sent = Math.max(this.sent, next)
        this.#unackedBytes = 0
        yield [this.received, first, this.#buffer.slice(first - this.#first, end).map(({ text }) => text)]
      } else if (signal.aborted) return
      else await new Promise<void>((resolve) => (this.#wake = resolve))
    }
  }

  /**
   * Processes a received frame, and returns its messages without duplicates. Returns undefined if the frame is
   * malformed.
   */
  receive(frame: unknown): readonly string[] | undefined {
    const [received, first, texts] = Array.isArray(frame) ? frame : []
    if (![received, first].every(Number.isSafeInteger) || !Array.isArray(texts)) return undefined
    if (!texts.every((text) => typeof text === 'string')) return undefined
    this.#discard(Math.min(received, this.sent) - this.#first)
    const fresh = texts.slice(Math.max(0, this.received - first))
    this.received = Math.max(this.received, first + texts.length)
    this.#unackedBytes += estimateBytes(texts)
    if (this.#unackedBytes >= FRAME_BYTES) this.#wake()
    return fresh
  }
}
