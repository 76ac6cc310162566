import { describe, expect, it } from 'vitest'
import type { Clock } from '../../../src/base/clock.ts'
import { Deadlines, type Expiring } from '../../../src/base/deadlines.ts'

function listOf(count: number) {
  let now = 100
  const timers: (() => void)[] = []
  const immediates: (() => void)[] = []
  const timer = { ref: () => {}, unref: () => {} }
  const clock: Clock = {
    monotonicMs: () => now,
    wallMs: () => 0,
    setTimeout: (callback) => {
      timers.push(callback)
      return timer
    },
    setInterval: () => timer,
    clearTimer: () => {},
    setImmediate: (callback) => {
      immediates.push(callback)
      return () => {}
    },
  }
  const deadlines = new Deadlines(clock.monotonicMs, clock)
  const expired: number[] = []
  const items = Array.from({ length: count }, (_, i): Expiring => {
    return { deadlineAt: 50, expire: () => expired.push(i) }
  })
  for (const item of items) deadlines.add(item)
  const runAll = (): void => {
    for (let run = immediates.shift(); run !== undefined; run = immediates.shift()) {
      const before = expired.length
      run()
      expect(expired.length - before).toBeLessThan(20)
    }
  }
  const stall = (ms: number): void => {
    now += ms
  }
  const turn = (): void => immediates.shift()?.()
  return { deadlines, items, expired, timers, runAll, stall, turn }
}

describe('deadlines that passed during a stall', () => {
  it('expire only after a punctual event loop turn has read the sockets', () => {
    const { deadlines, items, expired, timers, stall, turn } = listOf(3)
    stall(300)
    timers[0]?.()
    expect(expired).toEqual([])
    deadlines.remove(items[0]!) // Its reply was waiting in the socket.
    stall(100)
    turn()
    deadlines.remove(items[1]!)
    turn()
    expect(expired).toEqual([2])
  })

  it('expire eventually even if every turn is slow', () => {
    const { expired, timers, stall, turn } = listOf(1)
    stall(300)
    timers[0]?.()
    for (let i = 0; i < 20; i++) {
      stall(100)
      turn()
    }
    expect(expired).toEqual([0])
  })
})

describe('a deadline entry', () => {
  it('expires once even if it was added twice', () => {
    const { deadlines, items, expired, timers, runAll } = listOf(3)
    deadlines.add(items[1]!)
    timers[0]?.()
    runAll()
    expect(expired).toEqual([0, 1, 2])
  })

  it('does not expire early if it is added again with a later deadline while others are expiring', () => {
    const { deadlines, expired, timers, runAll, stall } = listOf(40)
    const late = { deadlineAt: 50, expire: () => expired.push(-1) }
    deadlines.add(late)
    timers[0]?.()
    deadlines.remove(late)
    late.deadlineAt = 500
    deadlines.add(late)
    runAll()
    expect(expired).toHaveLength(40)
    stall(1_000)
    timers.at(-1)?.()
    runAll()
    expect(expired.at(-1)).toBe(-1)
  })
})

it('close() closes the entries newest first, and closes later additions immediately', () => {
  const { deadlines, expired, timers, runAll } = listOf(1)
  const closed: string[] = []
  const entry = (name: string) => ({ deadlineAt: 50, expire: () => expired.push(9), close: () => closed.push(name) })
  deadlines.add(entry('a'))
  deadlines.add(entry('b'))
  deadlines.close()
  deadlines.add(entry('c'))
  timers.at(-1)?.()
  runAll()
  expect([closed, expired]).toEqual([['b', 'a', 'c'], []])
})

describe('many deadlines that pass at the same time', () => {
  it('expire in small batches over several turns of the event loop', () => {
    const { deadlines, expired, timers, runAll } = listOf(100)
    timers[0]?.()
    expect(expired.length).toBeLessThan(20)
    runAll()
    expect(expired).toEqual(Array.from({ length: 100 }, (_, i) => i))
    expect(deadlines.stop()).toEqual([])
  })

  it('do not expire if they are removed, or the list is stopped, before their batch runs', () => {
    const { deadlines, items, expired, timers, runAll } = listOf(100)
    timers[0]?.()
    deadlines.remove(items[50]!)
    const left = deadlines.stop()
    expect(left).toHaveLength(99 - expired.length)
    const before = expired.length
    runAll()
    expect(expired).toHaveLength(before)
  })
})
