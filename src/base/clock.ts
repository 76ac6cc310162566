/**
 * The clocks and timers of a node. All code that needs time gets a `Clock`, so that a whole node can run on the virtual
 * time of `shoal/testing`; pure code gets `now` as an argument.
 */

import { clearImmediate as realClearImmediate, setImmediate as realSetImmediate } from 'node:timers'
import { outsideCalls } from './async-context.ts'
import { TIMER_MS_MAX } from './options.ts'

/** A timer of Node.js or of a virtual clock. */
export interface Timer {
  ref(): unknown
  unref(): unknown
}

/** Callbacks run outside the async context of any call. */
export interface Clock {
  /** Milliseconds from an arbitrary start. Not affected when the wall clock is changed. */
  readonly monotonicMs: () => number
  /** Milliseconds since 1970, for display and to compare boots of a node. */
  readonly wallMs: () => number
  readonly setTimeout: (callback: () => void, ms: number) => Timer
  readonly setInterval: (callback: () => void, ms: number) => Timer
  /** Clears a timeout or an interval. Does nothing for undefined or a cleared timer. */
  readonly clearTimer: (timer: Timer | undefined) => void
  /** Runs the callback after the events that are already waiting. Returns a function that cancels it. */
  readonly setImmediate: (callback: () => void) => () => void
}

/** A copy of the global, whose getter is too slow to use for each call. */
let stopwatch = performance
let knownSetTimeout = setTimeout
/** Kept, since fake timers may replace those of the module too. They must not hold up sockets, which are real. */
const [nextTurn, clearTurn] = [realSetImmediate, realClearImmediate]

/**
 * The clock of the process. Uses the timers of the moment, because users' tests may replace them with fake timers.
 * Those replace `setTimeout` together with `performance`, so a new `setTimeout` shows that `performance` must be read
 * again.
 */
export const systemClock: Clock = {
  monotonicMs: () => {
    if (setTimeout !== knownSetTimeout) {
      knownSetTimeout = setTimeout
      stopwatch = performance
    }
    return stopwatch.now()
  },
  wallMs: () => Date.now(),
  setTimeout: (callback, ms) => outsideCalls(() => setTimeout(callback, ms)),
  setInterval: (callback, ms) => outsideCalls(() => setInterval(callback, ms)),
  clearTimer: (timer) => clearTimeout(timer as NodeJS.Timeout | undefined),
  setImmediate: (callback) => {
    const immediate = outsideCalls(() => nextTurn(callback))
    return () => clearTurn(immediate)
  },
}

/** `setTimeout` for pure code: returns a function that clears the timer. */
export function timerSetter(clock: Clock): (callback: () => void, ms: number) => () => void {
  return (callback, ms) => {
    const timer = clock.setTimeout(callback, Math.min(ms, TIMER_MS_MAX))
    return () => clock.clearTimer(timer)
  }
}
