/** When a node reports that it cannot join any seed. */
import { afterEach, expect, it } from 'vitest'
import type { ShoalNode } from '../../../../src/index.ts'
import { NO_OTHER_NODE, SeedReports } from '../../../../src/membership/seeds/seed.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

const networks: ReturnType<typeof createTestNetwork>[] = []
function newNetwork(): ReturnType<typeof createTestNetwork> {
  const net = createTestNetwork()
  networks.push(net)
  return net
}
afterEach(() => Promise.all(networks.splice(0).map((net) => net.close())))

function faultsOf(node: ShoalNode): Error[] {
  const faults: Error[] = []
  node.on('fault', (fault) => faults.push(fault))
  return faults
}

it('a node with a misspelled cluster name reports JOIN_FAILED once, with the reason', async () => {
  const net = newNetwork()
  const shop = await net.node({ name: 'shop' })
  const lost = await net.node({ name: 'lost', cluster: 'tets', seeds: [shop] })
  const faults = faultsOf(lost)
  await net.advance(4_000)
  expect(faults).toEqual([])
  await net.advance(40_000)
  expect(faults).toMatchObject([{ code: 'JOIN_FAILED' }])
  for (const words of [shop.address, "another 'cluster'", "'keys'"]) expect(faults[0]?.message).toContain(words)
  const [seed] = lost.inspect().membership.seeds
  expect(seed).toMatchObject({ seed: shop.address, error: expect.stringContaining("another 'cluster'") })
})

it('a node reports JOIN_FAILED again only after it has had a peer', async () => {
  const net = newNetwork()
  const a = await net.node({ name: 'a', seeds: ['b'] })
  const faults = faultsOf(a)
  await net.advance(20_000)
  expect(faults).toMatchObject([{ code: 'JOIN_FAILED' }])
  const b = await net.node({ name: 'b' })
  await net.advance(30_000)
  expect(a.inspect().membership.seeds).toEqual([{ seed: b.address, address: b.address, error: undefined }])
  await net.run(b.leave())
  await net.run(b.close())
  await net.advance(40_000)
  expect(faults).toMatchObject([{ code: 'JOIN_FAILED' }, { code: 'JOIN_FAILED' }])
})

it('a node whose seeds lead only to itself is the first of its cluster and reports nothing', () => {
  const reports = new SeedReports(0)
  const own = [
    { seed: 'balancer:7946', address: '10.0.0.1:7946', error: NO_OTHER_NODE, reason: 'no-other-node' as const },
  ]
  for (let now = 0; now < 100_000; now += 1_000) {
    expect(reports.handleRound(now % 2_000 === 0 ? own : [], true, now)).toBe(false)
  }
  const refused = [...own, { seed: 'b:1', address: '10.0.0.2:1', error: 'ECONNREFUSED' }]
  expect(reports.handleRound(refused, true, 100_000)).toBe(false)
  expect(reports.handleRound(refused, true, 105_000)).toBe(true)
})

it('a failing seed is not reported while the node has live peers', () => {
  const reports = new SeedReports(0)
  const refused = [{ seed: 'b:1', address: '10.0.0.2:1', error: 'ECONNREFUSED' }]
  for (let now = 0; now < 100_000; now += 1_000) expect(reports.handleRound(refused, false, now)).toBe(false)
  expect(reports.last).toEqual(refused)
})
