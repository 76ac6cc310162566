import { expect, it } from 'vitest'
import { QueueBudget } from '../../../../../src/rpc/serving/admission/queue-budget.ts'

it('returns to the normal budget although the short budget keeps shedding calls', () => {
  const budget = new QueueBudget()
  for (let now = 0; now < 3_000; now += 100) budget.recordShed(5_000, now)
  expect(budget.waitMs(5_000, 2_999)).toBe(250)
  expect(budget.waitMs(5_000, 3_000)).toBe(4_500)
})

/** A queue that outgrew its budget at 0 s and at 15 s, and has shed a call in each second since. */
function shedUntil(untilMs: number): QueueBudget {
  const budget = new QueueBudget()
  budget.recordShed(5_000, 0)
  for (let now = 15_000; now < untilMs; now += 1_000) budget.recordShed(5_000, now)
  return budget
}

it('keeps the queue short for eight timeouts once it has outgrown its budget twice', () => {
  expect([54_999, 55_000].map((now) => shedUntil(55_000).waitMs(5_000, now))).toEqual([250, 4_500])
})

it('ends a lasting overload after one timeout in which only calls with little time were shed', () => {
  const budget = shedUntil(30_000)
  budget.recordShed(500, 33_000)
  expect([33_999, 34_000].map((now) => budget.waitMs(5_000, now))).toEqual([250, 4_500])
})

it('applies a lasting overload to calls with a much longer timeout only once they have been shed for long', () => {
  const budget = shedUntil(30_000)
  expect(budget.waitMs(20_000, 30_000)).toBe(18_000)
  budget.recordShed(20_000, 30_000)
  expect(budget.waitMs(20_000, 34_000)).toBe(18_000)
  budget.recordShed(20_000, 60_000)
  expect(budget.waitMs(20_000, 64_000)).toBe(250)
})

it('does not take two bursts that are far apart for a lasting overload', () => {
  const budget = new QueueBudget()
  for (const now of [0, 30_000]) budget.recordShed(5_000, now)
  expect(budget.waitMs(5_000, 33_000)).toBe(4_500)
})

it('measures how long an overload has lasted by the longest timeout of its shed calls', () => {
  const budget = new QueueBudget()
  budget.recordShed(5_000, 0)
  budget.recordShed(10_000, 8_000)
  expect(budget.waitMs(10_000, 12_000)).toBe(9_000)
})
