/** The event loop lag that the metrics report. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { type Clock, systemClock } from '../../../src/base/clock.ts'
import { RecentLag } from '../../../src/metrics/loop-lag.ts'

function start() {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const state = { stalledMs: 0, wakeUps: 0 }
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => Date.now() + state.stalledMs,
    setInterval: (callback, ms) =>
      setInterval(() => {
        state.wakeUps++
        callback()
      }, ms),
  }
  return { state, lag: new RecentLag(clock, 30_000) }
}

it('wakes an idle process ten times a second, and reports no lag', () => {
  const { state, lag } = start()
  vi.advanceTimersByTime(1_000)
  expect(state.wakeUps).toBe(10)
  expect(lag.longestMs()).toBe(0)
})

it('reports how late its timer fired', () => {
  const { state, lag } = start()
  state.stalledMs = 250
  vi.advanceTimersByTime(1_000)
  expect(lag.longestMs()).toBe(250)
})
