/** Which data a subscriber receives if the publisher changes its value after `publish`. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { defineService, event, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

class Order {
  state = 'published'
  attachment: Uint8Array | undefined

  toJSON(): object {
    return { ...this }
  }
}

const SILENT = { debug() {}, info() {}, warn() {}, error() {} }

let net: TestNetwork
let publisher: ShoalNode
let received: Order[]
let createOrder: () => Pick<Order, 'state'>

beforeEach(async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  publisher = await net.node()
  publisher.on('fault', () => {})
  received = []
  createOrder = () => new Order()
})
afterEach(() => net.close())

async function subscribe(node: ShoalNode, options: object = { group: 'audit' }): Promise<ShoalNode> {
  await net.run(node.subscribe('orders.changed', (order) => void received.push(order as Order), options))
  await net.settled()
  return node
}

async function publishAndChange(attachment?: Uint8Array): Promise<void> {
  const order = Object.assign(createOrder(), attachment && { attachment })
  await publisher.publish('orders.changed', order, { localFirst: false })
  order.state = 'changed'
}

/** Adds a member to the group, loses its host, and publishes a burst. Returns the states that arrived by failover. */
async function failOver(count: number, attachment?: Uint8Array): Promise<string[]> {
  const lost = await subscribe(await net.node())
  net.partition([lost])
  net.crash(lost)
  await net.run(Promise.all(Array.from({ length: count }, () => publishAndChange(attachment))))
  const remaining = count - received.splice(0).length
  expect(remaining).toBeGreaterThan(0)
  await net.until(() => received.length === remaining)
  return received.map(({ state }) => state)
}

it('a contract without a schema reads the data during the call of publish', async () => {
  const Orders = defineService('orders', { version: '1.0.0' }, { changed: event<Order>() })
  await subscribe(await net.node())
  const order = new Order()
  const publishing = publisher.publish(Orders.events.changed, order)
  order.state = 'changed'
  await net.run(publishing)
  expect(received).toMatchObject([{ state: 'published' }])
})

it('an event that fails over after publish has resolved carries the published data', async () => {
  await subscribe(await net.node())
  expect(new Set(await failOver(10))).toEqual(new Set(['published']))
})

it('an event that is sent to its node again after publish has resolved carries the published data', async () => {
  const subscriber = await subscribe(await net.node(), {})
  net.partition([subscriber])
  await net.run(publishAndChange())
  await net.advance(2_500)
  net.heal()
  await net.until(() => received.length === 1)
  expect(received).toMatchObject([{ state: 'published' }])
})

it("an event that fails over to a local handler keeps its class with local: 'reference'", async () => {
  publisher = await net.node({ local: 'reference' })
  publisher.on('fault', () => {})
  await subscribe(publisher)
  await failOver(10)
  for (const order of received) expect(order).toBeInstanceOf(Order)
})

/** Replaces the publisher with a node whose client middleware redacts the matching event data. */
async function redactIf(isSecret: (data: unknown) => boolean): Promise<void> {
  publisher = await net.node({
    useOutgoing: [
      (call, next) => {
        if (isSecret(call.args[1])) Object.assign(call.args, { 1: { state: 'redacted' } })
        return next()
      },
    ],
  })
  publisher.on('fault', () => {})
  await subscribe(await net.node())
}

it('client middleware sees the class of an event that fails over', async () => {
  await redactIf((data) => data instanceof Order)
  expect(new Set(await failOver(10))).toEqual(new Set(['redacted']))
})

it('client middleware sees the original value of an unchanged event that fails over', async () => {
  const order = { state: 'changed' }
  createOrder = () => order
  await redactIf((data) => data === order)
  expect(new Set(await failOver(10))).toEqual(new Set(['redacted']))
})

it('plain data that fails over through client middleware arrives as it was published', async () => {
  createOrder = () => ({ state: 'published' })
  await redactIf(() => false)
  expect(new Set(await failOver(10))).toEqual(new Set(['published']))
})

it('plain data arrives as it was published if middleware reads it after a wait', async () => {
  publisher = await net.node({
    useOutgoing: [(_, next) => net.sleep(5).then(next), (call, next) => call.args && next()],
  })
  await subscribe(await net.node())
  const order = { state: 'published' }
  const publishing = publisher.publish('orders.changed', order)
  order.state = 'changed'
  await net.run(publishing)
  expect(received).toEqual([{ state: 'published' }])
})

it('every event of a burst of 30 MiB fails over as it was published', async () => {
  await subscribe(await net.node())
  expect(new Set(await failOver(30, new Uint8Array(2 ** 20)))).toEqual(new Set(['published']))
})

it('an event that a member refuses fails over as it was published, although publish was not awaited', async () => {
  let refusals = 0
  await subscribe(await net.node({ authorize: () => ++refusals < 0, logger: SILENT }))
  await subscribe(await net.node())
  const order = new Order()
  const publishing = Array.from({ length: 10 }, () => publisher.publish('orders.changed', order))
  order.state = 'changed'
  await net.run(Promise.all(publishing))
  expect(refusals).toBeGreaterThan(0)
  expect(received.map(({ state }) => state)).toEqual(new Array(10).fill('published'))
})

it('an event that waits for a new local subscription arrives as it was published', async () => {
  const subscribing = publisher.subscribe('orders.changed', (order) => void received.push(order as Order))
  const order = new Order()
  const publishing = publisher.publish('orders.changed', order)
  order.state = 'changed'
  await net.run(Promise.all([subscribing, publishing]))
  expect(received).toMatchObject([{ state: 'published' }])
})

it('serializes an event once for several nodes with the same groups', async () => {
  for (const node of [publisher, await net.node(), await net.node()]) await subscribe(node, {})
  await net.advance(40_000)
  let count = 0
  await net.run(publisher.publish('orders.changed', { toJSON: () => ({ state: ++count }) }))
  expect(received).toEqual([{ state: 1 }, { state: 1 }, { state: 1 }])
})

it.each(['remote', 'local'])('serializes an event for one %s subscriber once', async (where) => {
  await subscribe(where === 'local' ? publisher : await net.node(), {})
  await net.advance(40_000) // A node that has just started keeps a copy of its events.
  let count = 0
  await net.run(publisher.publish('orders.changed', { toJSON: () => ({ state: `serialized ${++count}` }) }))
  expect([count, received]).toEqual([1, [{ state: 'serialized 1' }]])
})
