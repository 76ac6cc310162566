/** Suspends one of three processes for 25 s while all processes call each other. */
import { afterEach, expect, it } from 'vitest'
import { Ledger } from '../../support/nodes/ledger.ts'
import { LedgerCluster } from '../../support/nodes/ledger-cluster.ts'
import { pause } from '../../support/until.ts'

const VICTIM = 'p1'
const STOPPED_MS = 25_000

let cluster: LedgerCluster | undefined

afterEach(() => cluster?.stop())

it('a process that is suspended for 25 s is not declared dead, no call fails, and no charge runs twice', async () => {
  cluster = await LedgerCluster.start({
    processes: 3,
    load: { ofEach: 20, ofClient: 200 },
    workMs: 20,
    timeoutMs: 60_000,
  })
  const deaths: string[] = []
  cluster.client.on('member', ({ type, member }) => {
    if (type === 'dead') deaths.push(member.name)
  })
  await cluster.startLoad()
  cluster.process(VICTIM).pause()
  const options = { nodes: [VICTIM, 'p0'], timeout: 60_000 }
  const read = cluster.client.callCb(Ledger, 'read', ['read/first', 20], options)
  const charge = cluster.client.callCb(Ledger, 'charge', ['charge/first', 20], options)
  await pause(STOPPED_MS)
  const seen = cluster.client.members().find(({ name }) => name === VICTIM)
  expect(await Promise.race([read, charge]), 'the read moved on').toBe('p0')
  cluster.process(VICTIM).resume()
  expect(await charge, 'the charge waited').toBe(VICTIM)
  await cluster.untilAnswers(cluster.names)
  for (const process of cluster.running) {
    const { members } = await process.request('heard')
    deaths.push(...members.filter(({ type }) => type === 'dead').map(({ name }) => `${name} to ${process.name}`))
  }
  const { failures, duplicates, ...account } = await cluster.settle()
  const figures = { deaths, failed: failures.length, readsMadeTwice: duplicates.length, ...account }
  process.stdout.write(`stopped under load: ${JSON.stringify(figures)}\n`)

  expect(seen).toMatchObject({ state: 'suspect', busy: true })
  expect(deaths).toEqual([])
  expect(failures).toEqual([])
  expect(duplicates.filter((id) => id.startsWith('charge/'))).toEqual([])
  expect(account.executionsMax).toBeLessThanOrEqual(2)
})
