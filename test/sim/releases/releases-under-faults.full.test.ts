/**
 * Runs a few generated programs with faults on the releases and on the working tree.
 * `npm run sim -- releases` runs many more.
 */
import { beforeAll, describe, expect, it } from 'vitest'
import { isInHistory, releasesSince } from '../../support/package/released-versions.js'
import { IS_RELEASE_SUITE } from '../../support/suite-size.js'
import { type Build, importBuild } from './builds.js'
import { FaultSweep } from './faults/sweep.js'
import { describeRegression } from './sweep.js'

/** Programs that 1.1.0 runs better than 1.2.0. Choose new seeds if a generator changes. */
const REGRESSIONS = [
  { seed: 39, title: 'failed (restart)', cause: 'a check that cannot call its instance' },
  { seed: 33, title: 'failed (rolling deploy)', cause: 'a long wait for several successes' },
  { seed: 91, title: 'failed (hung instance)', cause: 'a circuit that stays closed' },
  {
    seed: 2,
    title: 'failed (short fault at peak load)',
    cause: 'a smaller retry budget',
    exclusion: expect.stringContaining('retry budget'),
  },
]

/** These programs cover every scenario. */
const SEEDS = [...REGRESSIONS.map(({ seed }) => seed), 1, 3, 6, 11, 30]

describe.skipIf(!releasesSince('1.1.0').every(isInHistory))('generated programs with faults', () => {
  let older: Build
  let newer: Build

  beforeAll(async () => {
    older = await importBuild('1.1.0')
    newer = await importBuild('1.2.0')
  }, 600_000)

  it('work at least as well on the working tree', async () => {
    const releases = [older, newer]
    for (const name of releasesSince('1.3.0')) releases.push(await importBuild(name))
    const sweep = new FaultSweep(releases, await importBuild())
    for (const seed of SEEDS) await sweep.runSeed(seed)

    expect(sweep.rejected().map(describeRegression)).toEqual([])
    expect([...sweep.features.keys()]).toEqual(
      expect.arrayContaining(['fault: crash', 'fault: freeze', 'fault: partition', 'hedging', 'signals']),
    )
  })

  // The other tests check the comparison itself, and not the working tree.
  if (!IS_RELEASE_SUITE) return

  it.each(REGRESSIONS)('reveal $cause in 1.2.0', async ({ seed, title, exclusion }) => {
    const regressions = await new FaultSweep([older], newer).runSeed(seed)

    expect(regressions).toContainEqual(expect.objectContaining({ title, exclusion }))
  })

  it('show no difference between a release and its control', async () => {
    const sweep = new FaultSweep([newer], newer)
    for (const { seed } of REGRESSIONS) await sweep.runSeed(seed)

    expect(sweep.regressions.map(describeRegression)).toEqual([])
  })
})
