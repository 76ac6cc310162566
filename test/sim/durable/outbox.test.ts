/** A few seeds of the simulation of durable events, and its controls. `npm run sim -- outbox 1 300` runs more. */
import { expect, it } from 'vitest'
import { IS_FULL_SUITE, IS_RELEASE_SUITE, itInReleaseSuite, longerForRelease } from '../../support/suite-size.ts'
import { OUTBOX_BUGS, type OutboxBugName } from './outbox-bugs.ts'
import { OUTBOX } from './outbox-scenario.ts'
import { sweep } from './sweep.ts'

// The fast suite runs seed 1. Seed 2 forgets its operations, and seed 3 has an absent group.
const SEEDS = IS_FULL_SUITE ? { from: longerForRelease(2, 1), to: longerForRelease(3, 40) } : { to: 1 }

it('delivers each event in order and applies each operation once, while processes and the store fail', async () => {
  const { problems, totals, missing } = await sweep(OUTBOX, SEEDS)
  expect(problems).toEqual([])
  for (const name of ['crash', 'receipt', 'book: booked', 'book: rejected', 'first delivery'])
    expect(totals[name], name).toBeGreaterThan(0)
  if (IS_RELEASE_SUITE) expect(missing).toEqual([])
})

for (const bug of Object.keys(OUTBOX_BUGS) as OutboxBugName[]) {
  itInReleaseSuite(`catches the planted bug ${bug}`, async () => {
    expect((await sweep(OUTBOX, { to: 20, bug })).problems).toHaveLength(1)
  })
}
