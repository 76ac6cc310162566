/** `UDP_BLOCKED` must point to a blocked port, and not to a busy node or a lossy network. */
import { expect, it } from 'vitest'
import { cases, IS_FULL_SUITE, itInFullSuite, seeds } from '../../support/suite-size.ts'
import { blockUdp, reportsUnder, WITHOUT_BLOCK } from './udp-blocked-scenario.ts'

/** The `local` profile has the shortest probe timeout and only one relay. Two nodes have no relay at all. */
const options = { profile: 'local' } as const
const SETUPS = cases([2], [5]).flatMap((size) => seeds(3).map((seed) => ({ seed, size, options })))
const CONDITIONS = Object.entries(WITHOUT_BLOCK).filter(([name]) => IS_FULL_SUITE || name.includes('backlog'))

it.each(CONDITIONS)('UDP is not reported as blocked with %s', async (_, condition) => {
  for (const setup of SETUPS) expect(await reportsUnder(condition, setup), JSON.stringify(setup)).toEqual([])
})

itInFullSuite('UDP is not reported as blocked during a mass start', async () => {
  const reports = await reportsUnder(
    async ({ net, start }) => {
      await Promise.all(Array.from({ length: 30 }, start))
      await net.advance(10_000)
    },
    { seed: 1, size: 1 },
  )
  expect(reports).toEqual([])
})

it('a node that receives no UDP is reported within 6 s, and once by each other node', async () => {
  for (const setup of SETUPS) {
    const reports = (await reportsUnder(blockUdp, setup)).filter(({ by }) => by !== 'n0')
    expect(reports.map(({ by, member }) => `${by} ${member}`).sort()).toEqual(
      Array.from({ length: setup.size - 1 }, (_, index) => `n${index + 1} n0`),
    )
    expect(reports[0]?.afterMs).toBeLessThan(6_000)
  }
})
