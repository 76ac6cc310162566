/** Tests a rolling restart of ten processes under load. */
import { afterEach, expect, it } from 'vitest'
import { LedgerCluster } from '../../support/nodes/ledger-cluster.ts'

let cluster: LedgerCluster | undefined

afterEach(() => cluster?.stop())

it('ten processes are restarted one after the other under load: no call fails and no charge runs twice', async () => {
  cluster = await LedgerCluster.start({ processes: 10, load: { ofEach: 50, ofClient: 250 }, workMs: 250 })
  await cluster.startLoad()
  for (const [index, name] of cluster.names.entries()) {
    expect(await cluster.restart(name, { callsOn: index % 2 === 1, samePorts: index % 3 !== 0 })).toBe('SIGTERM')
    await cluster.untilAnswers([name])
  }
  const { failures, duplicateCharges, chargesExecuted, ...account } = await cluster.settle()
  process.stdout.write(`restarted under load: ${JSON.stringify(account)}\n`)
  expect({ failures, duplicateCharges }).toEqual({ failures: [], duplicateCharges: [] })
  expect(chargesExecuted).toBe(account.charges)
  expect(account.calls).toBeGreaterThanOrEqual(500)
})
