/** When `publish` rejects, no subscriber has received the event. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { OutgoingMiddleware, ShoalNode, SubscribeOptions } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { rejection } from '../../support/nodes/test-nodes.ts'

const MESSAGE_BYTES_MAX = 16 * 1024 * 1024 + 64 * 1024

let net: TestNetwork
let shop: ShoalNode
let worker: ShoalNode
let received: string[]
let outgoing: OutgoingMiddleware

beforeEach(async () => {
  net = createTestNetwork()
  outgoing = (_call, next) => next()
  shop = await net.node({ name: 'shop', useOutgoing: [(call, next) => outgoing(call, next)] })
  worker = await net.node({ name: 'worker' })
  shop.on('fault', () => {})
  received = []
})
afterEach(() => net.close())

async function subscribe(node: ShoalNode, options: SubscribeOptions = {}): Promise<void> {
  const handle = (): Promise<void> => {
    received.push(node.name)
    return net.sleep(1_000)
  }
  await node.subscribe('file', handle, options)
  await net.settled()
}

it.each<[string, SubscribeOptions]>([
  ['an ungrouped subscriber', {}],
  ['a group with retries', { group: 'scan', retries: 1 }],
])('an event that is slightly too large for %s does not reach a local subscriber either', async (_who, options) => {
  await subscribe(shop)
  await subscribe(worker, options)
  const error = await net.run(rejection(shop.publish('file', new Uint8Array(MESSAGE_BYTES_MAX - 100))))
  expect(error).toMatchObject({ code: 'TOO_LARGE', executed: 'no' })
  await net.advance(100)
  expect(received).toEqual([])
})

it('an event at the limit of nesting reaches either all subscribers or none', async () => {
  await subscribe(shop)
  await subscribe(worker)
  const outcomes = new Set<string>()
  for (let depth = 60; depth < 68; depth++) {
    const data = Array.from({ length: depth }).reduce((inner) => [inner], 1)
    const outcome = await net.run(shop.publish('file', data).catch(() => 'rejected'))
    await net.advance(10)
    outcomes.add(`${outcome}: ${received.splice(0).length}`)
  }
  expect([...outcomes]).toEqual(['2: 2', 'rejected: 0'])
})

it('publish resolves if a local subscriber has the event and the failover of another group cannot be sent', async () => {
  shop = await net.node({ local: 'reference' })
  shop.on('fault', () => {})
  await subscribe(shop)
  await subscribe(shop, { group: 'scan', maxInFlight: 1 })
  await subscribe(worker, { group: 'scan' })
  await net.run(shop.publish('file', 1))
  expect(await net.run(shop.publish('file', () => {}, { receipt: true }))).toMatchObject({
    taken: 1,
    missed: [{ node: 'worker', group: 'scan' }],
  })
  expect(shop.inspect().events.lost).toBe(1)
})

it('publish rejects if middleware stops every delivery, and resolves if it stops only one', async () => {
  await subscribe(shop)
  await subscribe(worker)
  let allowed = 0
  outgoing = (_call, next) => (allowed-- > 0 ? next() : Promise.reject(new Error('over quota')))
  expect(await net.run(rejection(shop.publish('file', 1)))).toMatchObject({ message: 'over quota' })
  expect(received).toEqual([])
  allowed = 1
  expect(await net.run(shop.publish('file', 1, { receipt: true }))).toMatchObject({
    taken: 1,
    missed: [{ why: 'over quota' }],
  })
})

it('a held event is rejected if its headers are too large together with those of a handler that has returned', async () => {
  await subscribe(worker, { group: 'scan', retries: 1 })
  const large = 'x'.repeat(10_000)
  let rejected: Promise<unknown> | undefined
  const upload = (): void => {
    rejected = rejection(net.sleep(10).then(() => shop.publish('file', 1, { headers: { own: large } })))
  }
  await shop.provide('files', { upload })
  await net.run(shop.callCb('files', 'upload', [], { headers: { inherited: large } }))
  await net.advance(100)
  expect(await rejected).toMatchObject({ code: 'INVALID_ARGUMENT' })
  expect(shop.inspect().events.held).toBe(0)
})
