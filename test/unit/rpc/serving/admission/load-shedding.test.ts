/** Adaptive load shedding for handlers that queue for a resource, and limits of single methods. In virtual time. */
import { afterEach, describe, expect, it } from 'vitest'
import { defineService, method } from '../../../../../src/index.ts'
import { rejection } from '../../../../support/nodes/test-nodes.ts'
import { goodput, sendLoad, shareOf } from '../../../../support/rpc/overload-scene.ts'
import { callers, net, provide, run, send, shedCount, shop, smallPool, start, web } from './load-shedding-scene.ts'

afterEach(() => net.close())

describe('a service whose handlers wait for a pool with a capacity of 40 calls a second', () => {
  it.each([{ load: 3, callerCount: 2, obeysSignal: true }])(
    'answers at capacity, refuses the rest as not executed, and recovers: %o',
    async (given) => {
      await start(given.callerCount)
      await provide({ work: smallPool(given.obeysSignal) })
      const forMs = 5_000
      const during = await send({ perSecond: 40 * given.load, forMs })
      expect(goodput(during, 3_000, forMs)).toBeGreaterThan(36)
      expect(shareOf(during, /^(ok|OVERLOADED no)$/)).toBeGreaterThan(0.95)
      expect(shareOf(await send({ perSecond: 20, forMs: 2_000 }), /ok/)).toBe(1)
    },
  )

  it('stops answering with loadShedding off', async () => {
    await start(2, { loadShedding: false })
    await provide({ work: smallPool() })
    const results = await send({ perSecond: 120, forMs: 4_000 })
    expect(goodput(results, 3_000, 4_000)).toBe(0)
    expect(shareOf(results, /OVERLOADED/)).toBe(0)
  })

  it('sheds calls from its own process too', async () => {
    await start(0)
    await provide({ work: smallPool() })
    expect(goodput(await send({ perSecond: 120, forMs: 5_000 }, [shop]), 3_000, 5_000)).toBeGreaterThan(36)
  })

  it('reports its limit and its shed calls in the metrics, and names the limit in the error', async () => {
    await start()
    await provide({ work: smallPool() })
    const load = sendLoad(net, callers, { perSecond: 120, forMs: 3_000, timeout: 1_500 })
    await net.advance(2_900)
    const error = await net.run(rejection(web.callCb('shop', 'work', [], { timeout: 100 })))
    expect(error).toMatchObject({ code: 'OVERLOADED', executed: 'no', limit: 'adaptive' })
    const metrics = shop.metrics()
    expect(metrics).toMatch(/^shoal_rpc_server_concurrency_limit\{rpc_method="shop\/work"\} [2-5]\d$/m)
    expect(metrics).toMatch(/^shoal_rpc_server_shed_calls_total\{shoal_service="shop"\} [1-9]/m)
    await run(load)
    await net.advance(5_000)
    expect(shop.inspect().rpc.handlers.adaptiveLimits).toEqual({})
  })
})

describe('a healthy service is never throttled', () => {
  it('by one caller whose timeout is unreasonably short', async () => {
    await start()
    await provide({ work: smallPool() })
    // Twenty workers keep a queue of half a second in the pool, far below their timeout.
    const queuedAtCaller: number[] = []
    const worker = async (): Promise<void> => {
      for (let count = 0; count < 8; count++) {
        await web.callCb('shop', 'work', [], { timeout: 5_000 })
        queuedAtCaller.push(web.inspect().rpc.waitingForPlace)
      }
    }
    const hasty = sendLoad(net, callers.slice(1), { perSecond: 10, forMs: 4_000, timeout: 60 })
    await run(Promise.all([hasty, ...Array.from({ length: 20 }, worker)]))
    expect(shedCount()).toBeGreaterThan(0)
    expect(new Set(queuedAtCaller)).toEqual(new Set([0]))
  })
})

describe('maxInFlight of a method', () => {
  const Shop = defineService(
    'shop',
    { version: '1.0.0' },
    { get: method(), hold: method(), export: method({ maxInFlight: 2 }) },
  )
  const exports = { running: 0, peak: 0, done: 0 }

  async function provideShop(): Promise<void> {
    await start()
    Object.assign(exports, { running: 0, peak: 0, done: 0 })
    const exportAll = async (): Promise<void> => {
      exports.peak = Math.max(exports.peak, ++exports.running)
      await net.sleep(1_000)
      exports.running--
      exports.done++
    }
    await net.run(
      shop.provide(
        Shop,
        { get: () => net.sleep(1), hold: () => net.sleep(1_000), export: exportAll },
        { maxInFlight: 4 },
      ),
    )
    await net.settled()
  }

  it.each(['another node', 'the same process'])('keeps slow calls from starving quick ones from %s', async (from) => {
    await provideShop()
    const caller = from === 'another node' ? web : shop
    const slow = Promise.all(Array.from({ length: 10 }, () => caller.callCb(Shop, 'export', [])))
    const gets = await send({ perSecond: 10, forMs: 4_000, method: 'get' }, [caller])
    expect(Math.max(...gets.map(({ ms }) => ms))).toBeLessThan(20)
    await run(slow)
    expect(exports).toEqual({ running: 0, peak: 2, done: 10 })
  })

  it('queues one-way calls instead of dropping them', async () => {
    await provideShop()
    await run(Promise.all(Array.from({ length: 6 }, () => web.callCb(Shop, 'export', [], { timeout: 0 }))))
    await net.advance(3_500)
    expect(exports).toEqual({ running: 0, peak: 2, done: 6 })
  })

  it('runs all one-way calls when some wait for the limit of the method and others for that of the service', async () => {
    await provideShop()
    for (let count = 0; count < 24; count++)
      void web.callCb(Shop, count % 3 === 0 ? 'export' : 'hold', [], { timeout: 0 })
    await net.advance(10_000)
    expect(exports.done).toBe(8)
    expect(shop.inspect().rpc.handlers.served).toBe(24)
  })

  it('answers quick calls again after the limit of the whole service was reached for a moment', async () => {
    await provideShop()
    const spike = Array.from({ length: 6 }, () => web.callCb(Shop, 'hold', []))
    const slow = Array.from({ length: 12 }, () => web.callCb(Shop, 'export', []))
    await net.advance(2_500)
    const gets = await send({ perSecond: 10, forMs: 1_000, method: 'get' }, [web])
    expect(Math.max(...gets.map(({ ms }) => ms))).toBeLessThan(20)
    await run(Promise.all([...spike, ...slow]))
  })

  it('refuses a call that gets no slot in time, and names the limit', async () => {
    await provideShop()
    const running = [1, 2].map(() => web.callCb(Shop, 'export', []))
    const error = await run(rejection(web.callCb(Shop, 'export', [], { timeout: 500 })))
    expect(error).toMatchObject({ code: 'OVERLOADED', executed: 'no', limit: 'method' })
    expect(String(error)).toContain('concurrency limit (maxInFlight) of 2 calls for shop.export')
    await run(Promise.all(running))
  })
})
