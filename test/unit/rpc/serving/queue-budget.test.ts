import { expect, it } from 'vitest'
import { QueueBudget } from '../../../../src/rpc/serving/queue-budget.js'

it('returns to the normal budget although the short budget keeps shedding calls', () => {
  const budget = new QueueBudget()
  for (let now = 0; now < 3_000; now += 100) budget.recordShed(5_000, now)
  expect(budget.waitMs(5_000, 2_999)).toBe(250)
  expect(budget.waitMs(5_000, 3_000)).toBe(4_500)
})
