/** Runs a few seeds of the dependency simulation. `npm run sim -- app --dependencies 1 300` runs many more. */
import { describe, expect, it } from 'vitest'
import { IS_RELEASE_SUITE } from '../../support/suite-size.ts'
import { importFaultyBuild } from '../releases/builds.ts'
import { compare, invalidComparisons, missedTargets } from './checker.ts'
import { RECOMMENDED, runSeed } from './sweep.ts'

// The first seed hedges calls to a healthy service beside the sick service. The second seed deploys a service during
// long idempotent calls. Choose new seeds if the generator changes.
const HEDGING_SEED = 4
const DEPLOY_SEED = 29

describe('generated services with a sick dependency', () => {
  it.each([HEDGING_SEED, DEPLOY_SEED])('keep answering unrelated calls (seed %i)', async (seed) => {
    const result = await runSeed(RECOMMENDED, seed)

    expect(invalidComparisons(result)).toEqual([])
    expect(missedTargets([result]), `reproduce with: npm run sim -- app --dependencies ${seed}`).toEqual([])
    expect(compare(result, 'idempotent in a deploy').failed).toBe(0)
  })

  // The next test checks the simulation itself, and not the working tree.
  if (!IS_RELEASE_SUITE) return

  it('miss both targets in a faulty build whose services share one retry budget', async () => {
    const from = 'tryTake(service: string, now: number): boolean {'
    const { shoal } = await importFaultyBuild({ file: 'rpc/calls/retry-budget.ts', from, to: `${from} service = '';` })
    const result = await runSeed({ shoal, usesRemedies: true, failFastAfter: undefined }, HEDGING_SEED)

    expect(invalidComparisons(result)).toEqual([])
    expect(missedTargets([result])).toHaveLength(2)
  })
})
