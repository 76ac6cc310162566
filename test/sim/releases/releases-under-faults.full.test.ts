/**
 * Runs a few generated programs with faults on the latest release and on the working tree.
 * `npm run sim -- releases` runs many more.
 */
import { beforeAll, describe, expect, it } from 'vitest'
import { isInHistory, LATEST_RELEASE } from '../../../harness/releases.ts'
import { IS_RELEASE_SUITE } from '../../support/suite-size.ts'
import { type Build, importBuild, importFaultyBuild } from './builds.ts'
import { FaultSweep } from './faults/sweep.ts'
import { describeRegression } from './sweep.ts'

/** These faults show that the comparison can fail, each in one program. Choose new seeds if a generator changes. */
const REGRESSIONS = [
  {
    seed: 39,
    title: 'failed (restart)',
    cause: 'a late recovery from a failed check',
    fault: { file: 'registry/health-check.ts', from: 'successes = 1,', to: 'successes = 20,' },
  },
  {
    seed: 33,
    title: 'failed (rolling deploy)',
    cause: 'a long wait for several successes',
    fault: { file: 'node/services/health-schedule.ts', from: 'const RETRY_MS = 1_000', to: 'const RETRY_MS = 60_000' },
  },
  {
    seed: 91,
    title: 'failed (hung instance)',
    cause: 'a circuit that stays closed',
    fault: { file: 'rpc/balancing/instance-health.ts', from: 'FAILURES_MAX = 5', to: 'FAILURES_MAX = Infinity' },
  },
  {
    seed: 2,
    title: 'failed (short fault at peak load)',
    cause: 'a smaller retry budget',
    fault: { file: 'rpc/calls/retry-budget.ts', from: 'TOKENS_MAX = 100', to: 'TOKENS_MAX = 10' },
  },
]

/** These programs cover every scenario. */
const SEEDS = [...REGRESSIONS.map(({ seed }) => seed), 1, 3, 6, 11, 30]

describe.skipIf(!isInHistory(LATEST_RELEASE))('generated programs with faults', () => {
  let release: Build

  beforeAll(async () => {
    release = await importBuild(LATEST_RELEASE)
  }, 600_000)

  it('work at least as well on the working tree as on the latest release', async () => {
    const sweep = new FaultSweep(release, await importBuild())
    for (const seed of SEEDS) await sweep.runSeed(seed)

    expect(sweep.regressions.map(describeRegression)).toEqual([])
    expect([...sweep.features.keys()]).toEqual(
      expect.arrayContaining(['fault: crash', 'fault: freeze', 'fault: partition', 'hedging', 'signals']),
    )
  })

  // The other tests check the comparison itself, and not the working tree.
  if (!IS_RELEASE_SUITE) return

  it.each(REGRESSIONS)('reveal $cause in a faulty build', async ({ seed, title, fault }) => {
    const sweep = new FaultSweep(release, await importFaultyBuild(fault))
    const regressions = await sweep.runSeed(seed)

    expect(regressions).toContainEqual(expect.objectContaining({ title }))
  })

  it('show no difference between a release and its control', async () => {
    const sweep = new FaultSweep(release, release)
    for (const { seed } of REGRESSIONS) await sweep.runSeed(seed)

    expect(sweep.regressions.map(describeRegression)).toEqual([])
  })
})
