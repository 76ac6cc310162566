/** Runs 61 seeds of the `shoal/once` simulation. `once-seeds.ts` runs thousands, or one with a log of every step. */
import { afterAll, expect, it } from 'vitest'
import { COUNTED, emptyCounts, simulateOnce } from './once-scenario.ts'

/** In few seeds does a job return after its abort, so one that does is added. */
const DISTRUSTED_SEED = 94
const SEEDS = [...Array.from({ length: 60 }, (_, index) => index + 1), DISTRUSTED_SEED]
const totals = emptyCounts()

it.each(SEEDS)('seed %d: each job finishes or is reported, and none is repeated without a reason', async (seed) => {
  const { problems, counts } = await simulateOnce(seed)
  expect(problems).toEqual([])
  for (const name of COUNTED) totals[name] += counts[name]
})

afterAll(() => {
  // The seeds prove little unless they have produced every kind of failure and every outcome.
  for (const name of COUNTED) expect(totals[name], name).toBeGreaterThan(0)
})
