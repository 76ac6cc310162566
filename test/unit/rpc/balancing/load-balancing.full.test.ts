/** When the default load balancer moves calls away from a preferred zone or local instance, and when it moves them back. */
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { defineService, method } from '../../../../src/index.ts'
import { cluster, FAILED, fail, share } from '../../../support/rpc/shop-cluster.ts'

describe.each([
  { preferred: 'zone', instances: ['a1', 'a2', 'b1', 'b2'], prefix: 'a' },
  { preferred: 'local instance', instances: ['a0', 'a1', 'b1'], prefix: 'a0' },
  { preferred: 'local instance and its zone', instances: ['a0', 'a1', 'b1', 'b2'], prefix: 'a' },
])('the preferred $preferred', ({ instances, prefix }) => {
  it.each(['is slow', 'fails'])('loses its calls while it %s, and gets them back after it recovers', async (fault) => {
    await using shop = await cluster(instances)
    const healthy = shop.work
    expect(share(await shop.traffic({ ms: 2_000 }), prefix)).toBe(1)

    const broken = fault === 'fails' ? fail : () => shop.net.sleep(1_500)
    shop.work = (node, ...rest) => (node.startsWith(prefix) ? broken() : healthy(node, ...rest))
    await shop.traffic({ ms: 5_000 })
    const during = await shop.traffic({ ms: 5_000 })
    expect(share(during, prefix) + share(during, FAILED)).toBeLessThanOrEqual(fault === 'fails' ? 0.05 : 0.1)

    shop.work = healthy
    await shop.traffic({ ms: 31_000, everyMs: 1_000 })
    expect(share(await shop.traffic({ ms: 2_000 }), prefix)).toBe(1)
  })

  it('loses most idempotent calls if it is slow from the first call on', async () => {
    await using shop = await cluster(instances)
    shop.work = (node) => shop.net.sleep(node.startsWith(prefix) ? 500 : 10)
    const options = { idempotent: true }
    await shop.traffic({ ms: 6_000, options })
    expect(share(await shop.traffic({ ms: 4_000, options }), prefix)).toBeLessThanOrEqual(0.15)
  })

  it('keeps nearly all calls if every instance is equally slow', async () => {
    await using shop = await cluster(instances)
    shop.work = () => shop.net.sleep(500)
    expect(share(await shop.traffic({ ms: 10_000 }), prefix)).toBeGreaterThanOrEqual(0.95)
  })

  it('keeps nearly all calls if some methods fail on every instance', async () => {
    await using shop = await cluster(instances)
    const served: string[] = []
    shop.work = (node, name) => {
      served.push(node)
      if (name !== 'get') fail()
    }
    await shop.traffic({ ms: 6_000, methods: ['put', 'move'] })
    expect(share(served.slice(-60), prefix)).toBeGreaterThanOrEqual(0.9)
    expect(share(await shop.traffic({ ms: 500 }), prefix)).toBe(1)
  })

  it('keeps its calls if it answers with errors that the contract lists', async () => {
    const errors = { SOLD_OUT: z.undefined() }
    const Shop = defineService('shop', { version: '1.0.0', versions: 'any', errors }, { get: method() })
    await using shop = await cluster(instances)
    const served: string[] = []
    shop.work = (node) => {
      served.push(node)
      if (node.startsWith(prefix)) throw Object.assign(new Error('sold out'), { code: 'SOLD_OUT' })
    }
    for (let i = 0; i < 40; i++) await shop.net.run(shop.caller.callCb(Shop, 'get', []).catch(() => {}))
    expect(share(served, prefix)).toBe(1)
  })
})
