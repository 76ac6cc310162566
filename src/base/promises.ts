/** Helpers for values that may or may not be promises, and for waiting with a timeout. */
import type { Clock } from './clock.ts'
import { TIMER_MS_MAX } from './options.ts'

/** Whether `await` would wait for this value. */
export function isThenable(value: unknown): value is PromiseLike<unknown> {
  if ((typeof value !== 'object' && typeof value !== 'function') || value === null) return false
  return typeof (value as { readonly then?: unknown }).then === 'function'
}

/** Returns the value. If it is a promise that nobody awaits, its rejection no longer exits the process. */
export function ignoreRejection<T>(value: T): T {
  if (value instanceof Promise) value.catch(() => {})
  return value
}

/**
 * Runs user code that nobody awaits. If the code throws or rejects, `onError` receives the error. Returns undefined
 * after a throw, and in place of a promise.
 */
export function runGuarded<T>(work: () => T, onError: (error: unknown) => void): T | undefined {
  try {
    const result = work()
    if (!(result instanceof Promise)) return result
    result.catch(onError)
  } catch (error) {
    onError(error)
  }
  return undefined
}

/** Calls `next` at once with a value, or later with the result of a promise. Saves the microtask of `await`. */
export function whenSettled<In, Out>(
  value: In | PromiseLike<In>,
  next: (value: In) => Out,
): Out | Promise<Awaited<Out>> {
  if (!isThenable(value)) return next(value as In)
  return Promise.resolve(value as PromiseLike<In>).then(next) as Promise<Awaited<Out>>
}

/**
 * Resolves with the result of `work`, or with undefined after `ms`. After a timeout, the work continues and its outcome
 * is ignored.
 */
export function within<T>(work: Promise<T>, ms: number, clock: Clock): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const timer = clock.setTimeout(() => resolve(undefined), Math.min(ms, TIMER_MS_MAX))
    const clear = (): void => clock.clearTimer(timer)
    work.then(clear, clear)
    work.then(resolve, reject)
  })
}

/**
 * Resolves when `wake` is called, or when one of the signals is aborted. `start` arranges the call of `wake`, and
 * returns a function that undoes that.
 */
export function waitUnlessAborted(
  signals: readonly AbortSignal[],
  start: (wake: () => void) => () => void,
): Promise<void> {
  return new Promise((resolve) => {
    const wake = (): void => {
      stop()
      for (const signal of signals) signal.removeEventListener('abort', wake)
      resolve()
    }
    const stop = start(wake)
    for (const signal of signals) signal.addEventListener('abort', wake)
  })
}
