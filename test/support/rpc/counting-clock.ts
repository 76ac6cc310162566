import { type Clock, systemClock } from '../../../src/base/clock.ts'

export interface CountingClock extends Clock {
  readonly pendingTimers: () => number
}

/**
 * Returns the system clock with a count of its pending timers. Test files share a process, so Vitest's count of fake
 * timers could include work that an earlier file has left behind.
 */
export function countingClock(): CountingClock {
  const timers = new Set<unknown>()
  return {
    ...systemClock,
    pendingTimers: () => timers.size,
    setTimeout: (callback, ms) => {
      const timer = systemClock.setTimeout(() => {
        timers.delete(timer)
        callback()
      }, ms)
      timers.add(timer)
      return timer
    },
    setInterval: (callback, ms) => {
      const timer = systemClock.setInterval(callback, ms)
      timers.add(timer)
      return timer
    },
    clearTimer: (timer) => {
      timers.delete(timer)
      systemClock.clearTimer(timer)
    },
  }
}
