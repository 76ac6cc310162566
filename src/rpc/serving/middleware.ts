/**
 * Runs middleware around incoming and outgoing calls; the first in the list is the outermost. A middleware can observe,
 * delay, replace the result, or refuse the call by throwing. It cannot change the arguments, and can call `next()`
 * once.
 */

import { captureContext } from '../../base/async-context.ts'
import { ShoalError } from '../../base/errors.ts'
import { isBuiltIn } from '../../base/names.ts'
import { closeUnusedStreams } from '../streams/user-streams.ts'
import type { MiddlewareContext } from './call-context.ts'

/** One middleware. `await next()` runs the rest of the call and returns its result. */
export type Layer<Context> = (context: Context, next: () => Promise<unknown>) => unknown

/**
 * Middleware for incoming calls. `await next()` runs the remaining middleware and the handler, and returns the result.
 * Return that result, or `null` to answer with nothing. Middleware that returns `undefined` in place of a result fails
 * the call, and an error of `next()` stands. To call `next()` from a callback, return a promise.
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
  /** Called whenever a middleware calls `next()`. */
  onNext?(): void
}

/** The handler of a stream, whose `next()` resolves after the last item. */
interface WrappedStream {
  /** Whether the handler is still sending items, which are lost once the middleware has returned. */
  isSending(): boolean
  /** Whether the stream has ended without an error, or middleware has discarded its error. */
  hasEnded(): boolean
  /** Receives each result, from the innermost to the outermost. */
  onResult(result: unknown): void
}

const PENDING = Symbol('pending')
const RETURNED_EARLY =
  'because it returned undefined without calling next(); return the result of next(), a promise, or null for no result'

/** Runs the middleware of one direction, and warns once about each middleware that drops a result. */
export class MiddlewareRunner {
  readonly #option: 'use' | 'useOutgoing'
  readonly #onFault: ((fault: ShoalError) => void) | undefined
  readonly #reported = new WeakSet<object>()

  constructor(option: 'use' | 'useOutgoing', onFault: ((fault: ShoalError) => void) | undefined) {
    this.#option = option
    this.#onFault = onFault
  }

  run<Call extends WrappedCall>(
    layers: readonly Layer<Call>[],
    call: Call,
    inner: () => unknown,
    stream?: WrappedStream,
  ): Promise<unknown> {
    // A task runs as a one-way call of a built-in service, but belongs to the application.
    const isProtected = !call.cast && isBuiltIn(call.service)
    const results: unknown[] = []
    const check = (index: number): void => {
      const layer = layers[index]
      if (layer === undefined || !(index in results) || results[index] !== undefined) return
      const isDropped = index + 1 in results ? results[index + 1] !== undefined : stream?.isSending()
      if (!isDropped || call.cast || this.#reported.has(layer)) return
      this.#reportDropped(layer, index, call, 'so the caller receives undefined; return the result of next()')
    }
    const enter = async (index: number): Promise<unknown> => {
      const layer = layers[index]
      let entered = false
      let outcome: Promise<unknown> | undefined
      const next = (): Promise<unknown> => {
        if (entered)
          return Promise.reject(new Error(`middleware ${index} called next() twice: call it once and keep its result`))
        entered = true
        call.onNext?.()
        outcome = enter(index + 1)
        return outcome
      }
      let result: unknown
      let returned: unknown
      try {
        returned = layer === undefined ? inner() : layer(call, next)
        result = await returned
      } catch (error) {
        // In `use`, an error after `next()` may come from an access check, so it still refuses the call.
        if (!isProtected || outcome === undefined || this.#option === 'use') throw error
      }
      if (outcome !== undefined && isProtected) result = await outcome
      else if (layer !== undefined && result === undefined) {
        const report = (effect: string): ShoalError => this.#reportDropped(layer, index, call, effect)
        if (outcome !== undefined) await keepOutcome(outcome, call, stream, report)
        // A promise may resolve with a cached or shared result, which can be undefined.
        else if (!call.cast && returned === undefined) throw report(RETURNED_EARLY)
      }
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

  /** Emits the fault once for each middleware, and returns it. */
  #reportDropped(layer: Layer<never>, index: number, call: WrappedCall, consequence: string): ShoalError {
    const message =
      `the middleware '${layer.name || 'anonymous'}' (number ${index + 1} in '${this.#option}') dropped the result of ` +
      `${call.service}.${call.method}, ${consequence}`
    const error = new ShoalError('RESULT_DROPPED', message)
    const isFirst = !this.#reported.has(layer)
    this.#reported.add(layer)
    if (isFirst) this.#onFault?.(error)
    return error
  }
}

/**
 * Handles middleware that has called `next()` and returned `undefined`. An error of `next()` stands. A result fails the
 * call and is not sent, because the middleware may be there to hide it.
 */
async function keepOutcome(
  outcome: Promise<unknown>,
  call: WrappedCall,
  stream: WrappedStream | undefined,
  report: (effect: string) => ShoalError,
): Promise<void> {
  const fails = 'so the call fails; return the result of next(), or null for no result'
  // A promise that has already settled wins this race.
  if ((await Promise.race([outcome, PENDING])) === PENDING) {
    // Waiting would send the items that the middleware may have meant to cut off.
    if (stream !== undefined) throw report(fails)
    report('so shoal waits for the handler; return the result of next(), or null to stop waiting')
  }
  const dropped = await outcome
  // Nobody receives the result of a one-way call, or a result that follows the last item of a stream.
  if (dropped === undefined || call.cast || stream?.hasEnded()) return
  closeUnusedStreams(dropped)
  throw report(fails)
}
