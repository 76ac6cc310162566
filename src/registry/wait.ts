/**
 * Waits until services have enough instances: driven by events, without polling, with one deadline for the whole list.
 * All timers and listeners are removed when the promise settles.
 */
import { ShoalError, WaitTimeoutError } from '../base/errors.ts'
import { abortSignal, checkValue, integer, waitLimit } from '../base/options.ts'
import type { FeedListener, ServiceSource } from './feed.ts'

/** Runs the callback once after `ms`. Returns a function that cancels it. */
export type SetTimer = (callback: () => void, ms: number) => () => void

export interface WaitOptions {
  /** How many instances each service must have. Default 1. */
  readonly min?: number | undefined
  /** 0 checks once without waiting; Infinity waits until the signal aborts or the node closes. */
  readonly timeoutMs: number
  readonly signal?: AbortSignal | undefined
  readonly setTimer: SetTimer
  /** A likely cause, for the error. */
  readonly whyMissing?: () => string | undefined
}

/**
 * Resolves once every listed service has `min` running instances at the same time. Rejects with WAIT_TIMEOUT and the
 * missing services, CANCELLED by the signal, CLOSED when the source closes, or INVALID_ARGUMENT for a bad option.
 */
export async function waitForServices(
  source: ServiceSource,
  services: readonly string[],
  options: WaitOptions,
): Promise<void> {
  const { min = 1, timeoutMs, signal, setTimer } = options
  checkValue('min', min, integer(1))
  checkValue('timeout', timeoutMs, waitLimit)
  if (signal !== undefined) checkValue('signal', signal, abortSignal)
  if (signal?.aborted) throw cancelled(signal)
  const wanted = new Set(services)
  let missing: string[] = []
  const isComplete = (): boolean => {
    missing = [...wanted].filter((service) => source.countInstances(service) < min)
    return missing.length === 0
  }
  if (isComplete()) return
  const timeoutError = (): WaitTimeoutError => new WaitTimeoutError(missing, timeoutMs, options.whyMissing?.())
  if (timeoutMs === 0) throw timeoutError()

  const { promise, resolve, reject } = Promise.withResolvers<void>()
  const listener: FeedListener = (event) => {
    if (event === undefined)
      reject(new ShoalError('CLOSED', 'the node or client was closed while waiting for services'))
    else if (wanted.has(event.instance.service) && isComplete()) resolve()
  }
  const cleanups = [source.subscribe(listener)]
  try {
    if (Number.isFinite(timeoutMs)) cleanups.push(setTimer(() => reject(timeoutError()), timeoutMs))
    if (signal !== undefined) cleanups.push(onAbort(signal, () => reject(cancelled(signal))))
    await promise
  } finally {
    for (const cleanup of cleanups) cleanup()
  }
}

function onAbort(signal: AbortSignal, listener: () => void): () => void {
  signal.addEventListener('abort', listener, { once: true })
  return () => signal.removeEventListener('abort', listener)
}

function cancelled(signal: AbortSignal): ShoalError {
  return new ShoalError('CANCELLED', 'waiting for services was cancelled', { cause: signal.reason })
}
