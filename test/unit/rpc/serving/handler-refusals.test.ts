/**
 * A handler can refuse its call, which then goes to another instance. An uncaught error of a nested call is not a
 * refusal.
 */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { currentCall, RpcError, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { rpcErrorOf } from '../../../support/rpc/rpc-fakes.ts'

const away = (code: 'UNAVAILABLE' | 'OVERLOADED' | 'UNAUTHORIZED' = 'UNAVAILABLE'): RpcError =>
  new RpcError(code, 'the database is away', { executed: 'no' })

let net: TestNetwork
let [sick, well, web]: ShoalNode[] = []
beforeEach(async () => {
  net = createTestNetwork()
  sick = await net.node({ name: 'sick' })
  well = await net.node({ name: 'well' })
  web = await net.node({ name: 'web' })
})
afterEach(() => net.close())

/** Provides the service on two nodes, one of which refuses calls. Returns a list of the nodes whose handlers ran. */
async function provide(refuse: (...args: never[]) => unknown, answer: (...args: never[]) => unknown = () => 'done') {
  const ran: string[] = []
  const noting =
    (name: string, handler: (...args: never[]) => unknown) =>
    (...args: never[]): unknown => {
      ran.push(name)
      return handler(...args)
    }
  await sick?.provide('shop', { get: noting('sick', refuse) })
  await well?.provide('shop', { get: noting('well', answer) })
  await web?.waitForServices(['shop'], { min: 2 })
  return ran
}

const call = (args: unknown[] = [], options = {}): Promise<unknown> =>
  (web as ShoalNode).callCb('shop', 'get', args, { policy: 'round-robin', ...options })

describe('a handler that throws its own RpcError with executed no', () => {
  it.each([
    [
      'at once',
      () => {
        throw away()
      },
    ],
    [
      'later',
      async () => {
        await null
        throw away()
      },
    ],
  ])('%s makes the call fail over, even if the call is not idempotent', async (_when, refuse) => {
    const ran = await provide(refuse)
    for (let n = 0; n < 10; n++) expect(await call()).toBe('done')
    expect(ran).toContain('sick')
  })

  it('counts as a failure of its instance, which is tried last after five refusals in a row', async () => {
    const ran = await provide(() => Promise.reject(away()))
    for (let n = 0; n < 30; n++) await call()
    expect(ran.filter((name) => name === 'sick')).toHaveLength(5)
    await net.advance(1_100)
    for (let n = 0; n < 4; n++) await call()
    expect(ran.filter((name) => name === 'sick')).toHaveLength(6) // The sixth call is the trial call.
  })

  it('ejects no instance if all instances refuse, so that other calls are still balanced', async () => {
    const answer = async (customer: string): Promise<string> => {
      if (customer === 'blocked') throw away('OVERLOADED')
      return 'done'
    }
    const ran = await provide(answer, answer)
    for (const policy of ['round-robin', undefined]) {
      for (let n = 0; n < 200; n++) await rpcErrorOf(call(['blocked'], { policy }))
      ran.length = 0
      for (let n = 0; n < 40; n++) expect(await call(['modest'], { policy })).toBe('done')
      expect(Math.abs(ran.filter((name) => name === 'sick').length - 20)).toBeLessThan(10)
    }
    expect(web?.inspect().rpc.circuits.ejections).toBe(0)
  })

  it('fails the call with its message if no other instance accepts the call', async () => {
    await provide(
      () => Promise.reject(away()),
      () => Promise.reject(away()),
    )
    const error = await rpcErrorOf(call())
    expect(error).toMatchObject({ code: 'UNAVAILABLE', executed: 'no', service: 'shop', method: 'get' })
    expect(error.message).toContain('the database is away')
    expect(error.attempts).toHaveLength(2)
  })

  it('with OVERLOADED refuses only that call: other calls are not queued, and remote retries', async () => {
    let isLimited = true
    const answer = async (customer: string): Promise<string> => {
      if (isLimited && customer === 'greedy') throw away('OVERLOADED')
      return 'done'
    }
    await provide(answer, answer)
    expect(await rpcErrorOf(call(['greedy']))).toMatchObject({ code: 'UNAVAILABLE', attempts: { length: 2 } })
    const retried = (web as ShoalNode).remote('shop', 'get', ['greedy'])
    await net.advance(10)
    expect(web?.inspect().rpc.waitingForPlace).toBe(0)
    expect(await call(['modest'])).toBe('done')
    isLimited = false
    await net.advance(5_000)
    expect(await retried).toBe('done')
  })

  it('also fails over a one-way call, even a local one', async () => {
    const ran = await provide(async () => {
      await net.sleep(1)
      throw away()
    })
    for (let n = 0; n < 2; n++) await call([], { timeout: 0 })
    await sick?.callCb('shop', 'get', [], { timeout: 0 })
    await net.advance(100)
    expect(ran.filter((name) => name === 'well')).toHaveLength(3)
  })

  it.each<[string, () => Error]>([
    ['another code', () => away('UNAUTHORIZED')],
    ["executed 'maybe'", () => new RpcError('UNAVAILABLE', 'no', { executed: 'maybe' })],
    ['another class', () => Object.assign(new Error('no'), { code: 'UNAVAILABLE', executed: 'no' })],
  ])('counts as executed if the error has %s', async (_what, make) => {
    await provide(
      () => Promise.reject(make()),
      () => Promise.reject(make()),
    )
    expect(await rpcErrorOf(call())).toMatchObject({ code: 'REMOTE', executed: 'yes', attempts: { length: 1 } })
  })
})

it('can also be a method of a class instance, or middleware', async () => {
  class Shop {
    isAway = true
    get(): string {
      if (this.isAway) throw away()
      return 'done'
    }
  }
  const shop = new Shop()
  const guard = (): never => {
    throw away()
  }
  const third = await net.node({ name: 'third' })
  await sick?.provide('shop', shop, { only: ['get'] })
  await third.provide('shop', { get: () => 'never' }, { use: [guard] })
  await well?.provide('shop', { get: () => 'done' })
  await web?.waitForServices(['shop'], { min: 3 })
  for (let n = 0; n < 6; n++) expect(await call()).toBe('done')
  const error = await rpcErrorOf(call([], { nodes: ['sick', 'third'] }))
  expect(error.attempts.map(({ node, executed }) => [node, executed])).toEqual([
    ['sick', 'no'],
    ['third', 'no'],
  ])
  shop.isAway = false
  expect(await call([], { nodes: ['sick'] })).toBe('done')
})

describe('a handler that has done its work and does not catch the error of a nested call', () => {
  it.each<[string, (node: ShoalNode) => Promise<unknown>]>([
    ['to a service that refuses', (node) => node.callCb('bank', 'pay', [])],
    [
      'to a saturated service, where the call was only queued',
      (node) => node.callCb('bank', 'wait', [], { timeout: 50 }),
    ],
    ['that its middleware refused', (node) => node.callCb('blocked', 'pay', [])],
    [
      'to all instances',
      async (node) => {
        for (const result of await node.callCbAll('bank', 'pay', [])) if (!result.ok) throw result.error
      },
    ],
  ])('%s, is not repeated', async (_what, pay) => {
    const shop = await net.node({
      name: 'shop',
      useOutgoing: [(context, next) => (context.service === 'blocked' ? Promise.reject(away()) : next())],
    })
    let worked = 0
    for (const node of [shop, await net.node({ name: 'spare' })])
      await node.provide('order', {
        place: () => {
          worked++
          return pay(shop)
        },
      })
    await well?.provide(
      'bank',
      { pay: () => Promise.reject(away()), wait: () => net.sleep(10_000) },
      { maxInFlight: 1 },
    )
    await web?.waitForServices(['order', 'bank'])
    const [busy] = [_what.includes('saturated') ? shop.callCb('bank', 'wait', []).catch(() => {}) : undefined]
    const placed = rpcErrorOf((web as ShoalNode).callCb('order', 'place', []))
    await net.advance(1_000)
    expect(await placed).toMatchObject({ code: 'REMOTE', executed: 'yes', remote: { message: expect.any(String) } })
    expect(worked).toBe(1)
    await net.advance(10_000)
    await busy
  })
})

describe('streams of a call that its handler refuses', () => {
  async function* items(): AsyncGenerator<number> {
    yield* [1, 2, 3]
  }
  const sum = async (given: AsyncIterable<number>): Promise<number> => {
    let total = 0
    for await (const item of given) total += item
    return total
  }

  it('fail over to the next instance if no item of the stream argument was read', async () => {
    await provide(() => Promise.reject(away()), sum as never)
    for (let n = 0; n < 2; n++) expect(await call([items()])).toBe(6)
  })

  it('are not sent again once items were read', async () => {
    const readFirst = async (given: AsyncIterable<number>): Promise<never> => {
      for await (const _ of given) break
      expect(currentCall()?.method).toBe('get')
      throw away()
    }
    await provide(readFirst as never, readFirst as never)
    const error = await rpcErrorOf(call([items()], { retry: true }))
    expect(error).toMatchObject({ code: 'UNAVAILABLE', attempts: { length: 1 } })
  })

  it('are requested from the next instance if no item has arrived', async () => {
    const refuse = async function* (isAway = true): AsyncGenerator<number> {
      if (isAway) throw away()
      yield 0
    }
    await provide(refuse, items)
    for (let n = 0; n < 4; n++) {
      const got: unknown[] = []
      for await (const item of (web as ShoalNode).streamCb('shop', 'get', [], { policy: 'round-robin' })) got.push(item)
      expect(got).toEqual([1, 2, 3])
    }
  })

  it('count as executed once the caller has received an item', async () => {
    const stream = async function* (): AsyncGenerator<number> {
      yield 1
      throw away()
    }
    await provide(stream, stream)
    const read = async (): Promise<void> => {
      for await (const _ of (web as ShoalNode).streamCb('shop', 'get', []));
    }
    expect(await rpcErrorOf(read())).toMatchObject({ code: 'UNAVAILABLE', executed: 'yes' })
  })
})
