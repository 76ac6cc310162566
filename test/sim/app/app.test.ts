/** Runs the first seeds of the application simulation. `npm run sim -- app 1 1000` runs a range of seeds. */
import { afterAll, expect, it } from 'vitest'
import { cases, IS_FULL_SUITE, seeds } from '../../support/suite-size.ts'
import { addCounts, COUNTERS, emptyCounts } from './app-counters.ts'
import { simulateOracle } from './app-oracle-scenario.ts'
import { simulateApp } from './app-scenario.ts'

/** Only some seeds end with a rollout, because a rollout takes long to simulate. */
const ROLLOUT_SEEDS = seeds(16, 0)
/** Few seeds hand over events, so some that do are added. */
const HAND_OVER_SEEDS = cases([], [88, 94, 98])
const totals = emptyCounts()

it.each([...seeds(60), ...HAND_OVER_SEEDS])(
  'a generated application keeps the guarantees (seed %d)',
  { timeout: 120_000 },
  async (seed) => {
    const { problems, counts } = await simulateApp(seed, { hasRollout: ROLLOUT_SEEDS.includes(seed) })
    expect(problems, `reproduce with: npm run sim -- app ${seed}`).toEqual([])
    addCounts(totals, counts)
  },
)

it.each(seeds(2, 0))(
  'an application recovers from bursts on slow links (seed %d)',
  { timeout: 120_000 },
  async (seed) => {
    const { problems } = await simulateApp(seed, { hasBursts: true })
    expect(problems, `reproduce with: npm run sim -- app --bursts ${seed}`).toEqual([])
  },
)

it.each(
  cases<[string, number]>(
    [],
    [
      ['gives a failed call another round when large metadata arrives', 5_087],
      ['asks again for large metadata that the answering node still lacked', 5_101],
    ],
  ),
)('a client %s', { timeout: 120_000 }, async (_, seed) => {
  const ignore = (): void => {}
  expect(await simulateOracle(seed, ignore, ignore)).toEqual([])
})

afterAll(() => {
  // Guards against a sweep that passes only because a situation never occurred.
  if (IS_FULL_SUITE) expect(COUNTERS.filter((name) => totals[name] === 0)).toEqual([])
})
