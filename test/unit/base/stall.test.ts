import { expect, it } from 'vitest'
import { afterPendingReads } from '../../../src/base/stall.ts'

/**
 * Simulates a timer that was due at 100 and fires at `firesAt`, followed by turns with the given durations and reads.
 */
function simulate(firesAt: number, turns: readonly { readonly ms: number; readonly reads?: number }[]) {
  let now = firesAt
  let read = 0
  let next: (() => void) | undefined
  const setImmediate = (callback: () => void): (() => void) => {
    next = callback
    return () => {
      next = undefined
    }
  }
  const stallTimes: number[] = []
  const rule = { clock: { monotonicMs: () => now, setImmediate }, lateMs: 10, turnsMax: 4, readCount: () => read }
  const cancel = afterPendingReads(rule, 100, (stalledMs) => stallTimes.push(stalledMs))
  let count = 0
  for (const { ms, reads = 0 } of turns) {
    if (next === undefined) break
    const turn = next
    next = undefined
    now += ms
    read += reads
    count++
    turn()
  }
  return { stallTimes, count, cancel, isWaiting: () => next !== undefined }
}

it('calls back after one turn with no stall time if the timer is punctual', () => {
  expect(simulate(105, [{ ms: 1 }, { ms: 1 }])).toMatchObject({ stallTimes: [0], count: 1 })
})

it('waits for a punctual turn after a late timer, and reports the total stall time', () => {
  expect(simulate(150, [{ ms: 30 }, { ms: 1 }])).toMatchObject({ stallTimes: [60], count: 2 })
})

it('waits while input is being read, up to the maximum number of turns', () => {
  expect(simulate(100, [{ ms: 1, reads: 3 }, { ms: 1, reads: 1 }, { ms: 1 }])).toMatchObject({
    stallTimes: [0],
    count: 3,
  })
  const busy = Array.from({ length: 9 }, () => ({ ms: 20, reads: 1 }))
  expect(simulate(100, busy)).toMatchObject({ stallTimes: [40], count: 4 })
})

it('can be cancelled between turns', () => {
  const { stallTimes, cancel, isWaiting } = simulate(150, [{ ms: 30 }])
  cancel()
  expect([stallTimes, isWaiting()]).toEqual([[], false])
})
