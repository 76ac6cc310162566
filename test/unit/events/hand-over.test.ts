/** What happens to held events when their node leaves or gives them up, in virtual time: hand-over and dead letters. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { currentCall, type DeadLetter, type EventDelivery, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork, type TestNodeOptions } from '../../../src/testing/index.ts'
import { rejection } from '../../support/nodes/test-nodes.ts'

let net: TestNetwork
let shop: ShoalNode
let isMailServerUp: boolean
let attempts: (EventDelivery & { order: unknown; headers: unknown })[]
let mailed: unknown[]
let letters: (DeadLetter & { node: string })[]
let faults: Error[]

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  isMailServerUp = false
  attempts = []
  mailed = []
  letters = []
  faults = []
  shop = await start('shop')
})
afterEach(() => net.close())

async function start(name: string, options: TestNodeOptions = {}): Promise<ShoalNode> {
  const node = await net.node({ name, ...options })
  node.on('fault', (fault) => faults.push(fault))
  node.onDeadLetter((letter) => letters.push({ ...letter, node: name }))
  return node
}

/** Starts a mailer without a dead-letter hook, so that it is the last choice for a hand-over. */
async function startMailer(retries = 20, options: TestNodeOptions = {}): Promise<ShoalNode> {
  const node = await net.node({ name: 'mailer', ...options })
  node.on('fault', () => {})
  const mail = (order: unknown, _event: string, delivery: EventDelivery): void => {
    attempts.push({ ...delivery, order, headers: { ...currentCall()?.headers } })
    if (!isMailServerUp) throw new Error('no mail server')
    mailed.push(order)
  }
  await node.subscribe('order.placed', mail, { group: 'mailer', retries })
  await net.settled()
  return node
}

async function publishOrders(count: number, node = shop): Promise<number[]> {
  const orders = Array.from({ length: count }, (_, order) => order)
  await net.run(Promise.all(orders.map((order) => node.publish('order.placed', order))))
  return orders
}

async function expectMailed(orders: readonly unknown[]): Promise<void> {
  isMailServerUp = true
  await net.until(() => mailed.length >= orders.length)
  await net.advance(1_000)
  expect(mailed.sort()).toEqual([...orders].sort())
  expect(letters).toEqual([])
}

describe('a publisher that leaves', () => {
  it('hands an event on with its ID, data, headers and attempt count, and so does the node that adopted it', async () => {
    const first = await start('first')
    await startMailer()
    const order = { at: new Date(5), items: new Map([['book', 2]]) }
    const options = { headers: { own: 'b' }, receipt: true } as const
    await shop.provide('orders', { place: () => shop.publish('order.placed', order, options) })
    const receipt = await net.run(shop.callCb('orders', 'place', [], { headers: { inherited: 'a' } }))
    await net.run(shop.shutdown({ drain: 100 }))
    expect(first.inspect().events).toMatchObject({ held: 1, adopted: 1 })
    const second = await start('second')
    await net.advance(5_000)
    await net.run(first.shutdown())
    expect(first.inspect().events).toMatchObject({ held: 0, handedOver: 1, lost: 0 })
    expect(second.inspect().events).toMatchObject({ held: 1, adopted: 1 })
    await expectMailed([order])
    const { id } = receipt as { id: string }
    expect(attempts).toEqual(attempts.map((_, retry) => ({ id, retry, order, headers: { inherited: 'a', own: 'b' } })))
    expect(faults).toEqual([])
  })

  it('hands many events over in batches while their group is empty', async () => {
    await start('idle')
    await net.run((await startMailer()).shutdown())
    const orders = await publishOrders(600)
    await net.run(shop.shutdown({ drain: 0 }))
    await startMailer()
    await expectMailed(orders)
  })

  it('hands its events to the node that remains when several nodes leave at once', async () => {
    const others = [await start('b'), await start('c')]
    const mailer = await startMailer()
    for (const node of [shop, ...others]) await publishOrders(1, node)
    await net.run(Promise.all([shop, ...others].map((node) => node.shutdown({ drain: 100 }))))
    expect(mailer.inspect().events.adopted).toBe(3)
    await expectMailed([0, 0, 0])
  })

  it('hands over the events of its last handlers and stop hooks', async () => {
    await startMailer()
    const place = (): Promise<unknown> => net.sleep(900).then(() => shop.publish('order.placed', 'handler'))
    const stop = (): Promise<unknown> => net.sleep(900).then(() => shop.publish('order.placed', 'stop hook'))
    await shop.provide('orders', { place }, { stop })
    void shop.callCb('orders', 'place', [])
    await net.run(shop.shutdown({ drain: 1_000 }))
    await expectMailed(['handler', 'stop hook'])
  })

  it('skips nodes that are frozen, deny the hand-over or run an earlier version', async () => {
    const frozen = await start('frozen')
    await start('strict', { authorize: ({ service }) => service !== 'shoal.events' })
    const older = await start('older')
    await older.provide('shoal.events', { deliver: () => [0, []] }, { meta: { events: [], version: 1 } })
    const mailer = await startMailer()
    const orders = await publishOrders(3)
    net.freeze(frozen)
    await net.run(shop.shutdown({ drain: 100 }))
    expect(mailer.inspect().events.adopted).toBe(3)
    await expectMailed(orders)
  })

  it('waits for the only other node if that node is stalled for a few seconds', async () => {
    const mailer = await startMailer()
    const orders = await publishOrders(3)
    await net.advance(50)
    net.freeze(mailer)
    void net.sleep(7_000).then(() => net.thaw(mailer))
    await net.run(shop.shutdown({ drain: 100 }))
    await expectMailed(orders)
  })

  it('with a drain time of 0 gives up on a frozen node after two timeouts', async () => {
    const mailer = await startMailer()
    await publishOrders(1)
    await net.advance(50)
    net.freeze(mailer)
    const startedAt = net.now()
    await net.run(shop.shutdown({ drain: 0 }))
    expect(net.now() - startedAt).toBeLessThan(7_000)
    expect(letters).toMatchObject([{ node: 'shop', reason: 'closed' }])
  })

  it('passes the events to its dead-letter hook without a long wait if no node adopts them', async () => {
    await startMailer(20, { authorize: ({ method }) => method === 'deliver' })
    await publishOrders(2)
    const startedAt = net.now()
    await net.run(shop.shutdown({ drain: 100 }))
    expect(net.now() - startedAt).toBeLessThan(2_500)
    expect(letters).toMatchObject([0, 1].map((data) => ({ node: 'shop', data, reason: 'closed' })))
  })

  it('makes no call if it holds no events', async () => {
    isMailServerUp = true
    await startMailer()
    await publishOrders(1)
    await net.run(shop.leave())
    expect(shop.inspect().rpc.calls.made).toBe(1)
  })
})

describe('an authorize hook that restricts only deliver', () => {
  const allowing = (...names: string[]): TestNodeOptions => ({
    authorize: ({ method, caller }) => method !== 'deliver' || names.includes(caller.node),
  })

  it('keeps a node from adopting the events of a denied publisher', async () => {
    await net.run((await startMailer()).shutdown())
    await publishOrders(1)
    const strict = await start('strict', allowing('strict'))
    await net.settled()
    await net.run(shop.shutdown({ drain: 100 }))
    expect(strict.inspect().events.adopted).toBe(0)
    expect(letters).toMatchObject([{ node: 'shop', reason: 'closed' }])
  })

  it('keeps denied events from reaching the subscriber through a node without a hook', async () => {
    await start('relay')
    await startMailer(20, allowing('relay', 'mailer'))
    await publishOrders(3)
    await net.run(shop.shutdown({ drain: 100 }))
    await net.advance(5_000)
    expect(attempts).toEqual([])
    expect(letters.map(({ node }) => node)).toEqual(['shop', 'shop', 'shop'])
  })

  it('keeps a node that may not deliver from adopting events', async () => {
    const mailer = await startMailer(20, allowing('shop'))
    await publishOrders(1)
    await net.run(shop.shutdown({ drain: 100 }))
    expect(mailer.inspect().events.adopted).toBe(0)
    expect(letters).toMatchObject([{ node: 'shop', reason: 'closed' }])
  })

  it('lets another publisher adopt the events, although a different node has a dead-letter hook', async () => {
    await start('archive')
    const other = await net.node({ name: 'other' })
    await other.publish('started', 1)
    await startMailer(20, allowing('shop', 'other'))
    const orders = await publishOrders(1)
    await net.run(shop.shutdown({ drain: 100 }))
    await expectMailed(orders)
  })

  it('receives the headers of each adopted event', async () => {
    await startMailer(20, { authorize: async ({ method, headers }) => method !== 'deliver' || 'token' in headers })
    await net.run(shop.publish('order.placed', 1, { headers: { token: 'a' } }))
    await net.run(shop.shutdown({ drain: 100 }))
    await expectMailed([1])
  })

  it('keeps a denied publisher from reserving a concurrency slot', async () => {
    await startMailer(20, allowing('mailer'))
    const turn = shop.callCb('shoal.events', 'awaitTurn', ['order.placed', 'mailer'], { nodes: ['mailer'] })
    expect(await rejection(net.run(turn))).toMatchObject({ code: 'UNAUTHORIZED' })
  })
})

describe('a node that is asked to adopt events', () => {
  const record = {
    event: 'order.placed',
    id: 'a',
    group: 'mailer',
    retries: 1,
    headers: {},
    localFirst: true,
    failures: 0,
    delayMs: 0,
    emptyMs: 0,
  }
  const adopt = (...args: unknown[]): Promise<unknown> =>
    net.run(shop.callCb('shoal.events', 'adopt', args, { nodes: ['shop'] }))

  it.each<[string, unknown[]]>([
    ['no list', ['events']],
    ['missing data', [[record]]],
    ['a pattern as the event name', [[record, { ...record, event: '*' }], 1, 2]],
    ['too many retries', [[record, { ...record, retries: 1e9 }], 1, 2]],
    ['invalid headers', [[record, { ...record, headers: { a: 1 } }], 1, 2]],
  ])('refuses a whole batch with %s', async (_what, args) => {
    expect(await rejection(adopt(...args))).toMatchObject({ code: 'REMOTE' })
    expect(shop.inspect().events.held).toBe(0)
  })

  it('counts the headers toward its size limit', async () => {
    const records = Array.from({ length: 250 }, () => ({ ...record, headers: { large: 'a'.repeat(16_000) } }))
    for (let batch = 0; batch < 17; batch++) await adopt(records, ...records.map(() => 1))
    expect(shop.inspect().events.held).toBeLessThan(2 ** 26 / 16_000)
  })

  it('counts the time for which the group was already empty', async () => {
    expect(await adopt([{ ...record, emptyMs: 295_000 }], 7)).toBe(1)
    await net.advance(6_500)
    expect(letters).toMatchObject([{ id: 'a', data: 7, attempts: 0, reason: 'no-member' }])
  })

  it('does not delay its own leave for the adopted events', async () => {
    await start('other')
    await adopt([record], 7)
    const startedAt = net.now()
    await net.run(shop.leave({ drain: 30_000 }))
    expect(net.now() - startedAt).toBeLessThan(2_500)
    expect(shop.inspect().events.handedOver).toBe(1)
  })
})

describe('a dead-letter hook', () => {
  it('receives every event whose retries are used up, on the node that holds it then', async () => {
    await start('other')
    await startMailer(3)
    const options = { headers: { tenant: 'acme' }, receipt: true } as const
    const receipts = await net.run(Promise.all([0, 1, 2].map((n) => shop.publish('order.placed', { n }, options))))
    await net.advance(50)
    await net.run(shop.shutdown({ drain: 0 }))
    await net.advance(10_000)
    expect(letters.sort((one, other) => one.id.localeCompare(other.id))).toEqual(
      receipts.map(({ id }, n) => ({
        id,
        event: 'order.placed',
        group: 'mailer',
        data: { n },
        headers: { tenant: 'acme' },
        node: 'other',
        attempts: 4,
        reason: 'retries-exhausted',
        message: expect.stringContaining('no mail server'),
      })),
    )
  })

  it('is awaited by close, and can still make calls', async () => {
    const stored: unknown[] = []
    await (await startMailer()).provide('archive', { store: (data: unknown) => void stored.push(data) })
    await net.settled()
    shop.onDeadLetter(({ data }) => net.sleep(1_000).then(() => shop.callCb('archive', 'store', [data])))
    const orders = await publishOrders(2)
    await net.run(shop.close())
    expect(stored).toEqual(orders)
  })

  it('that throws or hangs causes one fault each, and does not stop the other hooks or close', async () => {
    await startMailer()
    shop.onDeadLetter(() => Promise.reject(new Error('no database')))
    shop.onDeadLetter(() => new Promise(() => {}))
    const remove = shop.onDeadLetter(() => letters.splice(0))
    remove()
    await publishOrders(2)
    await net.run(shop.close())
    expect(letters).toHaveLength(2)
    expect(faults).toMatchObject([
      { code: 'EVENT_LOST' },
      { code: 'HOOK_FAILED', message: expect.stringContaining('no database') },
      { code: 'HOOK_FAILED', message: expect.stringContaining('2 calls of an onDeadLetter hook were still running') },
    ])
  })
})

it('a publisher holds its first event for a group whose last member left before then', async () => {
  await net.run((await startMailer()).shutdown())
  await net.advance(10_000)
  expect(await net.run(shop.publish('order.placed', 1))).toBe(1)
  await startMailer()
  await expectMailed([1])
})
