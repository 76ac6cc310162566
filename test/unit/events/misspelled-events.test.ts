/** The warning about an event whose name almost matches a subscription. */
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest'
import { isNearMatch, MisspelledEvents } from '../../../src/events/diagnostics/misspelled-events.js'
import { createTestNetwork } from '../../../src/testing/index.js'

let warnings: string[]

beforeEach(() => {
  warnings = []
  vi.spyOn(process, 'emitWarning').mockImplementation((message, options) => {
    if ((options as { code?: string } | undefined)?.code === 'SHOAL_MISSPELLED_EVENT') warnings.push(String(message))
  })
})
afterEach(() => void vi.restoreAllMocks())

it.each([
  ['orders.placed', 'order.placed'],
  ['category.added', 'categories.added'],
  ['orders.placed', 'order.*'],
  ['orders.eu.book.placed', 'order.**.placed'],
  ['orderPlaced', 'order.placed'],
  ['order_placed', 'Order.Placed'],
  ['order.canceled', 'order.cancelled'],
  ['mail.recieved', 'mail.received'],
])('%s is a near match of %s', (event, pattern) => {
  expect(isNearMatch(event, pattern)).toBe(true)
})

it.each([
  ['user.created', 'user.updated'],
  ['user.created.v1', 'user.created.v2'],
  ['user.locked', 'user.blocked'],
  ['user.locked', 'user.unlocked'],
  ['order.packed', 'order.picked'],
  ['order.create', 'order.created'],
  ['credit.sent', 'credit.spent'],
  ['room.123456', 'room.124356'],
  ['room.1.23', 'room.12.3'],
  ['zone.a', 'zone.b'],
  ['order.placed.late', 'order.*'],
  ['order', 'order.**'],
  ['orders.paid', 'order.placed'],
])('%s is not a near match of %s', (event, pattern) => {
  expect(isNearMatch(event, pattern)).toBe(false)
})

it('a publisher warns once of a near match on another node, even if that node subscribes later', async () => {
  const net = createTestNetwork()
  onTestFinished(() => net.close())
  const [shop, mailer] = [await net.node({ name: 'shop' }), await net.node({ name: 'mailer' })]
  await shop.publish('orders.placed', 1)
  for (const name of ['order.placed', 'user.created', 'users.created']) await mailer.subscribe(name, () => {})
  for (let round = 0; round < 2; round++) {
    await net.advance(10_000)
    expect(await shop.publish('orders.placed', 1)).toBe(0)
    expect(await shop.publish('user.updated', 1)).toBe(0)
    expect(await shop.publish('user.created', 1)).toBe(1)
  }
  expect(warnings).toEqual([
    expect.stringMatching(/orders\.placed. has no subscriber, but node .mailer. subscribes to .order\.placed/),
  ])
})

it('many event names cause a bounded number of comparisons and warnings', () => {
  let comparisons = 0
  let now = 0
  function* subscriptions() {
    for (let at = 0; at < 1_000; at++) {
      comparisons++
      yield { pattern: 'order.*', group: '', retries: 0, node: 'mailer' }
    }
  }
  const events = new MisspelledEvents({ subscriptions }, () => now)
  for (let id = 0; id < 1_000; id++) events.handleUnmatched(`room.${id}`)
  expect(comparisons).toBeLessThanOrEqual(5_100)
  now += 10_000
  for (let id = 0; id < 1_000; id++) events.handleUnmatched(`orders.${id}`)
  expect(warnings).toHaveLength(10)
})
