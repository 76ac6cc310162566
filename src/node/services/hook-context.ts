/** Recognizes the calls that a hook makes by their async context, which a shared queue does not preserve. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { ServiceHook } from './service-hooks.ts'

export class HookContext {
  readonly #inHook = new AsyncLocalStorage<AbortSignal>()
  /** The signals of the hooks that run and have not exceeded their time limit. */
  readonly #runningHooks = new Set<AbortSignal>()

  /** Whether the current async context belongs to a tracked hook. */
  isCaller(): boolean {
    return this.#inHook.getStore() !== undefined
  }

  /** Like `isCaller`, but excludes the timers and connections that have outlived their hook. */
  isRunningCaller(): boolean {
    const signal = this.#inHook.getStore()
    return signal !== undefined && this.#runningHooks.has(signal)
  }

  /** Wraps a hook, so that `isCaller` recognizes it and everything that it awaits. */
  track(hook: ServiceHook): ServiceHook {
    return async (options) => {
      const { signal } = options
      const untrack = (): void => {
        this.#runningHooks.delete(signal)
        // An enabled AsyncLocalStorage slows down every promise in the process.
        if (this.#runningHooks.size === 0) this.#inHook.disable()
      }
      this.#runningHooks.add(signal)
      signal.addEventListener('abort', untrack, { once: true })
      try {
        return await this.#inHook.run(signal, hook, options)
      } finally {
        untrack()
      }
    }
  }
}
