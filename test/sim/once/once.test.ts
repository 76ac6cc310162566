/** Two seeds of the `shoal/once` simulation. `once.full.test.ts` runs more. */
import { expect, it } from 'vitest'
import { simulateOnce } from './once-scenario.ts'

it('finishes or reports each job while a rolling deploy aborts runs', async () => {
  const { problems, counts } = await simulateOnce(79)
  expect(problems).toEqual([])
  expect(Math.min(counts.deploy, counts.aborted)).toBeGreaterThan(0)
})

it('starts no job on a node that is partitioned from its quorum while it confirms the lease', async () => {
  const { problems, counts } = await simulateOnce(8)
  expect(problems).toEqual([])
  expect(counts.cutConfirmations).toBeGreaterThan(0)
})
