import { describe, expect, it } from 'vitest'
import type { Clock, Timer } from '../../../../src/base/clock.ts'
import { SweepTimer } from '../../../../src/rpc/channel/sweep-timer.ts'

/** Creates a sweep timer on a manual clock. After a `stall`, the timer that was due fires late. */
function swept(due: () => number | undefined) {
  let now = 0
  let interval: { readonly ms: number; at: number; readonly run: () => void } | undefined
  let immediate: (() => void) | undefined
  const timer: Timer = { ref() {}, unref() {} }
  const clock: Clock = {
    monotonicMs: () => now,
    wallMs: () => now,
    setTimeout: () => timer,
    setInterval: (run, ms) => {
      interval = { ms, at: now + ms, run }
      return timer
    },
    clearTimer: () => {
      interval = undefined
    },
    setImmediate: (run) => {
      immediate = run
      return () => {}
    },
  }
  const sweeps: number[] = []
  const sweeper = new SweepTimer({
    clock,
    sweep: () => {
      sweeps.push(now)
      return due()
    },
  })
  /** Runs until this time and returns the times of the sweeps. Each turn of the event loop takes `turnMs`. */
  const run = (until: number, turnMs = 0): number[] => {
    sweeps.length = 0
    while (interval !== undefined && interval.at <= until) {
      now = Math.max(now, interval.at)
      interval.at = now + interval.ms
      interval.run()
      while (immediate !== undefined) {
        const next = immediate
        immediate = undefined
        now += turnMs
        next()
      }
    }
    now = Math.max(now, until)
    return [...sweeps]
  }
  const stall = (ms: number): void => {
    now += ms
  }
  return { sweeper, run, stall, now: () => now }
}

describe('sweeps', () => {
  it('run every 250 ms while the next deadline is far away, and every 25 ms when it is near', () => {
    let dueAt = 990
    const { sweeper, run } = swept(() => dueAt)
    sweeper.start(dueAt)
    expect(run(750)).toEqual([250, 500, 750])
    expect(run(825)).toEqual([775, 800, 825])
    dueAt = 3_000
    expect(run(1_400)).toEqual([850, 1_100, 1_350])
  })

  it('speed up as soon as a near deadline is added', () => {
    let dueAt = 30_000
    const { sweeper, run } = swept(() => dueAt)
    sweeper.start(dueAt)
    run(260)
    dueAt = 300
    sweeper.start(dueAt)
    expect(run(310)).toEqual([285, 310])
    sweeper.start(40_000)
    expect(run(320)).toEqual([])
    expect(run(335)).toEqual([335])
  })

  it('start at once without a deadline, run every second when idle, and stop without connections', () => {
    let dueAt: number | undefined = Number.POSITIVE_INFINITY
    const { sweeper, run } = swept(() => dueAt)
    sweeper.start()
    expect(run(2_100)).toEqual([25, 1_025, 2_025])
    sweeper.start()
    dueAt = undefined
    expect(run(10_000)).toEqual([2_125])
  })
})

it('a sweep after a stall runs after the input of the previous turn has been delivered', () => {
  let now = 0
  let sweepSoon = (): void => {}
  const immediates: (() => void)[] = []
  const did: string[] = []
  const timer: Timer = { ref() {}, unref() {} }
  const clock: Clock = {
    monotonicMs: () => now,
    wallMs: () => now,
    setTimeout: () => timer,
    setInterval: (run) => {
      sweepSoon = run
      return timer
    },
    clearTimer: () => {},
    setImmediate: (run) => {
      immediates.push(run)
      return () => {}
    },
  }
  const sweep = (): number => {
    did.push('swept')
    return 0
  }
  const sweeper = new SweepTimer({ clock, sweep })
  sweeper.start()
  now = 3_000
  sweepSoon()
  // The loop now reads a delayed TLS record, which `readTlsRecords` delivers at the end of the turn.
  clock.setImmediate(() => did.push('heard'))
  while (immediates.length > 0) immediates.shift()?.()
  expect(did).toEqual(['heard', 'swept'])
})

describe('steadyNow', () => {
  it('excludes a stall at either sweep interval', () => {
    for (const dueAt of [0, Number.MAX_VALUE]) {
      const { sweeper, run, stall, now } = swept(() => dueAt)
      sweeper.start(dueAt)
      run(1_000)
      expect(sweeper.steadyNow()).toBe(1_000)
      stall(60_000)
      const steadyAt = sweeper.steadyNow()
      expect(steadyAt).toBeLessThanOrEqual(1_000 + 250 + 50)
      run(now())
      expect(sweeper.steadyNow()).toBe(steadyAt)
      run(now() + 1_000)
      expect(sweeper.steadyNow()).toBe(steadyAt + 1_000)
    }
  })

  it('excludes slow turns of the event loop, which delay a sweep until the sockets are read', () => {
    const { sweeper, run } = swept(() => 0)
    sweeper.start()
    run(1_000)
    expect(run(1_025, 200)).toHaveLength(1)
    expect(sweeper.steadyNow()).toBeLessThan(2_000)
  })
})
