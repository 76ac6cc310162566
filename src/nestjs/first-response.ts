/**
 * Keeps the call of a Nest handler open until its Observable has emitted, even if the subscriber leaves. An Observable
 * can be a checkout as well as a feed, and an interceptor turns every handler into one. Unsubscribing would stop such a
 * handler between two side effects, or leave its later calls without their headers.
 */
import { ABANDONED } from '../base/errors.ts'
import { LightSignal } from '../base/light-signal.ts'
import { isUnlimited } from '../base/options.ts'
import type { CallContext, NodeClock } from '../index.ts'

/**
 * Resolves with `first`, or when the call is cancelled. An abandoned call gets the rest of its time, unless it has no
 * deadline, which marks it as a feed.
 */
export async function untilFirstResponse(first: Promise<void>, call: CallContext, clock: NodeClock): Promise<void> {
  const { signal } = call
  const { promise: ended, resolve: end } = Promise.withResolvers<unknown>()
  const finished = new LightSignal()
  const handleAbort = (): void => {
    const remainingMs = call.remaining()
    const mayFinish = signal.reason.cause === ABANDONED && !isUnlimited(remainingMs)
    end(mayFinish && clock.sleep(remainingMs, { signal: finished.asAbortSignal() }))
  }
  if (signal.aborted) handleAbort()
  else signal.addEventListener('abort', handleAbort)
  await Promise.race([first, ended])
  signal.removeEventListener('abort', handleAbort)
  finished.abort()
}
