/** A few seeds of the `shoal/keyed` simulation. `npm run sim -- keyed 1 1000` runs more. */
import { expect, it } from 'vitest'
import { itInFullSuite, longerForRelease } from '../../support/suite-size.ts'
import { Counters } from './counters.ts'
import { simulateKeyed } from './scenario.ts'

async function sweep(lastSeed: number): Promise<Counters> {
  const counters = new Counters()
  for (let seed = 1; seed <= lastSeed; seed++)
    expect(await simulateKeyed(seed, counters), `npm run sim -- keyed ${seed}`).toEqual([])
  return counters
}

it('keeps the guarantees of keyed state while saves conflict and fail', async () => {
  const { totals } = await sweep(6)
  for (const name of [
    'conflict',
    'shared save',
    'in doubt, stored',
    'update: rejected',
    'viewer changed node',
    'seed with only load and save',
    'delete: deleted',
    'alarm: updated',
    'alarm set again while two minor versions run',
    'row migrated',
    'newer shape refused',
    'alarm crashed its node',
    'alarm ran after its repair',
    'row purged',
  ])
    expect(totals[name], name).toBeGreaterThan(0)
})

itInFullSuite('keeps the guarantees of keyed state under every kind of fault', async () => {
  expect((await sweep(longerForRelease(60, 100))).missing()).toEqual([])
})
