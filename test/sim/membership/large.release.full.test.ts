import { expect, it } from 'vitest'
import { sweep } from './sweep.ts'

it('250 nodes converge from one seed and notice every leave', () => {
  expect(sweep({ scenario: 'leave', nodes: 250, loss: 0, firstSeed: 1, seeds: 1 })).toEqual({
    violations: [],
    missing: [],
  })
})
