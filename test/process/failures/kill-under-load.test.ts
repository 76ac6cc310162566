/**
 * Kills one of three processes under load. Periodic probes are slowed down so much that the nodes can react only to the
 * broken connections. The full suite has a version with ten processes.
 */
import { setImmediate } from 'node:timers/promises'
import { afterEach, expect, it } from 'vitest'
import { PortWatch } from '../../support/network/port-watch.ts'
import { Ledger } from '../../support/nodes/ledger.ts'
import { LedgerCluster } from '../../support/nodes/ledger-cluster.ts'
import { until } from '../../support/until.ts'

const VICTIM = 'p1'
/** With these settings, a periodic probe would reach the victim only once in a minute or two. */
const SLOW = { probeIntervalMs: 60_000, probeTimeoutMs: 200, pushPullIntervalMs: 3_600_000 }

let cluster: LedgerCluster | undefined

afterEach(() => cluster?.stop())

it('after its connections break, a killed process gets no more calls and is probed without waiting for the probe interval', async () => {
  cluster = await LedgerCluster.start({
    processes: 3,
    load: { ofEach: 50, ofClient: 100 },
    workMs: 250,
    options: { profile: 'local', tuning: SLOW, recheckInterval: 0 },
  })
  await cluster.startLoad()
  const losses = await cluster.kill(VICTIM)
  // An unanswered UDP probe falls back to TCP, so each probe shows up as a connection.
  const watch = await PortWatch.start(cluster.addressOf(VICTIM))
  try {
    await until('all three others have probed it', () => watch.connections >= 3, { within: 20_000 })
  } finally {
    watch.stop()
  }
  await cluster.untilAnswers(['p0', 'p2'])
  const lost = await losses()
  const { failures, duplicates } = await cluster.settle()

  expect(lost).toHaveLength(3)
  expect(lost.filter(({ lostAt, lateCalls }) => lostAt === undefined || lateCalls > 0)).toEqual([])
  expect(failures.length, 'a call was under way on the victim, so that the rule was put to the test').toBeGreaterThan(0)
  expect(failures.filter((failure) => !LedgerCluster.isLossOn(VICTIM, failure))).toEqual([])
  expect(duplicates.filter((id) => id.startsWith('charge/'))).toEqual([])
})

it('a caller that was idle when the connection broke sends no call to the killed process', async () => {
  // Membership declares the process dead a few milliseconds after the break. On a busy machine the caller can learn of
  // both in the same turn of its event loop, and the scenario is then set up again.
  await until(
    'the caller notices the break before the death',
    async () => {
      await cluster?.stop()
      cluster = await LedgerCluster.start({
        processes: 3,
        load: { ofEach: 0, ofClient: 0 },
        workMs: 0,
        options: { profile: 'local', tuning: SLOW, recheckInterval: 0 },
      })
      const { client, names } = cluster
      for (const name of names) await client.callCb(Ledger, 'charge', [`first/${name}`, 0], { nodes: [name] })
      const peer = () => client.inspect().rpc.peers.peers.filter(({ node }) => node === VICTIM)
      void cluster.process(VICTIM).kill()
      while (peer().some(({ connections }) => connections.length > 0)) await setImmediate()
      if (!client.getNodes(Ledger).includes(VICTIM)) return false
      const before = peer().length === 0 ? 0 : 1
      const calls = Array.from({ length: 20 }, (_, i) => client.callCb(Ledger, 'charge', [`then/${i}`, 0]))
      expect(await Promise.all(calls)).not.toContain(VICTIM)
      expect(peer().reduce((calls, each) => calls + each.calls, 0)).toBeLessThanOrEqual(before)
      return true
    },
    { within: 120_000 },
  )
})
