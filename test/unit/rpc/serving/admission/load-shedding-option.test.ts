/** The option `loadShedding` of one service and of one method. In virtual time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { defineService, method, type ProvideOptions } from '../../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../../src/testing/index.ts'
import { pool, sendLoad, shareOf } from '../../../../support/rpc/overload-scene.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
})
afterEach(() => net.close())

/** Sends three times the capacity to `shop.work`, and returns the share of calls that are shed. */
async function shedShare(exempt: 'work' | 'other', options: ProvideOptions = {}): Promise<number> {
  const Shop = defineService(
    'shop',
    { version: '1.0.0' },
    {
      work: method<[], unknown>({ loadShedding: exempt !== 'work' }),
      other: method<[], unknown>({ loadShedding: exempt !== 'other' }),
    },
  )
  const shop = await net.node({ name: 'shop' })
  shop.on('fault', () => {})
  await net.run(shop.provide(Shop, { work: pool(net, 2, () => 50, false), other: () => 0 }, options))
  const load = sendLoad(net, [shop], { perSecond: 120, forMs: 4_000, timeout: 1_500 })
  return shareOf(await net.run(load, { timeout: 60_000 }), /OVERLOADED/)
}

describe('loadShedding: false', () => {
  it('exempts a service', async () => {
    expect(await shedShare('other', { loadShedding: false })).toBe(0)
  })

  it('exempts a method, even if its service has loadShedding: true', async () => {
    expect(await shedShare('work', { loadShedding: true })).toBe(0)
  })

  it('does not exempt the other methods of the service', async () => {
    expect(await shedShare('other')).toBeGreaterThan(0.2)
  })

  it('must be a boolean', async () => {
    const loadShedding = 'no' as never
    expect(() => method({ loadShedding })).toThrow(/loadShedding.*true or false/)
    const shop = await net.node({ name: 'shop' })
    await expect(shop.provide('shop', {}, { loadShedding })).rejects.toThrow(/loadShedding.*true or false/)
  })
})
