/** One call of `watch`. A feed buffers nothing: whenever its reader asks, it yields the latest saved state. */
import type { AbortWatch } from '../../base/abort-watch.js'
import type { NodeClock } from '../../index.js'
import { currentCall } from '../../rpc/index.js'
import { movedError, notServedError } from '../errors.js'
import type { Entry, Watcher } from './entry.js'

interface FeedOptions<State, Key extends string | number> {
  readonly service: string
  readonly clock: NodeClock
  readonly signal: AbortSignal | undefined
  /** Shared by all feeds, because Node.js can warn of a leak if a signal has more than ten listeners. */
  readonly aborts: AbortWatch<() => void>
  /** Called at the first read, so that a feed which nobody reads holds nothing. */
  readonly openEntry: () => Entry<State, Key>
}

export class Feed<State, Key extends string | number> implements Watcher {
  readonly #options: FeedOptions<State, Key>
  readonly #call = currentCall()
  readonly #cleanups: (() => void)[] = []
  #end: 'returned' | { readonly error: unknown } | undefined
  #resume: (() => void) | undefined

  constructor(options: FeedOptions<State, Key>) {
    this.#options = options
  }

  values(): AsyncGenerator<State | undefined, void, undefined> {
    const values = this.#generate()
    // A generator runs `return` and `throw` only after a pending `next`, which may wait for ever.
    const [finish, raise] = [values.return.bind(values), values.throw.bind(values)]
    values.return = (value) => {
      this.#stop('returned')
      return finish(value)
    }
    values.throw = (error) => {
      this.#stop('returned')
      return raise(error)
    }
    return values
  }

  wake(): void {
    this.#resume?.()
  }

  fail(error: unknown): void {
    this.#stop({ error })
  }

  async *#generate(): AsyncGenerator<State | undefined, void, undefined> {
    const entry = await this.#open()
    if (!this.#isOpen()) return
    let seen = entry.state
    // A node that does not own the key yields one value, so that a reader which keeps reconnecting still advances.
    if (!entry.isOwner) this.fail(notServedError(this.#options.service))
    yield seen
    while (this.#isOpen()) {
      const isSame = entry.hasState(seen)
      seen = entry.state
      if (isSame) await this.#untilWoken()
      else yield seen
    }
  }

  /** Resolves when the state of the entry is fresh enough for a read, or when the feed has ended. */
  async #open(): Promise<Entry<State, Key>> {
    const { service, clock, signal, openEntry } = this.#options
    const entry = openEntry()
    let isFresh = false
    const handleRead = (): void => {
      isFresh = true
      this.wake()
    }
    Promise.resolve(entry.read(clock.now())).then(handleRead, (error) => this.fail(error))
    this.#cleanups.push(entry.watch(this))
    for (const each of [signal, this.#call?.signal]) this.#failOnAbort(each, () => each?.reason)
    // If the feed returned instead, a reader with a stub could not distinguish it from a finished stream.
    this.#failOnAbort(this.#call?.drainSignal, () => movedError(service))
    while (!isFresh && this.#end === undefined) await this.#untilWoken()
    return entry
  }

  #failOnAbort(signal: AbortSignal | undefined, errorOf: () => unknown): void {
    if (signal === undefined || this.#end !== undefined) return
    const fail = (): void => this.fail(errorOf())
    this.#options.aborts.add(signal, fail)
    this.#cleanups.push(() => this.#options.aborts.remove(signal, fail))
    if (signal.aborted) fail()
  }

  /** Throws the error of a feed that has failed. */
  #isOpen(): boolean {
    if (typeof this.#end === 'object') throw this.#end.error
    return this.#end === undefined
  }

  #untilWoken(): Promise<void> {
    return new Promise((resolve) => {
      this.#resume = resolve
    })
  }

  /** Releases the key at once, because a slow reader may never ask for another value. */
  #stop(end: 'returned' | { readonly error: unknown }): void {
    this.#end ??= end
    for (const cleanup of this.#cleanups.splice(0)) cleanup()
    this.wake()
  }
}
