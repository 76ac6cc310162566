import { describe, expect, it } from 'vitest'
import { WaitEstimate } from '../../../../src/rpc/calls/wait-estimate.ts'

/** Reports `count` calls that ran one after another, and took `ms` each. */
function afterCalls(count: number, ms: number, estimate = new WaitEstimate(0), from = 0): WaitEstimate {
  for (let i = 0; i < count; i++) estimate.handleAnswer('get', from + i * ms, from + (i + 1) * ms)
  return estimate
}

describe('the estimated duration of a method', () => {
  it('begins as the mean of the calls to that method', () => {
    const estimate = afterCalls(1, 300, afterCalls(1, 100), 100)
    expect([estimate.durationOf('get').ms, estimate.durationOf('put').ms]).toEqual([200, 0])
  })

  it('rises by a sixteenth of the difference, and falls by half', () => {
    const next = (ms: number) => afterCalls(1, ms, afterCalls(30, 100), 3_000).durationOf('get').ms
    expect([next(260), next(20)]).toEqual([110, 60])
  })
})

describe('the delay factor', () => {
  it('is 0 until three durations of the slowest method have passed', () => {
    expect(new WaitEstimate(0).delayFactor()).toBe(0)
    const estimate = afterCalls(2, 100)
    estimate.handleAnswer('quick', 200, 201)
    expect(estimate.delayFactor()).toBe(0)
  })

  it('is discounted while there are few samples', () => {
    expect([3, 15].map((count) => afterCalls(count, 100).delayFactor())).toEqual([0.5, 0.75])
  })

  it('forgets half of its samples after 10 s, or after six durations of a slow method', () => {
    expect(afterCalls(30, 334).delayFactor()).toBe(0.75)
    expect(afterCalls(3, 5_000).delayFactor()).toBe(0.5)
    expect(afterCalls(6, 5_000).delayFactor()).toBe(0.5)
  })

  it('is measured anew after a stall, without the calls that overlapped the stall', () => {
    const estimate = afterCalls(15, 100)
    estimate.handleStall()
    estimate.handleAnswer('get', 1_500, 5_000)
    expect(afterCalls(3, 100, estimate, 5_000).delayFactor()).toBe(0.5)
  })

  it('ignores calls that were sent before the lane was created', () => {
    expect(afterCalls(4, 100, new WaitEstimate(50)).delayFactor()).toBe(0.5)
  })
})
