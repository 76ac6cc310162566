/** The result of `publish` when the publisher's own node needs over a second to accept a burst of events. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork

beforeEach(() => {
  net = createTestNetwork({ seed: 1 })
})
afterEach(() => net.close())

/** Publishes 30 events at once, and lets the subscriber on the same node accept the event `n` after `delayOf(n)` ms. */
async function burst(delayOf: (n: number) => number): Promise<{ counts: number[]; ms: number }> {
  let calls = 0
  const node = await net.node({
    name: 'mailer',
    useOutgoing: [(_call, next) => net.sleep(delayOf(calls++)).then(next)],
  })
  await node.subscribe('mail', () => {})
  await net.settled()
  const startedAt = net.now()
  const counts = await net.run(Promise.all(Array.from({ length: 30 }, (_, n) => node.publish('mail', { n }))))
  return { counts, ms: net.now() - startedAt }
}

it('counts every event as accepted while the node keeps accepting events', async () => {
  const { counts } = await burst((n) => 100 * n)
  expect(counts).toEqual(Array(30).fill(1))
})

it('stops waiting one second after the node has accepted its last event', async () => {
  const { counts, ms } = await burst((n) => (n < 20 ? 100 * n : 20_000))
  expect(counts).toEqual([...Array(20).fill(1), ...Array(10).fill(0)])
  expect(ms).toBeGreaterThanOrEqual(2_900)
  expect(ms).toBeLessThan(3_000)
})

it('waits only one second for a slow event while the node accepts later events', async () => {
  let calls = 0
  const node = await net.node({
    name: 'mailer',
    useOutgoing: [(_call, next) => (calls++ === 0 ? net.sleep(20_000).then(next) : next())],
  })
  await node.subscribe('mail', () => {})
  await net.settled()
  const startedAt = net.now()
  const slow = node.publish('mail', 'slow').then(() => net.now() - startedAt)
  for (let n = 0; n < 30; n++) {
    await net.run(net.sleep(100))
    await net.run(node.publish('mail', n))
  }
  expect(await net.run(slow)).toBeCloseTo(1_000, -1)
})
