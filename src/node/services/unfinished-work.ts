/**
 * Recognizes the work that a leaving node still has to finish: running handlers and stop hooks. Only this work may call
 * the node's delisted services. Any other caller in the process, such as a timer or a web server, would bring new work.
 * The work is recognized by its async context, so a shared queue that calls on a handler's behalf counts as new work.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { currentCall } from '../../rpc/index.js'
import type { ServiceHook } from './service-hooks.js'

export class UnfinishedWork {
  readonly #inStopHook = new AsyncLocalStorage<true>()
  /** The signals of the stop hooks that run and have not exceeded their time limit. */
  readonly #runningHooks = new Set<AbortSignal>()

  /** Whether the current async context belongs to a handler or a stop hook. */
  isCaller(): boolean {
    return currentCall() !== undefined || this.#inStopHook.getStore() === true
  }

  /** Wraps a stop hook, so that `isCaller` recognizes it and everything that it awaits. */
  track(stop: ServiceHook): ServiceHook {
    return async (options) => {
      const { signal } = options
      const untrack = (): void => {
        this.#runningHooks.delete(signal)
        // An enabled AsyncLocalStorage slows down every promise in the process.
        if (this.#runningHooks.size === 0) this.#inStopHook.disable()
      }
      this.#runningHooks.add(signal)
      signal.addEventListener('abort', untrack, { once: true })
      try {
        return await this.#inStopHook.run(true, stop, options)
      } finally {
        untrack()
      }
    }
  }
}
