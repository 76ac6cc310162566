import { expect, it } from 'vitest'
import { type Clock, systemClock } from '../../../../src/base/clock.ts'
import { callingUsers, failure, turns } from '../../../support/rpc/rpc-fakes.ts'

it('a queued call that is refused again does not release further calls, even in a slow process', async () => {
  let now = 0
  const timers: (() => void)[] = []
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => (now += 150),
    setTimeout: (callback) => {
      timers.push(callback)
      return { ref: () => {}, unref: () => {} }
    },
    clearTimer: () => {},
  }
  const { call, caller, scripted } = callingUsers({ a: failure('OVERLOADED', 'no', 'a') }, { clock })
  const calls = Array.from({ length: 100 }, () => call({ timeout: 1e9 }))
  await turns()
  scripted.tried.length = 0
  for (const tick of timers.splice(0)) tick()
  await turns()
  expect(scripted.tried).toHaveLength(2) // The first probe has two calls.
  caller.close()
  await Promise.allSettled(calls)
})
