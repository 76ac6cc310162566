/** The simulation of `new-subscriptions.test.ts`, with more seeds. */
import { expect, it } from 'vitest'
import { checkLogins, simulateLogins } from '../../sim/events/new-subscriptions.ts'
import { longerForRelease } from '../../support/suite-size.ts'

it.each(Array.from({ length: longerForRelease(2, 6) }, (_, n) => n + 2))(
  'no new subscription misses silently (seed %d)',
  async (seed) => {
    expect(checkLogins(await simulateLogins(seed))).toEqual([])
  },
)
