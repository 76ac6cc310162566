/**
 * An async iterator over the changes of one service. It first yields the current instances as `up` events, and then
 * every change. It is subscribed from the first `next()` until the loop ends, the signal aborts or the node closes.
 */
import type { ServiceSource } from './feed.ts'
import type { RegistryEvent } from './records/effects.ts'

/** The changes of one service, for `for await`. Use one watch for each loop. */
export interface ServiceWatch extends AsyncIterator<RegistryEvent, undefined, undefined> {
  [Symbol.asyncIterator](): ServiceWatch
}

type Waiter = (result: IteratorResult<RegistryEvent, undefined>) => void

const DONE: IteratorReturnResult<undefined> = { done: true, value: undefined }

/** Aborting the signal ends the iteration without an error. */
export class Watch implements ServiceWatch {
  readonly #source: ServiceSource
  readonly #service: string
  readonly #signal: AbortSignal | undefined
  readonly #queue = new WatchQueue()
  readonly #waiters: Waiter[] = []
  readonly #end = (): void => this.#finish()
  #phase: 'new' | 'live' | 'ended' = 'new'
  #unsubscribe: (() => void) | undefined

  constructor(source: ServiceSource, service: string, signal?: AbortSignal) {
    this.#source = source
    this.#service = service
    this.#signal = signal
  }

  [Symbol.asyncIterator](): ServiceWatch {
    return this
  }

  async next(): Promise<IteratorResult<RegistryEvent, undefined>> {
    if (this.#phase === 'new') this.#start()
    if (this.#phase === 'ended') return DONE
    const event = this.#queue.take()
    if (event !== undefined) return { done: false, value: event }
    return new Promise((resolve) => this.#waiters.push(resolve))
  }

  async return(): Promise<IteratorReturnResult<undefined>> {
    this.#finish()
    return DONE
  }

  async throw(error: unknown): Promise<never> {
    this.#finish()
    throw error
  }

  #start(): void {
    if (this.#signal?.aborted) {
      this.#finish()
      return
    }
    this.#phase = 'live'
    for (const instance of this.#source.getInstances(this.#service)) this.#queue.offer({ type: 'up', instance })
    this.#signal?.addEventListener('abort', this.#end, { once: true })
    // A closed source ends the watch within `subscribe`, and keeps no listener.
    this.#unsubscribe = this.#source.subscribe((event) => this.#handle(event))
  }

  #finish(): void {
    this.#phase = 'ended'
    this.#unsubscribe?.()
    this.#unsubscribe = undefined
    this.#signal?.removeEventListener('abort', this.#end)
    for (const resolve of this.#waiters.splice(0)) resolve(DONE)
  }

  #handle(event: RegistryEvent | undefined): void {
    if (event === undefined) this.#finish()
    else if (event.instance.service === this.#service) {
      this.#queue.offer(event)
      this.#resolveWaiters()
    }
  }

  #resolveWaiters(): void {
    while (this.#waiters.length > 0) {
      const event = this.#queue.take()
      if (event === undefined) return
      this.#waiters.shift()?.({ done: false, value: event })
    }
  }
}

/**
 * Buffers the events that a watch has not delivered yet. Events are coalesced to at most one per instance, so a slow
 * consumer cannot grow the queue. A newer state replaces an older one, and an instance that came and went in the
 * meantime is omitted.
 */
class WatchQueue {
  /** Nodes whose instance was last reported as up. */
  readonly #known = new Set<string>()
  readonly #pending = new Map<string, RegistryEvent>()

  offer(event: RegistryEvent): void {
    const { node } = event.instance
    if (event.type === 'down' && !this.#known.has(node)) this.#pending.delete(node)
    else this.#pending.set(node, event)
  }

  take(): RegistryEvent | undefined {
    for (const [node, { type, instance }] of this.#pending) {
      this.#pending.delete(node)
      if (type === 'down') {
        this.#known.delete(node)
        return { type, instance }
      }
      const isKnown = this.#known.has(node)
      this.#known.add(node)
      return { type: isKnown ? 'update' : 'up', instance }
    }
    return undefined
  }
}
