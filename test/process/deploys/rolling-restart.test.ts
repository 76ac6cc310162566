/** Tests a rolling restart of three processes under load. The full suite has a version with ten processes. */
import { afterEach, expect, it } from 'vitest'
import { LedgerCluster } from '../../support/nodes/ledger-cluster.ts'

/** Long enough for a process to leave, give up waiting for its callers to disconnect, and exit. */
const STALL_MS = 1_500

/** With the local profile, leaving takes a fifth of the time that it takes with the lan profile. */
const LOCAL = { profile: 'local' } as const

let cluster: LedgerCluster | undefined

afterEach(() => cluster?.stop())

it('three processes are restarted one after the other under load: no call fails and no charge runs twice', async () => {
  cluster = await LedgerCluster.start({
    processes: 3,
    load: { ofEach: 150, ofClient: 300 },
    workMs: 250,
    options: LOCAL,
  })
  await cluster.startLoad()
  for (const [index, name] of cluster.names.entries()) {
    expect(await cluster.restart(name, { callsOn: index === 1, samePorts: index === 2 })).toBe('SIGTERM')
    await cluster.untilAnswers([name])
  }
  const { failures, duplicateCharges, charges, chargesExecuted } = await cluster.settle()
  expect({ failures, duplicateCharges }).toEqual({ failures: [], duplicateCharges: [] })
  expect(chargesExecuted).toBe(charges)
})

it('a caller loses no call if its event loop is blocked while an instance leaves and exits', async () => {
  cluster = await LedgerCluster.start({ processes: 3, load: { ofEach: 0, ofClient: 400 }, workMs: 3, options: LOCAL })
  await cluster.startLoad()
  for (const name of ['p0', 'p1']) {
    const ended = cluster.process(name).terminate()
    blockEventLoop(STALL_MS)
    expect(await ended).toBe('SIGTERM')
    await cluster.untilAnswers(['p2'])
  }
  const { failures, duplicateCharges, charges, chargesExecuted } = await cluster.settle()
  expect({ failures, duplicateCharges }).toEqual({ failures: [], duplicateCharges: [] })
  expect(chargesExecuted).toBe(charges)
})

function blockEventLoop(ms: number): void {
  const endAt = performance.now() + ms
  while (performance.now() < endAt);
}
