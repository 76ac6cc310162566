/** Runs the first seeds of the deploy simulation of events. `npm run sim -- events 1 2000` runs a range of seeds. */
import { afterAll, expect, it } from 'vitest'
import { IS_FULL_SUITE, longerForRelease, seeds } from '../../support/suite-size.ts'
import { type DeployCounts, noCounts, simulateDeploys } from './events-deploy-scenario.ts'

const totals = noCounts()

it.each(seeds(longerForRelease(30, 60), 2))(
  'loses no event with retries in rolling deploys (seed %d)',
  { timeout: 120_000 },
  async (seed) => {
    const { problems, counts } = await simulateDeploys(seed)
    expect(problems).toEqual([])
    for (const name of Object.keys(totals) as (keyof DeployCounts)[]) totals[name] += counts[name]
  },
)

it.each(seeds(4, 0))('recovers from bursts of events on slow links (seed %d)', { timeout: 120_000 }, async (seed) => {
  const { problems } = await simulateDeploys(seed, true)
  expect(problems, `reproduce with: npm run sim -- events --bursts ${seed}`).toEqual([])
})

afterAll(() => {
  // Guards against a sweep that passes only because a situation never occurred.
  expect(totals.handedOver).toBeGreaterThan(0)
  if (IS_FULL_SUITE) for (const [name, count] of Object.entries(totals)) expect(count, name).toBeGreaterThan(0)
})
