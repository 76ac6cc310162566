/** The seed logic classifies a failed join by its `reason`, whatever its message says. */
import { expect, it } from 'vitest'
import { PendingJoins } from '../../../../src/membership/pending-joins.ts'
import { absentSeeds, NO_OTHER_NODE, SeedReports } from '../../../../src/membership/seeds/seed.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

const SEED = { seed: 'a:1', address: '10.0.0.1:1' }

it('reports no-reply for a seed that accepts the connection and does not answer', async () => {
  const net = createTestNetwork()
  const seed = await net.node({ name: 'seed' })
  const node = await net.node({ name: 'node', seeds: [] })
  net.freeze(seed)
  const first = await net.run(node.join([seed.address]))
  const whileLate = await net.run(node.join([seed.address]))
  await net.close()
  expect([...first, ...whileLate]).toMatchObject([{ reason: 'no-reply' }, { reason: 'no-reply' }])
})

it('reports no-other-node for a seed that answers without bringing another member', async () => {
  const joins = new PendingJoins()
  const driver = { input: (run: (swim: object, now: number) => void) => run({ join: () => 7 }, 0) }
  const joined = new Promise((resolve) => joins.start(driver as never, { host: '10.0.0.1', port: 1 }, resolve))
  joins.settle({ type: 'joined', id: 7, error: undefined }, 0, 0)
  expect(await joined).toEqual({ error: NO_OTHER_NODE, reason: 'no-other-node' })
})

it.each([
  [{ error: 'any text', reason: 'no-reply' }, 60_000],
  [{ error: 'any text', reason: 'no-other-node' }, 0],
  [{ error: NO_OTHER_NODE }, 5_000],
] as const)('a lone node whose seed fails with %o waits %i ms for the seed', (failure, graceMs) => {
  const reports = new SeedReports(0)
  reports.handleRound([{ ...SEED, ...failure }], true, 0)
  expect(reports.graceMs(0)).toBe(graceMs)
})

it('does not treat a slow seed as absent', () => {
  expect(absentSeeds([{ ...SEED, error: 'any text', reason: 'no-reply' }])).toEqual([])
  expect(absentSeeds([{ ...SEED, error: 'any text' }])).toEqual([{ host: '10.0.0.1', port: 1 }])
})
