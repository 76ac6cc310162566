/** The response to one request for a shared feed. A slow viewer queues no items, and delays no other viewer. */
import { unpooled } from '../../base/owned-bytes.ts'
import type { Inbound } from '../adapters/inbound.ts'
import { eventFormat, isEventSource } from './event-source.ts'
import type { LastStep } from './open-stream.ts'
import type { SharedFeed } from './shared-feed.ts'
import { type Chunk, linesFormat } from './stream-format.ts'
import { abortAfterFlush } from './stream-replies.ts'

export class FeedViewer {
  /** An adapter can set this function, to write items without the cost of resuming `chunks`. */
  tryWrite: ((chunk: Uint8Array) => boolean) | undefined
  #feed: SharedFeed
  readonly #request: Inbound
  #sent: Buffer | undefined
  #isCancelled = false
  /** Set while the adapter waits for a chunk. */
  #resume: (() => void) | undefined

  constructor(feed: SharedFeed, request: Inbound) {
    this.#feed = feed
    this.#request = request
    if (feed.isReopening) this.#sent = feed.latest
    feed.add(this)
    if (request.signal.aborted) this.cancel()
    else request.signal.addEventListener('abort', this.cancel)
  }

  readonly cancel = (): void => {
    this.#isCancelled = true
    this.#request.signal.removeEventListener('abort', this.cancel)
    this.#feed.remove(this)
    this.#resume?.()
  }

  moveTo(feed: SharedFeed): void {
    this.#feed.remove(this)
    this.#feed = feed
    if (feed.isReopening) this.#sent = feed.latest
    feed.add(this)
    this.wake()
  }

  wake(): void {
    if (this.#resume === undefined) return
    const item = this.#unsentItem()
    if (item !== undefined && this.#feed.last === undefined && this.tryWrite?.(item)) this.#sent = item
    else if (item !== undefined || this.#feed.last !== undefined) this.#resume()
  }

  keepAlive(): void {
    this.#resume?.()
  }

  /** Yields a keep-alive comment if there is no new item at the start, or after `keepAlive`. */
  async *chunks(): AsyncGenerator<Chunk, void> {
    while (!this.#isCancelled) {
      const feed = this.#feed
      const item = this.#unsentItem()
      if (item !== undefined) {
        this.#sent = item
        // Middleware and the reader of a web stream may change a chunk, so they get a copy. They keep it until the next one.
        yield this.tryWrite === undefined ? unpooled(Buffer.from(item)) : item
      } else if (feed.last !== undefined) return yield* this.#lastChunk(feed.last)
      else if (feed.isEvents) yield ':\n\n'
      if (this.#unsentItem() !== undefined || this.#feed.last !== undefined || this.#isCancelled) continue
      await new Promise<void>((resume) => {
        this.#resume = resume
      })
      this.#resume = undefined
    }
  }

  #unsentItem(): Buffer | undefined {
    return this.#feed.latest === this.#sent ? undefined : this.#feed.latest
  }

  async *#lastChunk(last: LastStep): AsyncGenerator<Chunk, void> {
    const { route, isEvents } = this.#feed
    this.cancel()
    const format = isEvents ? eventFormat(route, isEventSource(this.#request)) : linesFormat(route)
    const chunk = last.kind === 'end' ? format.end(last.reason) : format.error(last.problem)
    if (chunk !== '') yield chunk
    if (last.kind === 'failed' && !isEvents) await abortAfterFlush(last.problem)
  }
}
