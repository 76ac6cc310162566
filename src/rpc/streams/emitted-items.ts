/**
 * Reads a flowing stream of another library, such as Minipass or streamx. Such a stream keeps emitting items past its
 * own iterator, so all items are taken from the buffer. The iterator only drives the stream, and reports how it ends.
 */
import type { EarlyItems } from './early-items.ts'
import type { NodeStream } from './stream-kinds.ts'

interface EmittedItemsOptions {
  readonly stream: NodeStream
  readonly iterator: AsyncIterator<unknown>
  readonly buffer: EarlyItems
  /** Throws if the buffer has overflowed. That happens if a pipe keeps the stream flowing in spite of a pause. */
  readonly checkBuffer: () => void
}

export class EmittedItems implements AsyncIterator<unknown> {
  readonly #options: EmittedItemsOptions
  #state: 'idle' | 'reading' | 'ended' | 'failed' | 'closed' = 'idle'
  #error: unknown
  #hasEmitted = false
  #wake: () => void = () => {}

  constructor(options: EmittedItemsOptions) {
    this.#options = options
  }

  async next(): Promise<IteratorResult<unknown>> {
    const { buffer, checkBuffer } = this.#options
    while (this.#state !== 'closed') {
      checkBuffer()
      if (!buffer.isEmpty) return { done: false, value: buffer.take() }
      if (this.#state === 'failed') throw this.#error
      if (this.#state === 'ended') break
      await new Promise<void>((resolve) => {
        this.#wake = resolve
        buffer.reset()
        if (this.#state === 'idle') void this.#read()
        if (buffer.isEmpty) this.#options.stream.resume?.()
      })
    }
    return { done: true, value: undefined }
  }

  async return(): Promise<IteratorResult<unknown>> {
    this.#state = 'closed'
    this.#wake()
    await this.#options.iterator.return?.()
    return { done: true, value: undefined }
  }

  async #read(): Promise<void> {
    const { stream, iterator, buffer } = this.#options
    this.#state = 'reading'
    this.#hasEmitted = false
    stream.prependListener('data', this.#handleData)
    try {
      const { done, value } = await iterator.next()
      // The iterator of an unknown library may return an item without emitting it.
      if (done !== true && !this.#hasEmitted) buffer.add(value)
      if (this.#state === 'reading') this.#state = done === true ? 'ended' : 'idle'
    } catch (error) {
      this.#error = error
      if (this.#state === 'reading') this.#state = 'failed'
    }
    stream.off('data', this.#handleData)
    this.#wake()
  }

  readonly #handleData = (): void => {
    this.#hasEmitted = true
    this.#wake()
  }
}
