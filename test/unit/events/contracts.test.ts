/** What the contract of an event adds, in virtual time: the groups that it needs, and validation by subscribers. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { type DeadLetter, defineService, event, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { rejection } from '../../support/nodes/test-nodes.ts'

let net: TestNetwork
let shop: ShoalNode
let faults: Error[]
let letters: DeadLetter[]
let received: unknown[]

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  faults = []
  letters = []
  received = []
  shop = await start('shop')
})
afterEach(() => net.close())

async function start(name: string): Promise<ShoalNode> {
  const node = await net.node({ name })
  node.on('fault', (fault) => faults.push(fault))
  node.onDeadLetter((letter) => letters.push(letter))
  return node
}

const receive = (data: unknown): void => void received.push(data)

describe('an event whose contract names a group', () => {
  const definition = event<number>({ groups: ['mailer'] })
  const { placed } = defineService('orders', { version: '1.0.0' }, { placed: definition }).events

  async function startMailer(retries: number, handle: () => unknown = () => {}): Promise<void> {
    const mailer = await start('mailer')
    await mailer.subscribe(placed, (order) => received.push(order) && handle(), { group: 'mailer', retries })
  }
  const fail = (): Promise<never> => Promise.reject(new Error('no mail server'))

  it.each([0, 2])('is held by a publisher that has never seen the group, which has %i retries', async (retries) => {
    expect(await net.run(shop.publish(placed, 1, { receipt: true }))).toMatchObject({ taken: 1, groups: ['mailer'] })
    await net.advance(60_000)
    await startMailer(retries)
    await net.advance(5_000)
    await net.run(shop.publish(placed, 2))
    await net.advance(5_000)
    expect(received).toEqual([1, 2])
    expect(shop.inspect().events).toMatchObject({ held: 0, lost: 0 })
  })

  it.each([0, 2])('gets the %i retries that the group announces later, even after a hand-over', async (retries) => {
    await start('other')
    await net.run(shop.publish(placed, 1))
    await net.run(shop.shutdown({ drain: 100 }))
    await startMailer(retries, fail)
    await net.advance(15_000)
    expect(received).toHaveLength(retries + 1)
    expect(letters).toMatchObject([{ data: 1, group: 'mailer', reason: 'retries-exhausted' }])
  })

  it('is not handed over while a group without retries is handling it', async () => {
    await startMailer(0, () => net.sleep(20_000))
    await net.settled()
    await net.run(shop.publish(placed, 1))
    await net.run(shop.shutdown({ drain: 100 }))
    await net.advance(30_000)
    expect(received).toEqual([1])
    expect(letters).toMatchObject([{ data: 1, reason: 'closed' }])
  })

  it('becomes a dead letter if the group has no member for five minutes', async () => {
    await net.run(shop.publish(placed, 1))
    await net.advance(302_000)
    expect(letters).toMatchObject([{ data: 1, group: 'mailer', reason: 'no-member' }])
    expect(faults).toMatchObject([{ code: 'EVENT_LOST' }])
  })

  it.each([['mailer'], [['']], [[7]]])('cannot be defined with the groups %j', (groups) => {
    expect(() => event({ groups: groups as never })).toThrow("a list of group names such as ['mailer']")
  })

  it('makes handled wait for the group', async () => {
    const published = shop.publish(placed, 1, { handled: true })
    void net.sleep(5_000).then(() => startMailer(0))
    expect(await net.run(published)).toBe(1)
    expect(received).toEqual([1])
  })
})

describe('a subscriber with validate', () => {
  const input = z.object({ id: z.string(), locale: z.string().default('en') })
  const Orders = defineService('orders', { version: '2.0.0' }, { placed: event({ input }), closed: event<number>() })

  async function publishAll(...events: (readonly [string, unknown])[]): Promise<void> {
    await net.settled()
    for (const [name, data] of events) await net.run(shop.publish(name, data))
    await net.advance(5_000)
  }

  it("receives the schema's output, and reports invalid data instead of receiving it", async () => {
    const mailer = await start('mailer')
    await mailer.subscribe(Orders, { placed: receive, closed: receive }, { validate: true })
    await publishAll(['orders.placed', { id: 7 }], ['orders.placed', { id: 'a' }], ['orders.closed', 1])
    expect(received).toEqual([{ id: 'a', locale: 'en' }, 1])
    expect(faults).toMatchObject([{ message: expect.stringMatching(/'orders.placed' does not match.*data\.id: /) }])
  })

  it.each([
    ['a synchronous', z.string()],
    ['an asynchronous', z.string().refine(async (id) => id !== '')],
  ])('fails each attempt for data that %s schema rejects, so that it becomes a dead letter', async (_what, id) => {
    const { paid } = defineService('orders', { version: '1.0.0' }, { paid: event({ input: id }) }).events
    await (await start('mailer')).subscribe(paid, receive, { group: 'mailer', retries: 1, validate: true })
    await publishAll(['orders.paid', 42], ['orders.paid', 'a'])
    expect(received).toEqual(['a'])
    expect(letters).toMatchObject([{ data: 42, attempts: 2, message: expect.stringContaining('does not match') }])
  })

  it('can stop its own subscription from its handler', async () => {
    const stop = (): Promise<void> => subscription.stop().then(() => receive('stopped'))
    const subscription = await shop.subscribe(Orders.events.placed, stop, { validate: true })
    await publishAll(['orders.placed', { id: 'a' }])
    expect(received).toEqual(['stopped'])
  })

  it('needs a contract', async () => {
    expect(await rejection(shop.subscribe('orders.*', receive, { validate: true }))).toMatchObject({
      code: 'INVALID_ARGUMENT',
      message: expect.stringContaining('subscribe with a contract'),
    })
  })
})

it('a subscriber without validate receives a value that the schema has transformed once', async () => {
  const input = z.number().transform((euros) => euros * 100)
  const { paid } = defineService('orders', { version: '1.0.0' }, { paid: event({ input }) }).events
  await shop.subscribe(paid, receive)
  await net.run(shop.publish(paid, 2))
  expect(received).toEqual([200])
})

describe('the handlers of a contract', () => {
  const Orders = defineService('orders', { version: '1.0.0' }, { placed: event<number>(), changed: event<number>() })

  it('can call each other through this', async () => {
    const handlers = {
      placed: receive,
      changed(id: number) {
        this.placed(id)
      },
    }
    await net.run(shop.subscribe(Orders, handlers))
    await net.run(shop.publish(Orders.events.changed, 1))
    await net.advance(100)
    expect(received).toEqual([1])
  })

  it('can be proxies that treat every property as a method', async () => {
    const placed = new Proxy(receive, { get: () => receive })
    await net.run(shop.subscribe(Orders, { placed }))
    await net.run(shop.publish(Orders.events.placed, 1))
    await net.advance(100)
    expect(received).toEqual([1])
  })

  it('do not deadlock if one function stops both of its subscriptions', async () => {
    const placed = async (id: number): Promise<void> => {
      await Promise.all(subscriptions.map((each) => each.stop()))
      receive(id)
    }
    const subscriptions = await net.run(Promise.all([1, 2].map(() => shop.subscribe(Orders, { placed }))))
    await net.run(shop.publish(Orders.events.placed, 1))
    await net.advance(1_000)
    expect(received).toContain(1)
  })
})
