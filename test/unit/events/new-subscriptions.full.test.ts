/** The simulation of `new-subscriptions.test.ts`, with more seeds. */
import { afterAll, expect, it } from 'vitest'
import { assertBothKinds, noNodes } from '../../sim/defaults-choice.js'
import { checkLogins, simulateLogins } from '../../sim/events/new-subscriptions.js'
import { longerForRelease } from '../../support/suite-size.js'

const nodes = noNodes()
afterAll(() => assertBothKinds(nodes))

it.each(Array.from({ length: longerForRelease(2, 6) }, (_, n) => n + 2))(
  'no new subscription misses silently (seed %d)',
  async (seed) => {
    expect(checkLogins(await simulateLogins(seed, (kind) => nodes[kind]++))).toEqual([])
  },
)
