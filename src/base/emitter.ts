/**
 * The event emitter behind `node.on`. If a listener throws or rejects, the error is emitted as a `fault` (a background
 * error or warning), and the other listeners still run. There is no `error` event, because that would crash the process
 * if it had no listener.
 */

import type { InContext } from './async-context.ts'
import { asError, invalidInput } from './errors.ts'
import { runGuarded } from './promises.ts'

type Listener<T> = (value: T) => void

export class Emitter<Events extends { readonly fault: Error }> {
  readonly #listeners: ReadonlyMap<keyof Events, Set<Listener<never>>>
  readonly #onUnhandledFault: (error: Error) => void
  readonly #runListener: InContext
  readonly #faultWatchers: Listener<Error>[] = []

  constructor(
    names: readonly (keyof Events & string)[],
    onUnhandledFault: (error: Error) => void,
    runListener: InContext = (work) => work(),
  ) {
    this.#runListener = runListener
    this.#onUnhandledFault = onUnhandledFault
    this.#listeners = new Map(names.map((name) => [name, new Set()]))
  }

  /** Throws INVALID_ARGUMENT for an unknown event, or if the listener is not a function. */
  on<Name extends keyof Events>(name: Name, listener: Listener<Events[Name]>): void {
    const listeners = this.#listeners.get(name)
    if (listeners === undefined) {
      const events = [...this.#listeners.keys()].join(', ')
      throw invalidInput(
        `unknown event '${String(name)}': the events are ${events}; use subscribe() for pub/sub events`,
      )
    }
    if (typeof listener !== 'function') {
      const what = `the listener for '${String(name)}' must be a function`
      throw invalidInput(`${what}, got ${typeof listener}`)
    }
    listeners.add(listener as Listener<never>)
  }

  off<Name extends keyof Events>(name: Name, listener: Listener<Events[Name]>): void {
    this.#listeners.get(name)?.delete(listener as Listener<never>)
  }

  hasListeners(name: keyof Events): boolean {
    return (this.#listeners.get(name)?.size ?? 0) > 0
  }

  /**
   * Adds an internal hook that is called for each fault, before the user's listeners. It must not throw. Internal hooks
   * do not count as listeners, so a fault without user listeners is still unhandled.
   */
  watchFaults(watcher: Listener<Error>): void {
    this.#faultWatchers.push(watcher)
  }

  emit<Name extends keyof Events>(name: Name, value: Events[Name]): void {
    const listeners = [...(this.#listeners.get(name) ?? [])]
    if (name === 'fault') {
      for (const watcher of this.#faultWatchers) watcher(value as Error)
      if (listeners.length === 0) this.#onUnhandledFault(value as Error)
    }
    const onError = (error: unknown): void => this.#reportListenerError(name, error)
    for (const listener of listeners)
      runGuarded(() => this.#runListener(() => (listener as Listener<Events[Name]>)(value)), onError)
  }

  /** Removes all listeners except those of `fault`, because using a closed node can still cause a fault. */
  clear(): void {
    for (const [name, listeners] of this.#listeners) if (name !== 'fault') listeners.clear()
  }

  /** Errors of `fault` listeners are dropped: emitting them again could cause an endless loop. */
  #reportListenerError(name: keyof Events, thrown: unknown): void {
    if (name !== 'fault') this.emit('fault', asError(thrown) as Events['fault'])
  }
}
