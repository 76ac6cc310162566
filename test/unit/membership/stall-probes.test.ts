/** The driver does not count a stall of its own process against the member that it is probing. Runs in virtual time. */
import { expect, it } from 'vitest'
import { seededRandom } from '../../../src/base/random.ts'
import { Membership } from '../../../src/membership/index.ts'
import { MemoryHost } from '../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../src/testing/virtual-time.ts'

it('a node that stalls during a probe suspects nobody, and its local health score rises', async () => {
  const pace = new VirtualTime()
  // The round trip is longer than the gossip interval, so the node's timer fires before the ack arrives.
  const network = new MemoryNetwork(
    pace.clock,
    new SimulatedLinks({ latencyMs: 200, jitterMs: 0, loss: 0 }, seededRandom(1)),
  )
  const hosts = new Map<string, MemoryHost>()
  const events: string[] = []
  let stalledMs = 0
  const start = async (name: string, ip: string, offsetMs: () => number): Promise<Membership> => {
    const clock = { ...pace.clock, monotonicMs: () => pace.clock.monotonicMs() + offsetMs() }
    const starting = Membership.start({
      name,
      cluster: 'test',
      bind: `${ip}:7946`,
      tuning: { probeIntervalMs: 1_000, probeTimeoutMs: 500, gossipIntervalMs: 100 },
      runtime: { clock, random: seededRandom(1), sockets: new MemoryHost(network, hosts, ip) },
      onEvent: ({ type }) => events.push(type),
    })
    await pace.advance(1)
    return starting
  }
  const a = await start('a', '10.0.0.1', () => stalledMs)
  const b = await start('b', '10.0.0.2', () => 0)
  void a.join([b.address])
  await pace.advance(10_000)
  expect([a.member('b')?.state, a.stats().healthScore]).toEqual(['alive', 0])

  let healthScoreMax = 0
  // The stalls start at different offsets in the probe interval, so that some of them interrupt a probe.
  for (let stall = 0; stall < 10; stall++) {
    a.setTags({ stall: String(stall) })
    stalledMs += 9_000
    for (let step = 0; step < 53; step++) {
      await pace.advance(100)
      healthScoreMax = Math.max(healthScoreMax, a.stats().healthScore)
    }
  }
  void Promise.all([a.close(), b.close()])
  await pace.advance(1)
  pace.close()
  expect(events.filter((type) => type === 'suspect' || type === 'dead')).toEqual([])
  expect(healthScoreMax).toBeGreaterThan(0)
})
