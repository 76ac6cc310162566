/**
 * Watches the abort signals that users pass to calls. Calls that share a signal share one listener, which is removed
 * when the last of them finishes. A signal may live as long as the process, so it must not retain finished calls.
 */
import { ChurnMap, ChurnSet } from './churn-map.ts'
import { LightSignal } from './light-signal.ts'

export class AbortWatch<T> {
  readonly #onAbort: (call: T) => void
  readonly #watched = new ChurnMap<AbortSignal, { readonly calls: ChurnSet<T>; readonly listener: () => void }>()

  constructor(onAbort: (call: T) => void) {
    this.#onAbort = onAbort
  }

  get hasUserSignals(): boolean {
    return this.#watched.size > 0
  }

  add(signal: AbortSignal, call: T): void {
    if (signal instanceof LightSignal) {
      signal.watch(call, this.#onAbort)
      return
    }
    const entry = this.#watched.get(signal)
    if (entry !== undefined) {
      entry.calls.add(call)
      return
    }
    const calls = new ChurnSet<T>()
    calls.add(call)
    const listener = (): void => {
      for (const each of [...calls]) this.#onAbort(each)
    }
    signal.addEventListener('abort', listener)
    this.#watched.set(signal, { calls, listener })
  }

  remove(signal: AbortSignal, call: T): void {
    if (signal instanceof LightSignal) {
      signal.unwatch(call, this.#onAbort)
      return
    }
    const entry = this.#watched.get(signal)
    if (entry === undefined) return
    entry.calls.delete(call)
    if (entry.calls.size > 0) return
    this.#watched.delete(signal)
    signal.removeEventListener('abort', entry.listener)
  }
}
