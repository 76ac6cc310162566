/**
 * Turns the result of a Nest handler into an async iterator of responses. A handler can return a value, an Observable,
 * or an async iterable such as a generator or a database cursor. An async iterable is read only as fast as the caller
 * reads. An interceptor wraps any of these in an Observable. As in Nest's own transports, `undefined` is not a
 * response.
 */
import { isObservable, materialize, type Observable, type ObservableNotification, type Subscription } from 'rxjs'
import { applyDefaultFilter, toProviderError } from './nest-failure.ts'
import { plainData, type Replacer } from './plain-data.ts'

const DONE: IteratorResult<unknown> = { done: true, value: undefined }

export class HandlerResponses implements AsyncIterableIterator<unknown> {
  readonly #replace: Replacer
  readonly #onEnd: () => void
  /** An Observable has no backpressure, so its unread notifications are buffered here. */
  #emitted: ObservableNotification<unknown>[] = []
  #readCount = 0
  #wake: () => void = () => {}
  #subscription: Subscription | undefined
  #iterator: AsyncIterator<unknown> | undefined
  #close: () => void = () => {}
  #isDone = false

  /** `onEnd` is called once, after the last response or when the reader stops early. */
  constructor(result: unknown, replace: Replacer, onEnd: () => void) {
    this.#replace = replace
    this.#onEnd = onEnd
    if (isObservable(result)) this.#subscribe(result)
    else this.#emitted = [{ kind: 'N', value: result }, { kind: 'C' }]
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  /** Resolves when an Observable responds or ends, or is `undefined` if it has done so. Call it before `next`. */
  first(): Promise<void> | undefined {
    return this.#emitted.length > 0 ? undefined : new Promise((resolve) => (this.#wake = resolve))
  }

  /** Rejects with the error that Nest's exception filters have produced. */
  async next(): Promise<IteratorResult<unknown>> {
    try {
      while (!this.#isDone) {
        const value =
          this.#iterator === undefined ? await this.#nextEmitted() : await this.#nextIterated(this.#iterator)
        if (isAsyncIterable(value)) this.#open(value)
        else if (value !== undefined) return { done: false, value: plainData(value, this.#replace) }
      }
    } catch (error) {
      await this.return()
      throw error
    }
    return DONE
  }

  async return(): Promise<IteratorResult<unknown>> {
    const unread = this.#emitted[this.#readCount]
    if (this.#iterator === undefined && unread?.kind === 'N' && isAsyncIterable(unread.value)) this.#open(unread.value)
    this.#end()
    this.#close()
    await this.#iterator?.return?.()
    return DONE
  }

  #subscribe(responses: Observable<unknown>): void {
    this.#subscription?.unsubscribe()
    this.#emitted = []
    this.#readCount = 0
    this.#subscription = responses.pipe(materialize()).subscribe((notification) => {
      if (notification.kind === 'N' && notification.value === undefined) return
      this.#emitted.push(notification)
      this.#wake()
    })
  }

  async #nextEmitted(): Promise<unknown> {
    if (this.#readCount === this.#emitted.length) {
      this.#emitted = []
      this.#readCount = 0
      await new Promise<void>((resolve) => (this.#wake = resolve))
    }
    const notification = this.#emitted[this.#readCount++]
    if (notification?.kind === 'N') return notification.value
    this.#end()
    if (notification?.kind === 'E') throw toProviderError(notification.error, this.#replace)
    return undefined
  }

  #open(value: AsyncIterable<unknown>): void {
    this.#iterator = value[Symbol.asyncIterator]()
    // A Node.js stream is destroyed directly, because the `return` of its iterator would first wait for the next item.
    const { destroy } = value as { readonly destroy?: unknown }
    if (typeof destroy === 'function') this.#close = () => void destroy.call(value)
  }

  async #nextIterated(iterator: AsyncIterator<unknown>): Promise<unknown> {
    try {
      const step = await iterator.next()
      if (step.done !== true) return step.value
    } catch (error) {
      if (!this.#isDone) this.#subscribe(applyDefaultFilter(error))
    }
    this.#iterator = undefined
    return undefined
  }

  #end(): void {
    if (this.#isDone) return
    this.#isDone = true
    this.#subscription?.unsubscribe()
    this.#wake()
    this.#onEnd()
  }
}

function isAsyncIterable(value: unknown): value is AsyncIterable<unknown> {
  return typeof value === 'object' && value !== null && Symbol.asyncIterator in value
}
