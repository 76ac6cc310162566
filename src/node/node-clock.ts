/**
 * The clock that a node offers to libraries as `node.clock`. It wraps the node's internal clock and owns the timers.
 */
import { ChurnSet } from '../base/churn-map.ts'
import type { Clock, Timer } from '../base/clock.ts'
import { abortSignal, checkOptions, checkValue, TIMER_MS_MAX, waitLimit } from '../base/options.ts'

/** The clock of a node. In `shoal/testing` it runs on the virtual time of the test network. */
export interface NodeClock {
  /**
   * Monotonic time in ms from an arbitrary start, for measuring durations. It keeps running while the process is
   * stalled.
   */
  now(): number
  /** Wall-clock time in ms since 1970, like `Date.now()`. It jumps when the system clock is set. */
  wallTime(): number
  /**
   * Resolves with true after `ms`, which can be `Infinity`. Resolves with false as soon as the signal is aborted or the
   * node closes, so `while (await node.clock.sleep(1_000))` is a loop that stops with the node. Rejects with
   * INVALID_ARGUMENT for an invalid duration or option.
   *
   * After a stall, expired sleeps end before the node reads the messages that arrived in the meantime. If you treat a
   * missing message as a failure, check with `now()` whether the sleep ended late, and if so, wait again.
   */
  sleep(ms: number, options?: { readonly signal?: AbortSignal | undefined }): Promise<boolean>
}

/** Returns the public clock, and a function that ends all of its current and future sleeps. */
export function createNodeClock(clock: Clock): { readonly nodeClock: NodeClock; readonly closeClock: () => void } {
  const sleepers = new ChurnSet<() => void>()
  let isClosed = false
  const sleep: NodeClock['sleep'] = (ms, options = {}) =>
    new Promise((resolve) => {
      checkValue('ms', ms, waitLimit)
      const { signal } = checkOptions('sleep', options, { signal: abortSignal })
      if (isClosed || signal?.aborted) return resolve(false)
      const finish = (hasElapsed: boolean): void => {
        clock.clearTimer(timer)
        sleepers.delete(interrupt)
        signal?.removeEventListener('abort', interrupt)
        resolve(hasElapsed)
      }
      const interrupt = (): void => finish(false)
      // A timer of Node.js lasts at most 24.8 days, so a longer sleep takes several timers.
      const setTimer = (leftMs: number): Timer =>
        leftMs > TIMER_MS_MAX
          ? clock.setTimeout(() => (timer = setTimer(leftMs - TIMER_MS_MAX)), TIMER_MS_MAX)
          : clock.setTimeout(() => finish(true), leftMs)
      let timer = setTimer(ms)
      sleepers.add(interrupt)
      signal?.addEventListener('abort', interrupt)
    })
  const closeClock = (): void => {
    isClosed = true
    for (const interrupt of sleepers) interrupt()
  }
  return { nodeClock: { now: () => clock.monotonicMs(), wallTime: () => clock.wallMs(), sleep }, closeClock }
}
