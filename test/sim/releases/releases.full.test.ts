/** Runs a few generated programs on the latest release and on the working tree. `npm run sim -- releases` runs more. */
import { beforeAll, describe, expect, it } from 'vitest'
import { isInHistory, LATEST_RELEASE } from '../../../harness/releases.js'
import { IS_RELEASE_SUITE } from '../../support/suite-size.js'
import { type Build, importBuild } from './builds.js'
import { describeRegression, Sweep } from './sweep.js'

/** This build has known regressions, so it shows that the comparison can fail. */
const FAULTY_BUILD = '1.1.0'
/** Between them, these programs show those regressions. Choose new seeds if the generator changes. */
const SEEDS = [12, 26, 74]

describe.skipIf(!isInHistory(LATEST_RELEASE))('generated programs', () => {
  let release: Build

  beforeAll(async () => {
    release = await importBuild(LATEST_RELEASE)
  }, 600_000)

  it('work at least as well on the working tree as on the latest release', async () => {
    const sweep = new Sweep(release, await importBuild())
    for (const seed of SEEDS) await sweep.runSeed(seed)

    expect(sweep.rejected().map(describeRegression)).toEqual([])
    expect([...sweep.features.keys()]).toEqual(
      expect.arrayContaining(['operations from: client', 'operations: batch call', 'refused arguments']),
    )
  })

  // The next test checks the comparison itself, and not the working tree.
  if (!IS_RELEASE_SUITE) return

  it.skipIf(!isInHistory(FAULTY_BUILD))('reveal the regressions of a faulty build', async () => {
    const sweep = new Sweep(release, await importBuild(FAULTY_BUILD))
    for (const seed of SEEDS) await sweep.runSeed(seed)

    expect(sweep.rejected().map(({ title }) => title)).toEqual(
      expect.arrayContaining([
        'failed (batch call)',
        'header (handled event)',
        'context (event)',
        'lost (event)',
        'schema work',
        'slower (validated call)',
      ]),
    )
  })
})
