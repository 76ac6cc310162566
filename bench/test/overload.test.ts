/** The parts of the benchmark suite `overload` that need no processes: scoring, arrivals and the selection of cells. */
import { describe, expect, it } from 'vitest'
import { seededRandom } from '../../src/base/random.ts'
import { batchesOf, parseOverloadOptions, type Timing, timingOf } from '../overload/grid.ts'
import { poissonArrivals } from '../overload/open-loop.ts'
import { type CallRecord, doubtsAbout, missedTargets, scoreCalls } from '../overload/score.ts'

const TIMING: Timing = { timeoutMs: 1_000, dropAt: 5_000, recoveredAt: 8_000, endAt: 10_000 }

function answered(dueAt: number, endedAt: number): CallRecord {
  return { dueAt, sentAt: dueAt, endedAt }
}

function failed(dueAt: number, code: string, executed: string): CallRecord {
  return { dueAt, sentAt: dueAt, endedAt: dueAt + 1, failure: { code, executed } }
}

describe('scoring', () => {
  it('counts as goodput only timely answers that arrive between one timeout after the start and the drop', () => {
    const outside = [
      answered(0, 999),
      answered(4_900, 5_001),
      answered(2_000, 3_001),
      failed(3_000, 'TIMEOUT', 'maybe'),
    ]
    const inside = [answered(900, 1_100), answered(2_000, 2_100), answered(4_000, 4_999)]
    expect(scoreCalls([...outside, ...inside], 1, TIMING)).toMatchObject({ goodput: 75, finalGoodput: 50 })
  })

  it("reports 'maybe' as a share of all calls, and counts each outcome", () => {
    const calls = [
      answered(0, 10),
      answered(0, 1_001),
      failed(0, 'OVERLOADED', 'no'),
      failed(9_000, 'TIMEOUT', 'maybe'),
    ]
    const { maybe, outcomes } = scoreCalls(calls, 1, TIMING)
    expect(maybe).toBe(25)
    expect(Object.fromEntries(outcomes)).toEqual({
      answered: 1,
      'answered late': 1,
      'OVERLOADED (no)': 1,
      'TIMEOUT (maybe)': 1,
    })
  })

  it('judges the recovery only by calls that were due after the recovery period', () => {
    const earlier = [answered(7_999, 8_100), answered(6_000, 6_100), failed(7_000, 'OVERLOADED', 'no')]
    const later = [answered(8_000, 8_010), failed(9_000, 'OVERLOADED', 'no')]
    expect(scoreCalls([...earlier, ...later], 1, TIMING).recovered).toBe(50)
  })

  it('measures the latency of answered calls from when they were due, even if they were sent late', () => {
    const calls = [answered(0, 10), answered(0, 20), { dueAt: 0, sentAt: 400, endedAt: 410 }, failed(0, 'X', 'no')]
    expect(scoreCalls(calls, 1, TIMING)).toMatchObject({ medianMs: 20, p99Ms: 410, sendDelayMs: 400 })
  })

  it('reports each missed target, and treats a result without any calls as missed', () => {
    expect(missedTargets({ goodput: 80, maybe: 4.9, recovered: 95 })).toEqual([])
    expect(missedTargets({ goodput: 79.9, maybe: 5, recovered: 94.9 })).toEqual([
      'goodput is 79.9 % (target 80 %)',
      "5.0 % ended as 'maybe' (target under 5 %)",
      '94.9 % were answered after the drop (target 95 %)',
    ])
    expect(missedTargets(scoreCalls([], 1, TIMING))).toHaveLength(3)
  })
})

describe('load', () => {
  it('generates arrivals at the rate of each phase, and the same arrivals for the same seed', () => {
    const phases = [
      { rate: 1_000, untilMs: 4_000 },
      { rate: 250, untilMs: 8_000 },
    ]
    const arrivals = poissonArrivals(phases, seededRandom(1))
    expect(arrivals.filter((at) => at < 4_000).length / 4_000).toBeCloseTo(1, 1)
    expect(arrivals.filter((at) => at >= 4_000).length / 1_000).toBeCloseTo(1, 1)
    expect(poissonArrivals(phases, seededRandom(1))).toEqual(arrivals)
  })

  it('keeps a mild overload up for twice the time that an unmanaged queue needs to reach the timeout', () => {
    expect([1.3, 3, 10].map((load) => timingOf(load).dropAt)).toEqual([10_000, 7_000, 7_000])
  })
})

describe('selection of cells', () => {
  it('runs the handlers side by side unless the total rate is high or one cell at a time is requested', () => {
    const options = parseOverloadOptions({ instances: '1', load: '3,10' }, false)
    expect(batchesOf(options, 'shoal', 2, true).map((batch) => batch.length)).toEqual([3, 1, 1, 1])
    expect(batchesOf(options, 'shoal', 2, false)).toHaveLength(6)
  })

  it.each([
    { flags: { handler: 'cpu,disk' }, error: '--handler cpu,disk must be one or more of cpu, await-cpu, pool' },
    { flags: { load: '1' }, error: '--load 1 must be numbers above 1, up to 100' },
    { flags: { callers: '2.5' }, error: '--callers 2.5 must be integers from 1 to 1000' },
    { flags: { 'callers-from': 'no-such-checkout' }, error: '--callers-from no-such-checkout has no dist/index.js' },
  ])('rejects $flags and names the valid values', ({ flags, error }) => {
    expect(() => parseOverloadOptions(flags, false)).toThrow(error)
  })
})

it('a cell is doubted, and so exempt from the targets, if its callers were late or its capacity drifted', () => {
  const steady = { sendDelayMs: 5, capacity: 95, idleCapacity: 100 }
  expect(doubtsAbout(steady)).toEqual([])
  expect(doubtsAbout({ ...steady, sendDelayMs: 300 })).toEqual([expect.stringContaining('300 ms late')])
  expect(doubtsAbout({ ...steady, capacity: 60 })).toEqual([expect.stringContaining('60 during it')])
})
