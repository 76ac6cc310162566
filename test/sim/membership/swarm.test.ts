import { expect, it } from 'vitest'
import { sweep } from './sweep.ts'

// `sweep.release.full.test.ts` runs 1,000 seeds, and also requires that every fault and transition occurs.
it('8 nodes keep every invariant under a random mixture of faults and converge afterwards', () => {
  expect(sweep({ scenario: 'swarm', nodes: 8, loss: 0, firstSeed: 81, seeds: 4 }).violations).toEqual([])
})
