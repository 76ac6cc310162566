/** Work that outlives the call whose handler started it: detached calls and one-way calls. */
import { afterEach, describe, expect, it } from 'vitest'
import { currentCall, detached, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { rejection } from '../../../support/nodes/test-nodes.ts'

let net: TestNetwork

async function started(latencyMs = 0): Promise<[ShoalNode, ShoalNode, ShoalNode]> {
  net = createTestNetwork({ latencyMs })
  const nodes = [await net.node({ name: 'web' }), await net.node({ name: 'orders' }), await net.node({ name: 'locks' })]
  await net.settled()
  return nodes as [ShoalNode, ShoalNode, ShoalNode]
}

afterEach(() => net.close())

describe('a call that a handler makes and waits for', () => {
  it.each([
    ['another node', 'its caller cancels', 'locks'],
    ['another node', 'its caller is lost', 'locks'],
    ['its own process', 'its caller cancels', 'orders'],
    ['its own process', 'its caller is lost', 'orders'],
  ])('to %s is cancelled immediately when %s', async (_where, how, at) => {
    const [web, orders] = await started()
    const ended: unknown[] = []
    const note = (what: string) => (error: { code: string }) => void ended.push([what, error.code, net.now()])
    for (const node of net.nodes().filter(({ name }) => name === at))
      await node.provide('locks', {
        work: () => {
          const signal = currentCall()?.signal
          signal?.addEventListener('abort', () => note('inner')(signal.reason))
          return net.sleep(1_000)
        },
      })
    await orders.provide('orders', { place: () => orders.callCb('locks', 'work', []).catch(note('outer')) })
    await net.settled()
    const abort = new AbortController()
    const placed = rejection(web.callCb('orders', 'place', [], { signal: abort.signal }))
    await net.advance(200)
    const cancelledAt = net.now()
    if (how === 'its caller cancels') abort.abort()
    else await net.run(web.close())
    await net.advance(10)
    await placed
    expect(ended.sort()).toEqual([
      ['inner', 'CANCELLED', cancelledAt],
      ['outer', 'CANCELLED', cancelledAt],
    ])
  })
})

describe('detached work', () => {
  it.each(['cancelled', 'timed out'])('can release a lock in the same trace after its call was %s', async (how) => {
    const [web, orders, locks] = await started()
    const released: unknown[] = []
    await locks.provide('locks', {
      work: () => net.sleep(1_000),
      release: (id: string) => released.push([id, currentCall()?.traceparent, Number(currentCall()?.remaining())]),
    })
    await orders.provide('orders', {
      async place(id: string) {
        try {
          await orders.callCb('locks', 'work', [])
        } finally {
          await detached(() => orders.stub('locks', { timeout: 700 })['release']?.(id))
        }
      },
    })
    await net.settled()
    const abort = new AbortController()
    const options = how === 'cancelled' ? { signal: abort.signal } : { timeout: 300 }
    const placed = rejection(web.callCb('orders', 'place', ['7'], { ...options, headers: { traceparent: '00-abc' } }))
    await net.advance(200)
    abort.abort()
    await net.advance(2_000)
    await placed
    expect(released).toEqual([['7', '00-abc', 700]])
  })

  it('finishes a shared load even if the first caller cancels', async () => {
    const [web, orders, locks] = await started()
    await locks.provide('rates', { load: () => net.sleep(1_000).then(() => 42) })
    let loading: Promise<unknown> | undefined
    await orders.provide('cache', {
      get: () => (loading ??= detached(() => orders.callCb('rates', 'load', []))),
    })
    await net.settled()
    const first = rejection(web.callCb('cache', 'get', [], { timeout: 100 }))
    const second = web.callCb('cache', 'get', [])
    await net.advance(2_000)
    expect([await first, await second]).toEqual([expect.objectContaining({ code: 'DEADLINE_EXCEEDED' }), 42])
  })

  it('keeps the headers after the handler has returned, and simply runs the function outside a call', async () => {
    const [web, orders, locks] = await started()
    const seen: unknown[] = []
    await locks.provide('log', { add: () => void seen.push(currentCall()?.headers['tenant']) })
    await orders.provide('orders', {
      place: () => void net.sleep(500).then(() => detached(() => orders.callCb('log', 'add', []))),
    })
    await net.settled()
    await net.run(web.callCb('orders', 'place', [], { timeout: 100, headers: { tenant: 'acme' } }))
    await net.advance(1_000)
    expect(seen).toEqual(['acme'])
    expect(detached(() => [currentCall()])).toEqual([undefined])
  })
})

describe('a one-way call', () => {
  it('from a handler has its own deadline, even after the call of that handler has ended', async () => {
    const [web, orders, locks] = await started()
    const left: unknown[] = []
    await locks.provide('events', { on: () => void left.push(currentCall()?.remaining()) })
    const notify = () => orders.callCb('events', 'on', [], { timeout: 0 })
    await orders.provide('orders', { place: () => notify().then(() => net.sleep(1_000).then(notify)) })
    await net.settled()
    const placed = rejection(web.callCb('orders', 'place', [], { timeout: 500 }))
    await net.advance(2_000)
    await placed
    expect(left).toEqual([30_000, 30_000])
  })

  it('is served by a draining instance, whose node waits for it, because the caller would not learn of a refusal', async () => {
    const [web, orders, locks] = await started(20)
    const done: string[] = []
    for (const node of [orders, locks]) {
      await net.run(node.provide('events', { on: () => net.sleep(300).then(() => done.push(node.name)) }))
    }
    await net.settled()
    await net.run(web.callCbAll('events', 'on', []))
    const running = web.callCb('events', 'on', [], { nodes: ['orders'] })
    await net.advance(200)
    const gone = orders.leave()
    expect(await net.run(web.callCb('events', 'on', [], { nodes: ['orders', 'locks'], timeout: 0 }))).toBeUndefined()
    await net.run(gone)
    await running
    expect([...done.slice(0, 2).sort(), ...done.slice(2)]).toEqual(['locks', 'orders', 'orders', 'orders'])
    const late = await net.run(rejection(web.callCb('events', 'on', [], { nodes: ['orders'] })))
    expect(late).toMatchObject({ executed: 'no' })
  })

  it('fails over to another instance if the local instance is draining', async () => {
    const [web, orders] = await started()
    const done: string[] = []
    const provide = (node: ShoalNode) => node.provide('events', { on: () => void done.push(node.name) })
    const [registration] = await Promise.all([provide(web), provide(orders)])
    await net.settled()
    await registration.drain()
    await net.run(web.callCb('events', 'on', [], { nodes: ['web', 'orders'], timeout: 0 }))
    await net.advance(10)
    expect(done).toEqual(['orders'])
  })

  it.each(['pause', 'stop', 'close'] as const)(
    'fails over if its instance called %s() and the caller does not know yet',
    async (how) => {
      const [web, orders, locks] = await started(20)
      const done: string[] = []
      const provide = (node: ShoalNode) =>
        node.provide('events', { on: (id: string) => void done.push(`${node.name} ${id}`) })
      const [registration] = await net.run(Promise.all([provide(orders), provide(locks)]))
      await net.settled()
      const callOneWay = (id: string) => web.callCb('events', 'on', [id], { nodes: ['orders', 'locks'], timeout: 0 })
      await net.run(callOneWay('before'))
      await net.advance(100)
      const ended = how === 'close' ? orders.close() : registration[how]()
      await callOneWay('after')
      await net.run(ended)
      await net.advance(1_000)
      expect(done).toEqual(['orders before', 'locks after'])
    },
  )

  it('that its own node refuses later is reported as a fault', async () => {
    net = createTestNetwork()
    const shop = await net.node({ name: 'shop', authorize: () => net.sleep(10).then(() => 'not today') })
    const faults: unknown[] = []
    shop.on('fault', (error) => faults.push(error))
    await shop.provide('events', { on: () => {} })
    await shop.callCb('events', 'on', [], { timeout: 0 })
    await net.advance(100)
    expect(faults).toMatchObject([{ code: 'UNAUTHORIZED', executed: 'no', service: 'events', method: 'on' }])
  })

  it('that is refused is reported as a fault on the provider, at most once a minute', async () => {
    const [web, orders] = await started(20)
    const faults: unknown[] = []
    orders.on('fault', (error) => faults.push(error))
    const registration = await net.run(orders.provide('events', { on: () => {} }))
    await net.settled()
    await net.run(registration.pause('rebuilding'))
    const callOneWay = () => net.run(web.callCb('events', 'on', [], { nodes: ['orders'], timeout: 0 }))
    await callOneWay()
    await callOneWay()
    await net.advance(1_000)
    expect(faults).toEqual([expect.objectContaining({ code: 'CALLER_REFUSED' })])
    expect(String(faults[0])).toContain('the one-way call to events.on was refused')
  })
})
