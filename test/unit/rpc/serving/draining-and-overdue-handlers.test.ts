/** Handlers are notified when their service drains, and handlers that outlive their call eventually lose their slot. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { currentCall, defineService, type ShoalNode, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { rejection } from '../../../support/nodes/test-nodes.ts'

let net: TestNetwork
let web: ShoalNode
let shop: ShoalNode

beforeEach(async () => {
  net = createTestNetwork()
  web = await net.node({ name: 'web' })
  shop = await net.node({ name: 'shop' })
  await net.settled()
})
afterEach(() => net.close())

/** A stream that ends only when its service drains. */
async function* follow(): AsyncGenerator<number> {
  const call = currentCall()
  for (let n = 0; call?.drainSignal.aborted === false; n++) {
    yield n
    await net.sleep(50)
  }
}

async function readAll(node: ShoalNode, service: string): Promise<string> {
  const options = { timeout: Number.POSITIVE_INFINITY, nodes: ['shop'] }
  for await (const _ of node.streamCb(service, 'follow', [], options));
  return 'end'
}

describe('a handler whose provider drains', () => {
  it.each(['web', 'shop'])('ends its stream to %s when the node leaves, which then need not wait', async (reader) => {
    await shop.provide('feed', { follow })
    shop.expose('logs', { follow })
    await net.settled()
    const node = reader === 'web' ? web : shop
    const reading = [readAll(node, 'feed'), readAll(node, 'logs')]
    await net.advance(500)
    const startedAt = net.now()
    await net.run(shop.leave({ drain: 20_000 }))
    expect(await Promise.all(reading)).toEqual(['end', 'end'])
    expect(net.now() - startedAt).toBeLessThan(5_000)
  })

  it.each(['pause', 'drain', 'deactivate', 'stop'] as const)('ends its stream on %s', async (order) => {
    const registration = await shop.provide('feed', { follow })
    await net.settled()
    const reading = readAll(web, 'feed')
    await net.advance(500)
    const startedAt = net.now()
    await net.run<unknown>(registration[order]())
    expect([await reading, net.now() - startedAt < 100]).toEqual(['end', true])
  })

  it.each(['web', 'shop'])('ends its stream even if %s has stopped reading, and loses no item', async (reader) => {
    const Feed = defineService('feed', { version: '1.0.0' }, { follow: stream<[], number>({ window: 4 }) })
    let made = 0
    await shop.provide(Feed, {
      async *follow() {
        const call = currentCall()
        while (call?.drainSignal.aborted === false) yield made++
      },
    })
    await net.settled()
    const items = (reader === 'web' ? web : shop).streamCb(Feed, 'follow', [], { timeout: Number.POSITIVE_INFINITY })
    const read = [(await items.next()).value]
    await net.advance(1_000)
    const startedAt = net.now()
    await net.run(shop.leave({ drain: 20_000 }))
    expect(net.now() - startedAt).toBeLessThan(5_000)
    for await (const item of items) read.push(item)
    expect(read).toEqual(Array.from({ length: made }, (_, index) => index))
  })

  it('can ignore the drain signal and continue its stream at the pace of the reader', async () => {
    let made = 0
    const registration = await shop.provide('feed', {
      async *follow() {
        if (currentCall()?.drainSignal.aborted) return
        for (; made < 400; made++) yield made
      },
    })
    await net.settled()
    const items = web.streamCb('feed', 'follow', [], { timeout: Number.POSITIVE_INFINITY })
    const read = [(await items.next()).value]
    await net.advance(1_000)
    const before = made
    const drained = registration.drain()
    await net.advance(1_000)
    expect([before < 400, made]).toEqual([true, before + 1])
    for await (const item of items) read.push(item)
    expect([read.length, await drained]).toEqual([400, true])
  })

  it('gets the abort event in its own async context, and gets no event after it has returned', async () => {
    const events: unknown[] = []
    const registration = await shop.provide('jobs', {
      async run(id: string, ms: number) {
        const call = currentCall()
        call?.drainSignal.addEventListener('abort', () => events.push([id, currentCall()?.method]))
        await net.sleep(ms)
        return call?.drainSignal.aborted
      },
    })
    await net.settled()
    await net.run(web.callCb('jobs', 'run', ['short', 10]))
    const long = web.callCb('jobs', 'run', ['long', 1_000])
    await net.advance(100)
    await net.run(registration.drain())
    expect([await long, events]).toEqual([true, [['long', 'run']]])
    await registration.resume()
    await net.settled()
    expect(await net.run(web.callCb('jobs', 'run', ['later', 10]))).toBe(false)
  })
})

it('a handler is cancelled when the calling node is declared dead, even if the connection is still open', async () => {
  let isCancelled = false
  const work = () => new Promise(() => currentCall()?.signal.addEventListener('abort', () => (isCancelled = true)))
  await shop.provide('jobs', { work })
  await net.settled()
  void rejection(web.callCb('jobs', 'work', [], { timeout: 600_000 }))
  await net.until(() => shop.inspect().rpc.handlers.inFlight === 1)
  net.partition([web])
  await net.until(() => isCancelled)
})

describe('a callee that reaches the deadline', () => {
  /** Callers poll for expired calls every 25 ms, and most of these calls expire between two polls. */
  const endsOf = async (service: string, method: string): Promise<unknown[]> => {
    await net.settled()
    const calls = Array.from({ length: 50 }, (_, i) => web.callCb(service, method, [], { timeout: 1_000 + i }))
    const ends = await net.run(Promise.allSettled(calls))
    return ends.map((end) => (end.status === 'fulfilled' ? end.value : end.reason.executed))
  }

  it('still gets its reply to the caller, for example when a nested call expires at the same time', async () => {
    await shop.provide('stock', { count: () => net.sleep(60_000) })
    await shop.provide('orders', { place: () => shop.callCb('stock', 'count', []).catch(() => 'without count') })
    const ends = await endsOf('orders', 'place')
    expect(ends.filter((end) => end === 'without count').length).toBeGreaterThan(25)
  })

  it('reports that a call has not run if authorize was still pending', async () => {
    const guarded = await net.node({ name: 'guarded', authorize: () => new Promise(() => {}) })
    await guarded.provide('secret', { get: () => 1 })
    const ends = await endsOf('secret', 'get')
    expect(ends.filter((executed) => executed === 'no').length).toBeGreaterThan(25)
  })
})

describe('a handler that outlives its call', () => {
  it.each(['web', 'shop'])(
    'loses its slot after 10 s to another call of %s, and is reported as a fault',
    async (from) => {
      const faults: string[] = []
      shop.on('fault', ({ message }) => faults.push(message))
      let hangs = true
      const get = () => (hangs ? net.sleep(60_000) : 'well')
      await shop.provide('users', { get }, { maxInFlight: 2 })
      await net.settled()
      const call = () => (from === 'web' ? web : shop).callCb('users', 'get', [], { timeout: 1_000 })
      const failed = [rejection(call()), rejection(call())]
      await net.advance(2_000)
      await Promise.all(failed)
      hangs = false
      expect(await net.run(rejection(call()))).toMatchObject({ code: 'OVERLOADED' })
      expect(shop.health().services['users']?.overdue).toBeUndefined()
      await net.advance(10_000)
      expect(await net.run(call())).toBe('well')
      expect(shop.health()).toMatchObject({ ready: true, services: { users: { overdue: 2 } } })
      expect(faults).toEqual([expect.stringContaining('users.get is still running 10 s after its call ended')])
      expect(shop.inspect().rpc.handlers).toMatchObject({ inFlight: 0, overdue: 2 })
      await net.advance(60_000)
      expect(shop.health().services['users']).toEqual({ status: 'running', adminStatus: 'active', reason: undefined })
      expect(shop.inspect().rpc.handlers).toMatchObject({ inFlight: 0, overdue: 0, cancelledRunning: 0 })
    },
  )

  it('stops counting toward the limit of the connection after 10 s', async () => {
    await shop.provide('users', { get: () => new Promise(() => {}) })
    await net.settled()
    const failed = [1, 2, 3].map(() => rejection(web.callCb('users', 'get', [], { timeout: 1_000 })))
    await net.advance(2_000)
    await Promise.all(failed)
    expect(shop.inspect().rpc.server.running).toBe(3)
    await net.advance(10_000)
    expect(shop.inspect().rpc.server.running).toBe(0)
  })

  it('does not block a pause forever', async () => {
    const registration = await shop.provide('users', { get: () => new Promise(() => {}) })
    await net.settled()
    const failed = rejection(web.callCb('users', 'get', [], { timeout: 1_000 }))
    await net.advance(1_000)
    await failed
    await net.run(registration.pause())
    expect(registration.status).toBe('paused')
  })
})
