/**
 * Controls the async context that `AsyncLocalStorage` reads, which holds the current call, a user's tenant or a tracing
 * span. A timer or socket keeps the context in which it was created. A node's timers and sockets are shared by all
 * calls but are often created during one, so they must be created outside that call's context.
 */
import { AsyncResource } from 'node:async_hooks'

/** Created when the package is loaded, outside any call. */
const outside = new AsyncResource('shoal')

/**
 * Runs `work`, and everything that it starts, outside any call's context. `work` must not run user code directly,
 * because an `enterWith` there would change the shared context for the whole node.
 */
export function outsideCalls<T>(work: () => T): T {
  return outside.runInAsyncScope(work)
}

/** Runs `work`, and everything it awaits, in a fixed context. */
export type InContext = <T>(work: () => T) => T

/** Captures the current context, so that user code can run in it later, whichever context triggers that code. */
export function captureContext(): InContext {
  const captured = new AsyncResource('shoal')
  return (work) => captured.runInAsyncScope(work)
}

/**
 * The symbols under which Node.js keeps the stores of a resource. The default is `context_frame`. With
 * `--no-async-context-frame`, Node.js 26.1 uses `kResourceStore`, and Node.js 26.8 uses `kAsyncLocalStorageContext`.
 */
const STORE_SYMBOLS: readonly unknown[] = ['kResourceStore', 'kAsyncLocalStorageContext', 'context_frame']

/** Whether the context in which the package was loaded may hold a store. If not, `outsideCalls` has none either. */
export const wasLoadedWithStores: boolean = Object.getOwnPropertySymbols(outside).some(
  (key) => STORE_SYMBOLS.includes(key.description) && Reflect.get(outside, key) !== undefined,
)

/** No public API leaves all stores at once. On a runtime without these symbols, this resource is like `outside`. */
const withoutStores = new AsyncResource('shoal')
for (const key of Object.getOwnPropertySymbols(withoutStores))
  if (STORE_SYMBOLS.includes(key.description)) Reflect.set(withoutStores, key, undefined)

/**
 * Like `outsideCalls`, but `work` gets an empty context of its own, so it may run user code. It also lacks the context in
 * which the package was loaded, which belongs to one user if a framework has loaded the package during a request.
 */
export function inIsolatedContext<T>(work: () => T): T {
  return withoutStores.runInAsyncScope(captureContext)(work)
}
