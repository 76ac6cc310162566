/** Runs the first seeds of the simulation of lost events and one-way calls. `npm run sim -- losses 1 500` runs more. */

import { afterAll, expect, it } from 'vitest'
import { IS_FULL_SUITE, seeds } from '../../support/suite-size.ts'
import { checkHistory } from './losses-ledger.ts'
import { simulateLosses } from './losses-scenario.ts'

const reached = new Set<string>()

/** In these seeds, a clean deploy sends an event to a subscriber that is just closing. */
const CLOSING_SUBSCRIBER = [1_317, 2_380]

it.each([...seeds(30, 2), ...CLOSING_SUBSCRIBER])(
  'accounts for every event and one-way call (seed %d)',
  { timeout: 120_000 },
  async (seed) => {
    const { problems, outcomes } = checkHistory(await simulateLosses(seed))
    expect(problems).toEqual([])
    for (const outcome of Object.keys(outcomes)) reached.add(outcome)
  },
)

afterAll(() => {
  // Guards against a sweep that passes only because nothing was lost.
  expect(reached).toContain('queued cut off')
  if (!IS_FULL_SUITE) return
  for (const kind of ['broadcast', 'group', 'balanced', 'queued'])
    for (const outcome of ['undelivered', 'failed', 'cut off']) expect(reached).toContain(`${kind} ${outcome}`)
  expect(reached).toContain('retried dead letter')
})
