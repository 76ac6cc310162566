/**
 * Runs middleware around incoming and outgoing calls; the first in the list is the outermost. A middleware can observe,
 * delay, replace the result, or refuse the call by throwing. It cannot change the arguments, and can call `next()`
 * once.
 */

import { captureContext } from '../../base/async-context.js'
import type { Behaviors } from '../../base/defaults.js'
import { ShoalError } from '../../base/errors.js'
import { isBuiltIn } from '../../base/names.js'
import type { MiddlewareContext } from './call-context.js'

/** One middleware. `await next()` runs the rest of the call and returns its result. */
export type Layer<Context> = (context: Context, next: () => Promise<unknown>) => unknown

/**
 * Middleware for incoming calls. `await next()` runs the remaining middleware and the handler, and returns the result.
 *
 * @example
 * ```ts
 * const timing: Middleware = async (call, next) => {
 *   const start = performance.now()
 *   try {
 *     return await next()
 *   } finally {
 *     console.log(`${call.service}.${call.method} took ${performance.now() - start} ms`)
 *   }
 * }
 * ```
 */
export type Middleware = Layer<MiddlewareContext>

interface WrappedCall {
  readonly service: string
  readonly method: string
  readonly cast: boolean
}

/** Runs the middleware of one direction, and warns once about each middleware that drops a result. */
export class MiddlewareRunner {
  readonly #option: string
  readonly #onFault: ((fault: ShoalError) => void) | undefined
  readonly #behaviors: Behaviors
  readonly #reported = new WeakSet<object>()

  constructor(
    option: 'use' | 'useOutgoing',
    onFault: ((fault: ShoalError) => void) | undefined,
    behaviors: Behaviors = {},
  ) {
    this.#behaviors = behaviors
    this.#option = option
    this.#onFault = onFault
  }

  /**
   * `stream.isSending` returns whether `inner` is still sending items, which are lost once the middleware has returned.
   * `stream.onResult` receives each result, from the innermost to the outermost.
   */
  run<Call extends WrappedCall>(
    layers: readonly Layer<Call>[],
    call: Call,
    inner: () => unknown,
    stream?: { isSending(): boolean; onResult(result: unknown): void },
  ): Promise<unknown> {
    const { keepsOutcomeOfNext, protectsOwnCalls } = this.#behaviors
    // An event handler runs as a one-way call of a built-in service, but belongs to the application.
    const isProtected = protectsOwnCalls && isBuiltIn(call.service) && !call.cast
    const results: unknown[] = []
    const check = (index: number): void => {
      const layer = layers[index]
      if (layer === undefined || !(index in results) || results[index] !== undefined) return
      const isDropped = index + 1 in results ? results[index + 1] !== undefined : stream?.isSending()
      if (isDropped) this.#reportDropped(layer, index, call)
    }
    const enter = async (index: number): Promise<unknown> => {
      const layer = layers[index]
      let entered: Promise<unknown> | undefined
      const next = (): Promise<unknown> => {
        if (entered !== undefined)
          return Promise.reject(new Error(`middleware ${index} called next() twice: call it once and keep its result`))
        entered = enter(index + 1)
        return entered
      }
      let result = await (layer === undefined ? inner() : layer(call, next))
      if (entered !== undefined && isProtected) result = await entered
      // The dropped result must not be sent, because the middleware may be there to hide it.
      else if (result === undefined && keepsOutcomeOfNext && (await entered) !== undefined && !call.cast)
        throw new Error(
          `middleware ${index + 1} in '${this.#option}' returned undefined: return next(), or null for no result`,
        )
      results[index] = result
      stream?.onResult(result)
      check(index)
      // The previous middleware has already returned if it did not await `next()`.
      if (index > 0) check(index - 1)
      return result
    }
    // The chain gets its own async context, so that `enterWith` in a middleware does not affect later calls.
    return captureContext()(() => enter(0))
  }

  #reportDropped(layer: Layer<never>, index: number, { service, method, cast }: WrappedCall): void {
    if (cast || this.#reported.has(layer)) return
    this.#reported.add(layer)
    const message =
      `the middleware '${layer.name || 'anonymous'}' (number ${index + 1} in '${this.#option}') dropped the result of ` +
      `${service}.${method}, so the caller receives undefined; return the result of next()`
    this.#onFault?.(new ShoalError('RESULT_DROPPED', message))
  }
}
