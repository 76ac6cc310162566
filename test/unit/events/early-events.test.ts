/** The events that a node publishes before it has discovered their subscribers. Virtual time. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { isShoalError, type NodeOptions, type ShoalNode, type SubscribeOptions } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const MAILER = { group: 'mailer', retries: 3 }

let net: TestNetwork
let worker: ShoalNode
let received: unknown[]
let faults: string[]

beforeEach(async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  worker = await net.node({ name: 'worker' })
  received = []
  faults = []
})
afterEach(() => net.close())

async function subscribe(node: ShoalNode, options: SubscribeOptions = MAILER): Promise<void> {
  await net.run(node.subscribe('order.placed', (order) => void received.push(order), options))
  await net.advance(10)
}

/** Starts a publisher that knows no other node. */
async function startAlone(options: Pick<NodeOptions, 'useOutgoing'> = {}): Promise<ShoalNode> {
  const shop = await net.run(net.node({ ...options, name: 'shop', seeds: [] }))
  shop.on('fault', (fault) => isShoalError(fault, 'EVENT_LOST') && faults.push(fault.message))
  return shop
}

async function meet(shop: ShoalNode): Promise<void> {
  await net.run(shop.join([worker.address]))
  await net.advance(5_000)
}

it('gives a group with retries each event once, as it was published, if the group had subscribed', async () => {
  await subscribe(worker)
  const shop = await startAlone()
  const order = { id: 1 }
  expect(await net.run(shop.publish('order.placed', order))).toBe(0)
  order.id = 2
  await meet(shop)
  await net.run(shop.publish('order.placed', order))
  await net.run(worker.subscribe('order.paid', () => {}))
  await net.advance(5_000)
  expect({ received, faults }).toEqual({ received: [{ id: 1 }, { id: 2 }], faults: [] })
})

it.each([{}, { group: 'mailer' }])('gives a subscriber with the options %o no earlier event', async (options) => {
  await subscribe(worker, options)
  const shop = await startAlone()
  await net.run(shop.publish('order.placed', 1))
  await meet(shop)
  await net.run(shop.publish('order.placed', 2))
  expect(received).toEqual([2])
})

it('gives a group that subscribes later no replay, and reports the loss once', async () => {
  const shop = await startAlone()
  await net.run(shop.publish('order.placed', 1))
  await subscribe(worker)
  await meet(shop)
  await subscribe(shop)
  expect(received).toEqual([])
  expect(faults).toEqual([expect.stringMatching(/group 'mailer' on 'worker'.*subscribed after the event.*'groups'/)])
  expect(shop.inspect().events.lost).toBe(1)
})

it('reports nothing for a new group if the event had a subscriber', async () => {
  const shop = await startAlone()
  await subscribe(shop, {})
  await net.run(shop.publish('order.placed', 1))
  await subscribe(worker)
  await meet(shop)
  expect({ received, faults }).toEqual({ received: [1], faults: [] })
})

it('delivers the event if an old member of the group is discovered after a new member', async () => {
  await subscribe(worker)
  const shop = await startAlone()
  await net.run(shop.publish('order.placed', 1))
  await subscribe(shop)
  await meet(shop)
  expect(received).toEqual([1])
})

it('keeps no event for which publish has rejected', async () => {
  await subscribe(worker)
  let hasToken = false
  const shop = await startAlone({
    useOutgoing: [(_call, next) => (hasToken ? next() : Promise.reject(new Error('no token')))],
  })
  await subscribe(shop, {})
  await expect(net.run(shop.publish('order.placed', 1))).rejects.toThrow('no token')
  hasToken = true
  await meet(shop)
  expect(received).toEqual([])
})

it('accepts unserializable data if the event has no subscriber', async () => {
  const shop = await startAlone()
  expect(await net.run(shop.publish('order.placed', () => {}))).toBe(0)
})

it('keeps no event beyond the first 30 s', async () => {
  await subscribe(worker)
  const shop = await startAlone()
  await net.run(shop.publish('order.placed', 1))
  await net.advance(30_000)
  await net.run(shop.publish('order.placed', 2))
  await meet(shop)
  await net.run(shop.publish('order.placed', 3))
  await net.advance(100)
  expect(received).toEqual([3])
})

it('keeps 16 MiB of events', async () => {
  await subscribe(worker)
  const shop = await startAlone()
  for (let count = 0; count < 20; count++) await net.run(shop.publish('order.placed', new Uint8Array(2 ** 20)))
  await meet(shop)
  expect(received).toHaveLength(16)
})
