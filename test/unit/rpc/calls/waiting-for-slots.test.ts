/** When there are more calls than concurrency slots, calls wait for a slot as long as their deadline allows. */
import { afterEach, describe, expect, it } from 'vitest'
import { isRpcError, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { rejection } from '../../../support/nodes/test-nodes.ts'

let net: TestNetwork
afterEach(() => net.close())

/** A service whose calls take `ms` each and record their argument in `done`. */
function worker(done: unknown[], ms = 100) {
  return {
    work: async (item: unknown) => {
      done.push(item)
      await net.sleep(ms)
      return item
    },
    async *items(item: unknown) {
      done.push(item)
      await net.sleep(ms)
      yield item
    },
  }
}

async function scene(...names: string[]): Promise<ShoalNode[]> {
  net = createTestNetwork({ seed: 17 })
  const nodes: ShoalNode[] = []
  for (const name of names) nodes.push(await net.node({ name }))
  await net.settled()
  return nodes
}

const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index)
const first = async (items: AsyncIterable<unknown>): Promise<unknown> => {
  for await (const item of items) return item
  return undefined
}

type Make = (node: ShoalNode, item: number) => Promise<unknown>
const kinds: readonly [string, Make][] = [
  ['callCb', (node, item) => node.callCb('one', 'work', [item])],
  ['remote', (node, item) => node.remote('one', 'work', [item])],
  ['a stub', (node, item) => (node.stub('one') as { work(item: number): Promise<unknown> }).work(item)],
  ['a stream', (node, item) => first(node.streamCb('one', 'items', [item]))],
  ['a hedged call', (node, item) => node.callCb('one', 'work', [item], { hedge: 5_000, idempotent: true })],
  [
    'callCbAll',
    async (node, item) => {
      const [result] = await node.callCbAll('one', 'work', [item])
      return result?.ok === true ? result.value : result?.error
    },
  ],
]

describe('a service with one concurrency slot', () => {
  it.each(kinds)('runs a burst of calls one at a time and in order: %s', async (_kind, make) => {
    const [web, shop] = (await scene('web', 'shop')) as [ShoalNode, ShoalNode]
    const done: unknown[] = []
    await shop.provide('one', worker(done), { maxInFlight: 1 })
    await net.settled()
    for (const caller of [web, shop]) {
      done.length = 0
      const startedAt = net.now()
      expect(await net.run(Promise.all(numbers(20).map((item) => make(caller, item))))).toEqual(numbers(20))
      expect(done).toEqual(numbers(20))
      expect(net.now() - startedAt).toBeLessThan(2_600)
      expect(caller.inspect().rpc.waitingForPlace).toBe(0)
    }
  })

  it('rejects calls that cannot finish in time as OVERLOADED, and does not run them', async () => {
    const [web, shop] = (await scene('web', 'shop')) as [ShoalNode, ShoalNode]
    const done: unknown[] = []
    await shop.provide('one', worker(done), { maxInFlight: 1 })
    await net.settled()
    const calls = numbers(50).map((item) => web.callCb('one', 'work', [item], { timeout: 1_000 }))
    const results = await net.run(Promise.allSettled(calls))
    const answered = results.filter(({ status }) => status === 'fulfilled').length
    expect(answered).toBeGreaterThanOrEqual(7)
    expect(done).toEqual(numbers(answered))
    for (const result of results.slice(answered))
      expect(result).toMatchObject({ reason: { code: 'OVERLOADED', executed: 'no' } })
  })

  it('under sustained overload runs the calls that can still finish, and rejects the others early', async () => {
    const [web, shop] = (await scene('web', 'shop')) as [ShoalNode, ShoalNode]
    const done: unknown[] = []
    await shop.provide('one', worker(done), { maxInFlight: 1 })
    await net.settled()
    const waited: number[] = []
    let answered = 0
    const calls: Promise<void>[] = []
    for (const item of numbers(1_000)) {
      const startedAt = net.now()
      const call = web.callCb('one', 'work', [item], { timeout: 1_000 })
      calls.push(
        call.then(
          () => void answered++,
          () => void waited.push(net.now() - startedAt),
        ),
      )
      await net.advance(20) // This rate is five times the capacity of the worker.
    }
    await net.run(Promise.all(calls))
    expect(answered).toBeGreaterThan(170)
    expect(done.length - answered).toBeLessThan(5)
    expect(waited.filter((ms) => ms < 100).length).toBeGreaterThan(waited.length / 2)
  })

  it('removes a queued call when its caller cancels it or the calling node closes', async () => {
    const [web, shop] = (await scene('web', 'shop')) as [ShoalNode, ShoalNode]
    const done: unknown[] = []
    await shop.provide('one', worker(done, 1_000), { maxInFlight: 1 })
    await net.settled()
    const running = rejection(web.callCb('one', 'work', ['running']))
    const held = rejection(web.callCb('one', 'work', ['held']))
    const controller = new AbortController()
    const cancelled = rejection(web.callCb('one', 'work', ['cancelled'], { signal: controller.signal }))
    const closed = rejection(web.callCb('one', 'work', ['closed']))
    await net.advance(300)
    controller.abort()
    expect(await cancelled).toMatchObject({ code: 'CANCELLED', executed: 'no' })
    await net.run(web.close())
    expect(await closed).toMatchObject({ code: 'CLOSED', executed: 'no' })
    for (const sent of [running, held]) expect(await sent).toMatchObject({ executed: 'maybe' })
    await net.advance(5_000)
    expect(done).toEqual(['running'])
  })

  it('rejects queued local calls with CLOSED when its node closes', async () => {
    const [shop] = (await scene('shop')) as [ShoalNode]
    await shop.provide('one', worker([], 5_000), { maxInFlight: 1 })
    const calls = numbers(3).map((item) => rejection(shop.callCb('one', 'work', [item])))
    await net.advance(300)
    await net.run(shop.close())
    const executed = (await Promise.all(calls)).map((error) => isRpcError(error, 'CLOSED') && error.executed)
    expect(executed).toEqual(['maybe', 'no', 'no'])
  })
})

describe('a service with one concurrency slot and several callers', () => {
  it.each([20, 1_500])('serves the callers in turn, even if one caller has many calls (%i ms each)', async (ms) => {
    const [busy, shop, ...few] = (await scene('busy', 'shop', 'x', 'y')) as [ShoalNode, ShoalNode, ...ShoalNode[]]
    const done: unknown[] = []
    await shop.provide('one', worker(done, ms), { maxInFlight: 1 })
    await net.settled()
    const timeout = 16 * ms
    const burst = numbers(200).map((item) => busy.callCb('one', 'work', [item], { timeout }).catch(() => {}))
    await net.advance(ms * 2)
    const others = few.flatMap((node) => [1, 2].map(() => node.callCb('one', 'work', [node.name], { timeout })))
    expect((await net.run(Promise.all(others))).sort()).toEqual(['x', 'x', 'y', 'y'])
    expect(done.length).toBeLessThan(16)
    await net.run(Promise.all(burst))
  })

  it('counts a queued one-way call as refused when its wait ends without a slot', async () => {
    const [web, shop] = (await scene('web', 'shop')) as [ShoalNode, ShoalNode]
    const done: unknown[] = []
    await shop.provide('one', worker(done, 3_600_000), { maxInFlight: 1 })
    await net.settled()
    await net.run(Promise.all(numbers(3).map((item) => web.callCb('one', 'work', [item], { timeout: 0 }))))
    await net.advance(120_000)
    expect(shop.inspect().rpc.handlers.refused).toBe(3 - done.length)
    expect(done.length).toBeLessThan(3)
  })

  it('runs all one-way calls of a burst, because their callers cannot retry them', async () => {
    const [web, shop] = (await scene('web', 'shop')) as [ShoalNode, ShoalNode]
    const done: unknown[] = []
    await shop.provide('one', worker(done, 10), { maxInFlight: 1 })
    await net.settled()
    for (const caller of [web, shop]) {
      done.length = 0
      await net.run(Promise.all(numbers(100).map((item) => caller.callCb('one', 'work', [item], { timeout: 0 }))))
      await net.advance(2_000)
      expect(done).toEqual(numbers(100))
    }
  })

  it.each(['pause', 'stop'] as const)(
    'refuses all queued one-way calls after %s without waiting for them',
    async (order) => {
      const [web, shop] = (await scene('web', 'shop')) as [ShoalNode, ShoalNode]
      const done: unknown[] = []
      const registration = await shop.provide('one', worker(done), { maxInFlight: 1 })
      await net.settled()
      await net.run(Promise.all(numbers(100).map((item) => web.callCb('one', 'work', [item], { timeout: 0 }))))
      const startedAt = net.now()
      await net.run<unknown>(registration[order]())
      expect(net.now() - startedAt).toBeLessThan(200)
      await net.advance(1_000)
      expect(done.length).toBeLessThan(4)
    },
  )

  it('fills all slots that become free at the same time', async () => {
    const [web, shop] = (await scene('web', 'shop')) as [ShoalNode, ShoalNode]
    let running = 0
    const ends: (() => void)[] = []
    const work = async (): Promise<void> => {
      running++
      await new Promise<void>((resolve) => ends.push(resolve))
      running--
    }
    await shop.provide('one', { work }, { maxInFlight: 100 })
    await net.settled()
    await net.run(Promise.all(numbers(250).map(() => web.callCb('one', 'work', [], { timeout: 0 }))))
    for (const left of [100, 100, 50, 0]) {
      await net.advance(10)
      expect(running).toBe(left)
      for (const end of ends.splice(0)) end()
    }
  })

  it.each(['web', 'shop'])('runs the queued one-way calls of %s before it leaves', async (from) => {
    const nodes = await scene('web', 'shop')
    const shop = nodes[1] as ShoalNode
    const caller = nodes.find(({ name }) => name === from) as ShoalNode
    const done: unknown[] = []
    await shop.provide('one', worker(done), { maxInFlight: 1 })
    await net.settled()
    await Promise.all(numbers(20).map((item) => caller.callCb('one', 'work', [item], { timeout: 0 })))
    await net.run(shop.leave({ drain: 10_000 }))
    expect(done).toEqual(numbers(20))
  })
})

describe('with several instances', () => {
  it('an idle instance takes the calls for which another has no slot', async () => {
    const [web, saturated, free] = (await scene('web', 'saturated', 'free')) as [ShoalNode, ShoalNode, ShoalNode]
    const done: unknown[] = []
    await saturated.provide('one', worker([], 10_000), { maxInFlight: 1 })
    await net.settled()
    const stuck = web.callCb('one', 'work', [0])
    const bound = web.callCb('one', 'work', [1], { nodes: ['saturated'] })
    await net.advance(100)
    await free.provide('one', worker(done), { maxInFlight: 1 })
    await net.settled()
    const startedAt = net.now()
    await net.run(Promise.all(numbers(20).map((item) => web.callCb('one', 'work', [item]))))
    expect(net.now() - startedAt).toBeLessThan(3_000)
    expect(done.length).toBe(20)
    expect(await net.run(Promise.all([stuck, bound]))).toEqual([0, 1])
  })

  it('the other instances take the queued calls when the busy instance drains', async () => {
    const [web, old, next] = (await scene('web', 'old', 'next')) as [ShoalNode, ShoalNode, ShoalNode]
    const done: unknown[] = []
    await old.provide('one', worker([], 300), { maxInFlight: 1 })
    await net.settled()
    const calls = numbers(20).map((item) => web.remote('one', 'work', [item]))
    await net.advance(100)
    await next.provide('one', worker(done, 10), { maxInFlight: 1 })
    const left = net.run(old.leave())
    expect(await net.run(Promise.all(calls))).toEqual(numbers(20))
    await left
    expect(done.length).toBeGreaterThan(15)
  })

  it('another instance takes the queued local calls when the local instance drains', async () => {
    const [old, next] = (await scene('old', 'next')) as [ShoalNode, ShoalNode]
    const registration = await old.provide('one', worker([], 300), { maxInFlight: 1 })
    await net.settled()
    const calls = numbers(5).map((item) => old.callCb('one', 'work', [item]))
    await net.advance(100)
    await next.provide('one', worker([]))
    await net.run(registration.drain())
    expect(await net.run(Promise.all(calls))).toEqual(numbers(5))
  })

  it('a call reports that it may have run if its instance dies while the others are at their limit', async () => {
    const [web, dies, saturated] = (await scene('web', 'dies', 'saturated')) as [ShoalNode, ShoalNode, ShoalNode]
    const done: unknown[] = []
    await dies.provide('one', worker(done, 200), { maxInFlight: 1 })
    await saturated.provide('one', worker([], 20_000), { maxInFlight: 1 })
    await net.settled()
    const running = ['dies', 'saturated'].map((node) => web.callCb('one', 'work', [node], { nodes: [node] }))
    const options = { nodes: ['dies', 'saturated'], idempotent: true, timeout: 5_000 }
    const call = rejection(web.callCb('one', 'work', ['again'], options))
    await net.advance(300)
    expect(done).toEqual(['dies', 'again'])
    net.crash(dies)
    await net.advance(5_000)
    expect(await call).toMatchObject({ code: 'OVERLOADED', executed: 'maybe' })
    await net.run(Promise.all(running))
  })
})

it('forgets the durations of a finished burst, even if a call waited first for the service and then for its method', async () => {
  const [web, shop] = (await scene('web', 'shop')) as [ShoalNode, ShoalNode]
  const sleep = (ms: number) => net.sleep(ms)
  await shop.provide('one', { get: sleep, build: sleep }, { maxInFlight: 2, methods: { build: { maxInFlight: 1 } } })
  await net.settled()
  const call = (method: string, ms: number, timeout = 30_000) => web.callCb('one', method, [ms], { timeout })
  const slowCalls = [call('build', 6_000), ...numbers(4).map(() => call('get', 1_000))]
  await net.advance(500)
  await net.run(Promise.all([...slowCalls, call('build', 10)]))
  const quickCalls = await net.run(Promise.allSettled(numbers(10).map(() => call('get', 10, 500))))
  expect(quickCalls.map(({ status }) => status)).toEqual(Array(10).fill('fulfilled'))
})
