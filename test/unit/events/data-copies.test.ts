/** What the handlers of one node receive if another handler changes the data of an event. Virtual time. */
import { deserialize, serialize } from 'node:v8'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import { budgetOf } from '../../../src/base/memory-budget.ts'
import { defineService, event, type ShoalNode, type SubscribeOptions } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork, type TestNodeOptions } from '../../../src/testing/index.ts'
import { assumeHeapLimit } from '../../support/heap-limit.ts'

declare const Temporal: { PlainDate: { from(text: string): object } }

// biome-ignore lint/suspicious/noExplicitAny: the handlers change data of many shapes
type Data = any

class Basket {
  readonly #items: string[]

  constructor(items: string[]) {
    this.#items = items
  }

  toJSON(): string[] {
    return this.#items
  }
}

const COPIES = 'the copies of events for their handlers'

let net: TestNetwork
let shop: ShoalNode
let worker: ShoalNode

beforeEach(() => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
})
afterEach(async () => {
  await net.close()
  vi.unstubAllEnvs()
})

async function start(options: TestNodeOptions = {}, workerOptions: TestNodeOptions = options): Promise<void> {
  shop = (await net.node(options)).on('fault', () => {})
  worker = (await net.node(workerOptions)).on('fault', () => {})
}

async function subscribe(handler: (data: Data) => unknown, options: SubscribeOptions = {}): Promise<void> {
  await net.run(worker.subscribe('sold', handler, options))
  await net.settled()
}

/** Returns what each of two handlers has received. */
async function publishToTwo(data: unknown, publisher = shop, groups: SubscribeOptions[] = [{}, {}]): Promise<Data[]> {
  const received: Data[] = []
  for (const options of groups) await subscribe((each) => void received.push(each), options)
  await net.run(publisher.publish('sold', data))
  await net.until(() => received.length === groups.length)
  return received
}

const withTypes = (from: (items: string[]) => unknown): TestNodeOptions => ({
  rpc: { codec: { types: { Basket: { class: Basket, from } } } },
})

describe('two handlers on one node', () => {
  const sale = () => ({
    items: [{ name: 'tea' }],
    stock: new Map([['tea', { left: 1 }]]),
    tags: new Set([['new']]),
    at: new Date(5),
    receipt: Buffer.from('paid'),
    link: new URL('http://shop.test/'),
  })

  function spoil({ items, stock, tags, at, receipt, link }: ReturnType<typeof sale>): void {
    items[0]!.name = 'cup'
    stock.get('tea')!.left--
    for (const tag of tags) tag.pop()
    at.setTime(0)
    receipt.fill(0)
    link.hash = 'spoiled'
  }

  it.each<[string, SubscribeOptions[]]>([
    ['without groups', [{}, {}]],
    ['of two groups', [{ group: 'audit' }, { group: 'billing' }]],
    ['with and without a group', [{ group: 'audit' }, {}]],
  ])("%s do not see each other's changes", async (_, groups) => {
    await start()
    const [first, second] = await publishToTwo(sale(), shop, groups)
    spoil(first)
    expect(second).toEqual(sale())
  })

  it('get copies of an event of their own node', async () => {
    await start()
    const [first, second] = await publishToTwo(sale(), worker)
    spoil(first)
    expect(second).toEqual(sale())
  })

  it("get the published object itself with local: 'reference', but copies of a remote event", async () => {
    await start({ local: 'reference' })
    const job = { steps: [1] }
    const received = await publishToTwo(job, worker)
    expect(received.map((each) => each === job)).toEqual([true, true])
    await net.run(shop.publish('sold', job))
    await net.until(() => received.length === 4)
    received[2].steps.pop()
    expect(received[3]).toEqual({ steps: [1] })
  })

  it('get their own instances of a registered class, and Temporal values', async () => {
    await start(withTypes((items) => new Basket(items)))
    const day = Temporal.PlainDate.from('2027-01-09')
    const [first, second] = await publishToTwo({ basket: new Basket(['tea']), day })
    first.basket.toJSON().pop()
    expect([second.basket instanceof Basket, second.basket.toJSON()]).toEqual([true, ['tea']])
    expect([second.day.constructor, `${second.day}`]).toEqual([day.constructor, '2027-01-09'])
  })

  it.each<[string, object]>([
    ['a frozen constant', Object.freeze({ name: 'standard' })],
    ['another class with toJSON', Object.create({ toJSON: () => 'text' })],
    ['a value that cannot be sent', new WeakMap()],
  ])('get what from has returned if that is %s, and copies of the other data', async (_, converted) => {
    await start(withTypes(() => converted))
    const basket = new Basket([])
    const [first, second] = await publishToTwo({ basket, byUser: new Map([['ann', basket]]), notes: ['gift'] })
    first.notes.pop()
    expect(second.basket).toBe(converted)
    expect(second.byUser.get('ann')).toBe(converted)
    expect(second.notes).toEqual(['gift'])
  })

  it('get their own instance of a registered class that freezes only itself', async () => {
    await start(withTypes((items) => Object.freeze(new Basket(items))))
    const [first, second] = await publishToTwo({ basket: new Basket(['tea']) })
    first.basket.toJSON().pop()
    expect(second.basket.toJSON()).toEqual(['tea'])
  })

  it('get copies with the cycles of a custom codec', async () => {
    await start({ rpc: { codec: { name: 'v8', encode: serialize, decode: deserialize } } })
    const order = { notes: ['gift'], self: {} }
    order.self = order
    const [first, second] = await publishToTwo(order)
    first.notes.pop()
    expect([second.notes, second.self === second]).toEqual([['gift'], true])
  })

  it('each get the output of their schema once, although that schema changes its input', async () => {
    await start()
    const addTax = (data: Data): unknown => Object.assign(data, { cents: data.cents + 20 })
    const Sales = defineService('sales', { version: '1.0.0' }, { sold: event({ input: z.any().transform(addTax) }) })
    const totals: number[] = []
    for (const group of ['audit', 'billing'])
      await net.run(
        worker.subscribe(Sales.events.sold, (data: Data) => void totals.push(data.cents), { group, validate: true }),
      )
    await net.settled()
    await net.run(shop.publish('sales.sold', { cents: 100 }))
    await net.until(() => totals.length === 2)
    expect(totals).toEqual([120, 120])
  })
})

it('retries, a hand-over and a dead letter have the published data after handlers have changed it', async () => {
  await start()
  const seen: string[] = []
  const take = (data: Data): void => void seen.push(data.items.pop())
  const takeAndFail = (data: Data): never => {
    take(data)
    throw new Error('try later')
  }
  worker.onDeadLetter(({ data }) => take(data))
  await subscribe(take)
  await subscribe(take)
  await subscribe(takeAndFail, { group: 'billing', retries: 3 })
  await net.run(shop.publish('sold', { items: ['tea'] }))
  await net.run(shop.shutdown({ drain: 0 }))
  await net.advance(60_000)
  expect(seen).toEqual(Array(7).fill('tea'))
})

describe('the copies for many handlers', () => {
  const HEAP_MIB = 8
  const rows = (length: number) => Array.from({ length }, (_, id) => ({ id }))
  const heldBytes = (): number => budgetOf(worker).heldBy(COPIES)
  let received: Set<unknown>
  let finish: PromiseWithResolvers<void>

  beforeEach(async () => {
    assumeHeapLimit(HEAP_MIB)
    await start()
    received = new Set()
    finish = Promise.withResolvers()
  })

  async function subscribeMany(count: number, isSlow: (index: number) => boolean): Promise<ReturnType<typeof vi.fn>> {
    const called = vi.fn((data: unknown) => void received.add(data))
    const handlerOf = (index: number) => (data: unknown) => called(data) ?? (isSlow(index) ? finish.promise : undefined)
    await net.run(Promise.all(Array.from({ length: count }, (_, index) => worker.subscribe('sold', handlerOf(index)))))
    await net.settled()
    return called
  }

  it.each([
    { size: 'a large event', data: rows(2_000), events: 1 },
    { size: 'events that are too small to be charged', data: Array.from({ length: 500 }, () => ({})), events: 3 },
  ])('of $size take at most an eighth of the heap, and every handler still runs', async ({ data, events }) => {
    const called = await subscribeMany(40, () => true)
    for (let count = 0; count < events; count++) await net.run(shop.publish('sold', data))
    expect(called).toHaveBeenCalledTimes(40 * events)
    expect(received.size).toBeLessThan(40 * events)
    expect(heldBytes()).toBeGreaterThan(0)
    expect(heldBytes()).toBeLessThanOrEqual((HEAP_MIB * 2 ** 20) / 8)
    finish.resolve()
    await net.advance(10)
    expect(heldBytes()).toBe(0)
  })

  it('are released one by one, so that one slow handler does not make later handlers share their data', async () => {
    await subscribeMany(5, (index) => index === 0)
    for (let count = 0; count < 6; count++) await net.run(shop.publish('sold', rows(1_000)))
    expect(received.size).toBe(30)
  })

  it('of a small event are made even if no memory is spare', async () => {
    await subscribeMany(2, () => false)
    const release = budgetOf(worker).holdBytes('other work', (HEAP_MIB * 2 ** 20) / 4, 0)
    await net.run(shop.publish('sold', rows(2)))
    release()
    expect(received.size).toBe(2)
  })
})

it('the copy of an object with a key such as 1000 takes no memory for all lower indexes', async () => {
  await start()
  const counts = Array.from({ length: 20_000 }, () => JSON.parse('{"1000":1}'))
  const before = process.memoryUsage().heapUsed
  const received = await publishToTwo(counts)
  // With an array behind each object, the two copies take 480 MB.
  expect(process.memoryUsage().heapUsed - before).toBeLessThan(200e6)
  expect(new Set(received).size).toBe(2)
})
