/** Kills one of ten processes while all processes call each other. */
import { afterEach, expect, it } from 'vitest'
import { PortWatch } from '../../support/network/port-watch.ts'
import { LedgerCluster } from '../../support/nodes/ledger-cluster.ts'
import { until } from '../../support/until.ts'

const VICTIM = 'p4'

let cluster: LedgerCluster | undefined

afterEach(() => cluster?.stop())

it('when one of ten processes is killed, only its in-flight charges fail, as maybe executed, and it gets no more calls', async () => {
  cluster = await LedgerCluster.start({ processes: 10, load: { ofEach: 50, ofClient: 250 }, workMs: 250 })
  const others = cluster.names.filter((name) => name !== VICTIM)
  await cluster.startLoad()
  const losses = await cluster.kill(VICTIM)
  const watch = await PortWatch.start(cluster.addressOf(VICTIM))
  try {
    await until('the survivors have tried ten connections', () => watch.connections >= 10, { within: 60_000 })
  } finally {
    watch.stop()
  }
  await cluster.untilDead(VICTIM)
  await cluster.untilAnswers(others)
  const lost = await losses()
  const { failures, duplicates, ...account } = await cluster.settle()

  expect(lost).toHaveLength(10)
  expect(lost.filter(({ lostAt, lateCalls }) => lostAt === undefined || lateCalls > 0)).toEqual([])
  expect(failures.length, 'a call was under way on the victim, so that the rule was put to the test').toBeGreaterThan(0)
  expect(failures.filter((failure) => !LedgerCluster.isLossOn(VICTIM, failure))).toEqual([])
  expect(duplicates.filter((id) => id.startsWith('charge/'))).toEqual([])
  expect(account.calls).toBeGreaterThanOrEqual(500)
})
