/** No single instance, and no single slow call, can draw the calls away from healthy instances. */
import { describe, expect, it } from 'vitest'
import { seededRandom } from '../../../../src/base/random.ts'
import { RpcError } from '../../../../src/index.ts'
import { cluster, FAILED, fail, share } from '../../../support/rpc/shop-cluster.ts'

describe('a broken instance that answers at once', () => {
  it.each([40, 4])('gets about its third of the calls, with one call every %i ms', async (everyMs) => {
    await using shop = await cluster(['a1', 'a2', 'a3'], { hasZones: false })
    shop.work = (node) => (node === 'a1' ? undefined : shop.net.sleep(60))
    await shop.traffic({ ms: 500, everyMs })
    expect(share(await shop.traffic({ ms: 300 * everyMs, everyMs }), 'a1')).toBeLessThan(0.42)
  })

  it('in another zone does not draw calls out of a healthy zone', async () => {
    await using shop = await cluster(['a1', 'a2', 'b1', 'b2'])
    shop.work = (node) => (node === 'b1' ? undefined : shop.net.sleep(60))
    await shop.traffic({ ms: 3_000, everyMs: 20 })
    expect(share(await shop.traffic({ ms: 4_000, everyMs: 20 }), 'a')).toBeGreaterThan(0.95)
  })
})

it('sends most calls to the one fast instance if the majority has become slow', async () => {
  await using shop = await cluster(['a1', 'a2', 'a3'], { hasZones: false })
  await shop.traffic({ ms: 1_000 })
  shop.work = (node) => shop.net.sleep(node === 'a1' ? 10 : 2_000)
  expect(share(await shop.traffic({ ms: 4_000, everyMs: 20 }), 'a1')).toBeGreaterThan(0.9)
})

it.each([0.05, 0.2, 0.5])('keeps calls in their zone if a share of %d of all calls is slow', async (slowShare) => {
  await using shop = await cluster(['a1', 'a2', 'b1', 'b2'])
  const random = seededRandom(1)
  shop.work = () => shop.net.sleep(random() < slowShare ? 500 : 2)
  expect(share(await shop.traffic({ ms: 12_000, everyMs: 20 }), 'a')).toBeGreaterThan(0.93)
})

it('keeps calls in their zone while one of its two instances refuses them', async () => {
  await using shop = await cluster(['a1', 'a2', 'b1', 'b2'])
  shop.work = (node) => {
    if (node === 'a1') throw new RpcError('UNAVAILABLE', 'no database', { executed: 'no' })
  }
  expect(await shop.traffic({ ms: 3_000 })).toEqual(Array(60).fill('a2'))
})

describe('a call that works on the local instance', () => {
  const faults = { fails: fail, hangs: () => new Promise(() => {}), 'returns a function': () => () => {} }
  it.each(Object.entries(faults))('survives being a probe of an instance that %s', async (_fault, broken) => {
    await using shop = await cluster(['a0'])
    const probed: number[] = []
    const get = () => {
      probed.push(1)
      return broken()
    }
    await shop.net.run((await shop.start('a1')).provide('shop', { get }))
    await shop.net.settled()
    shop.work = () => shop.net.sleep(50)
    expect(share(await shop.traffic({ ms: 3_000 }), 'a0')).toBe(1)
    expect(probed).toEqual([])
    const startedAt = shop.net.now()
    expect(share(await shop.traffic({ ms: 3_000, options: { idempotent: true } }), FAILED)).toBe(0)
    expect(shop.net.now() - startedAt).toBeLessThan(3_500)
    expect(probed.length).toBeGreaterThan(0)
  })

  it.each([150, 199, 250])('runs once on the local instance after a probe that fails in %i ms', async (ms) => {
    await using shop = await cluster(['a0', 'a1'])
    const runs: string[] = []
    shop.work = async (node) => {
      runs.push(node)
      await shop.net.sleep(node === 'a0' ? 50 : ms)
      if (node === 'a1') fail()
    }
    const answers = await shop.traffic({ ms: 3_000, options: { idempotent: true } })
    expect(answers).toEqual(Array(60).fill('a0'))
    expect(runs.filter((node) => node === 'a0')).toHaveLength(60)
    expect(runs).toContain('a1')
  })

  it('stays local if its arguments cannot be sent, even while the local instance is slow', async () => {
    await using shop = await cluster(['a0', 'a1'], { local: 'reference' })
    await shop.traffic({ ms: 500 })
    shop.work = (node) => shop.net.sleep(node === 'a0' ? 1_000 : 10)
    expect(share(await shop.traffic({ ms: 3_000 }), 'a1')).toBeGreaterThan(0.5)
    for (let i = 0; i < 5; i++) expect(await shop.net.run(shop.caller.callCb('shop', 'get', [() => {}]))).toBe('a0')
  })
})
