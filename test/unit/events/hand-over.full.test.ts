/** The hand-over of events at the size limits, which needs too much memory for the fast suite. */
import { expect, it } from 'vitest'
import { createTestNetwork } from '../../../src/testing/index.ts'

it('a leaving publisher spreads the largest events over several nodes if one node reaches its limit', async () => {
  await using net = createTestNetwork()
  const [shop, b, c] = [await net.node(), await net.node(), await net.node()]
  for (const node of [shop, b, c]) node.on('fault', () => {})
  const subscription = await c.subscribe('file', () => {}, { group: 'scan', retries: 1 })
  await net.settled()
  await net.run(subscription.stop())
  await net.settled()
  const file = new Uint8Array(16 * 1024 * 1024)
  const headers = { large: 'x'.repeat(16_000) }
  for (const node of [shop, shop, b, b]) await net.run(node.publish('file', file, { headers }))
  await net.run(shop.shutdown({ drain: 0 }))
  expect([shop, b, c].map((node) => node.inspect().events)).toMatchObject([
    { handedOver: 2, lost: 0 },
    { held: 3, adopted: 1 },
    { held: 1, adopted: 1 },
  ])
})
