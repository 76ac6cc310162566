/** Tests the findings of `doctor` long after an incident, in virtual time. */
import { describe, expect, it } from 'vitest'
import { createTestNetwork } from '../../../../src/testing/index.ts'
import { lines, provider, runChecks } from '../../../support/cli/doctor-simulation.ts'

describe('the deaths check', () => {
  it('prints only a note after 15 minutes, while a service without any instance still fails', async () => {
    await using net = createTestNetwork()
    const web = await net.node({ name: 'web' })
    const [users, other] = [await provider(net, 'users-1'), await net.node({ name: 'other' })]
    await net.settled()
    for (const node of [users, other]) net.crash(node)
    await net.advance(60_000)
    expect(await runChecks(net, web)).toContainEqual(expect.stringMatching("FAIL deaths: 'other' died"))
    await net.advance(15 * 60_000)
    expect(await runChecks(net, web)).toEqual(
      lines(
        "note deaths: died earlier: .*'other'",
        "FAIL services: no instance of 'users' is running: 'users-1' died 15 min ago",
      ),
    )
  })
})
