/**
 * One end of the link between two servers. It numbers its messages and keeps them until the other end confirms them, so that a
 * new stream goes on where a broken one ended: in order, and without duplicates. It uses no node and no clock.
 */

/** How many messages the sender of the frame has received; the number of the first text; the texts. */
type Frame = readonly [received: number, first: number, texts: readonly string[]]

export const WAITING_BYTES_MAX: number = 64 * 1_048_576
/** A frame is full at this size. A receiver with nothing to send confirms after this many bytes. */
const FRAME_BYTES = 65_536
/** Roughly the memory that messages take. */
const weigh = (texts: readonly string[]): number => texts.reduce((sum, text) => sum + text.length + 32, 0)

export class Link {
  /** How many messages were given to a stream, and how many have come. */
  sent: number
  received: number
  readonly #kept: string[] = []
  /** The number of the first message in `#kept`. */
  #first: number
  #keptBytes = 0
  #unconfirmedBytes = 0
  #stream = new AbortController()
  #wake = (): void => {}

  constructor(sent = 0, received = 0) {
    this.sent = this.#first = sent
    this.received = received
  }

  get unsent(): number {
    return this.#first + this.#kept.length - this.sent
  }

  /** False if too much waits: the message is dropped. */
  send(text: string): boolean {
    if (this.#keptBytes >= WAITING_BYTES_MAX) return false
    this.#kept.push(text)
    this.#keptBytes += weigh([text])
    this.#wake()
    return true
  }

  /** Ends the present stream. Returns the signal of the next one. */
  restart(): AbortSignal {
    this.#stream.abort()
    this.#wake()
    this.#stream = new AbortController()
    return this.#stream.signal
  }

  /** What one stream carries. Once its signal is aborted, it ends when nothing is left to send. */
  async *frames(signal: AbortSignal): AsyncGenerator<Frame> {
    for (let next = 0; ; ) {
      const first = Math.max(next, this.#first)
      let end = first - this.#first
      for (let bytes = 0; end < this.#kept.length && bytes < FRAME_BYTES; ) bytes += this.#kept[end++]?.length ?? 0
      next = this.#first + end
      if (next > first || this.#unconfirmedBytes >= FRAME_BYTES) {
        this.sent = Math.max(this.sent, next)
        this.#unconfirmedBytes = 0
        yield [this.received, first, this.#kept.slice(first - this.#first, end)]
      } else if (signal.aborted) return
      else await new Promise<void>((resolve) => (this.#wake = resolve))
    }
  }

  /** The messages of a frame that have not come before. Undefined if the frame is malformed. */
  take(frame: unknown): readonly string[] | undefined {
    const [received, first, texts] = Array.isArray(frame) ? frame : []
    if (![received, first].every(Number.isSafeInteger) || !Array.isArray(texts)) return undefined
    if (!texts.every((text) => typeof text === 'string')) return undefined
    const confirmed = this.#kept.splice(0, Math.min(received, this.sent) - this.#first)
    this.#first += confirmed.length
    this.#keptBytes -= weigh(confirmed)
    const fresh = texts.slice(Math.max(0, this.received - first))
    this.received = Math.max(this.received, first + texts.length)
    this.#unconfirmedBytes += weigh(texts)
    if (this.#unconfirmedBytes >= FRAME_BYTES) this.#wake()
    return fresh
  }
}
