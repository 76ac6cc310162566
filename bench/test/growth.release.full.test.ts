/** Tests the scenario of the `growth` suite on a small simulated cluster. */
import { expect, it } from 'vitest'
import { runGrowth } from '../scenarios/growth.ts'

it('times the loss of a third of the hosts for each survivor, and does not count the lost hosts as false deaths', () => {
  const parts = { lifeCycles: 0, kills: 0, failureDetection: true, partition: false, coldStart: false }
  const { spreads, falseDeaths } = runGrowth({ nodes: 12, lossRate: 0, seed: 1, ...parts })
  const times = spreads.find(({ event }) => event === 'a third of the hosts unreachable: dead')?.times
  // A host that refused connections would be declared dead sooner.
  expect(times).toEqual(Array.from({ length: 8 }, () => expect.toSatisfy((ms) => ms > 2_000)))
  expect(falseDeaths).toBe(0)
})
