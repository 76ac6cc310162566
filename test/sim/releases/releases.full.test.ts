/** Runs a few generated programs on the releases and on the working tree. `npm run sim -- releases` runs many more. */
import { beforeAll, describe, expect, it } from 'vitest'
import { isInHistory } from '../../support/package/released-versions.js'
import { IS_RELEASE_SUITE } from '../../support/suite-size.js'
import { type Build, DEFAULT_RELEASES, importBuild } from './builds.js'
import { describeRegression, Sweep } from './sweep.js'

/** Between them, these programs show five regressions of 1.1.0. Choose new seeds if the generator changes. */
const SEEDS = [12, 26, 74]

describe.skipIf(!DEFAULT_RELEASES.every(isInHistory))('generated programs on the releases', () => {
  const releases = new Map<string, Build>()

  beforeAll(async () => {
    for (const version of DEFAULT_RELEASES) releases.set(version, await importBuild(version))
  }, 600_000)

  it('work at least as well on the working tree', async () => {
    const sweep = new Sweep([...releases.values()], await importBuild())
    for (const seed of SEEDS) await sweep.runSeed(seed)

    expect(sweep.rejected().map(describeRegression)).toEqual([])
    expect([...sweep.features.keys()]).toEqual(
      expect.arrayContaining(['operations from: client', 'operations: batch call', 'refused arguments']),
    )
  })

  // The next test checks the comparison itself, and not the working tree.
  if (!IS_RELEASE_SUITE) return

  it('reveal what 1.0.0 did better than 1.1.0', async () => {
    const sweep = new Sweep([releases.get('1.0.0') as Build], releases.get('1.1.0') as Build)
    for (const seed of SEEDS) await sweep.runSeed(seed)

    expect(sweep.rejected().map(({ title }) => title)).toEqual(
      expect.arrayContaining([
        'failed (batch call)',
        'header (handled event)',
        'context (handled event)',
        'lost (event)',
        'schema work',
        'slower (validated call)',
      ]),
    )
  })
})
