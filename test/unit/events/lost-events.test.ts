/** Events for subscribers that a publisher no longer lists, and the summaries of EVENT_LOST faults. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { isShoalError, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
let shop: ShoalNode
let worker: ShoalNode
let faults: string[]

beforeEach(async () => {
  net = createTestNetwork()
  shop = await net.node({ name: 'shop' })
  worker = await net.node({ name: 'worker' })
  faults = []
  shop.on('fault', (fault) => isShoalError(fault, 'EVENT_LOST') && faults.push(fault.message))
  worker.on('fault', () => {})
})
afterEach(() => net.close())

const ignore = (): void => {}

/** Publishes an event, and returns by how much the count of lost events has grown. */
async function lostByPublishing(): Promise<number> {
  const before = shop.inspect().events.lost
  await net.run(shop.publish('order.placed', 1))
  return shop.inspect().events.lost - before
}

describe('a subscriber that is declared dead', () => {
  beforeEach(async () => {
    await worker.subscribe('order.placed', ignore)
    await worker.subscribe('order.*', ignore)
    await worker.subscribe('order.placed', ignore, { group: 'mailer' })
    await net.settled()
  })

  it('counts once for its node and once for its group, for five minutes', async () => {
    net.crash(worker)
    await net.settled()
    expect(await lostByPublishing()).toBe(2)
    expect(faults).toContain(
      "the event 'order.placed' did not reach group 'mailer' on 'worker': the node was declared dead",
    )
    await net.advance(300_000)
    expect(await lostByPublishing()).toBe(0)
  })

  it('does not count for a group that has another member', async () => {
    await shop.subscribe('order.placed', ignore, { group: 'mailer' })
    net.crash(worker)
    await net.settled()
    expect(await lostByPublishing()).toBe(1)
  })

  it('stops counting when it returns, and does not count after it has left', async () => {
    net.partition([worker])
    await net.settled()
    expect(await lostByPublishing()).toBe(2)
    net.heal()
    await net.settled()
    expect(await lostByPublishing()).toBe(0)
    await net.run(worker.shutdown({ drain: 0 }))
    await net.settled()
    expect(await lostByPublishing()).toBe(0)
  })
})

describe('a group with retries that has had no member for five minutes', () => {
  it('counts its events as lost for an hour', async () => {
    await worker.subscribe('order.placed', ignore, { group: 'mailer', retries: 1 })
    await net.settled()
    await net.run(worker.shutdown())
    await net.advance(301_000)
    expect(await lostByPublishing()).toBe(1)
    expect(faults).toEqual([expect.stringContaining("group 'mailer', which has had no member for over five minutes")])
    await net.advance(3_600_000)
    expect(await lostByPublishing()).toBe(0)
  })

  it('counts nothing if it was retired', async () => {
    const old = await worker.subscribe('order.placed', ignore, { group: 'mailer', retries: 1 })
    await net.settled()
    await old.stop()
    await net.settled()
    await worker.subscribe('order.placed', ignore, { group: 'mailer' })
    await net.advance(301_000)
    await net.run(worker.shutdown())
    await net.settled()
    expect(await lostByPublishing()).toBe(0)
  })
})

it('reports the losses of 500 subscribers with ten faults and one summary', async () => {
  await Promise.all(Array.from({ length: 500 }, (_, n) => worker.subscribe('order.placed', ignore, { group: `g${n}` })))
  await net.settled()
  net.crash(worker)
  await net.settled()
  for (let n = 0; n < 4; n++) await lostByPublishing()
  await net.advance(60_000)
  expect(faults).toHaveLength(11)
  expect(faults.at(-1)).toContain('further events lost since the previous report: 1990;')
})

describe('a group without retries whose last member has left', () => {
  it('counts a missed event when it returns after an hour in which nothing was published', async () => {
    await worker.subscribe('order.placed', ignore, { group: 'mailer' })
    await net.settled()
    await net.run(worker.shutdown())
    await net.settled()
    expect(await lostByPublishing()).toBe(0)
    await net.advance(3_601_000)
    const successor = await net.node()
    await successor.subscribe('order.placed', ignore, { group: 'mailer' })
    await net.settled()
    expect(shop.inspect().events.lost).toBe(1)
  })

  it('counts the events that it missed when it returns, and not before', async () => {
    for (const pattern of ['order.placed', 'order.*']) await worker.subscribe(pattern, ignore, { group: 'mailer' })
    await net.settled()
    await net.run(worker.shutdown())
    await net.settled()
    expect([await lostByPublishing(), await lostByPublishing()]).toEqual([0, 0])
    for (const next of [await net.node(), await net.node()])
      for (const pattern of ['order.placed', 'order.*']) await next.subscribe(pattern, ignore, { group: 'mailer' })
    await net.settled()
    expect(shop.inspect().events.lost).toBe(2)
    expect(faults).toEqual([expect.stringContaining("group 'mailer' had no member for a while")])
  })
})

it('does not count an event that a dead subscriber receives with another pattern after its restart', async () => {
  await worker.subscribe('order.placed', ignore)
  await net.settled()
  net.crash(worker)
  await net.settled()
  await (await net.node({ name: 'worker' })).subscribe('order.*', ignore)
  await net.settled()
  expect(await lostByPublishing()).toBe(0)
})

it('counts the events that were queued for a stalled subscriber which then leaves', async () => {
  let handled = 0
  await worker.subscribe('order.placed', () => handled++)
  await net.settled()
  await lostByPublishing()
  net.freeze(worker)
  await lostByPublishing()
  for (let n = 0; n < 20; n++) await lostByPublishing()
  await net.advance(1_000)
  net.thaw(worker)
  await net.run(worker.shutdown({ drain: 0 }))
  await net.advance(40_000)
  expect(handled).toBeLessThan(3)
  expect(shop.inspect().events.lost).toBe(20)
})

describe('an event that an event handler publishes while its node drains', () => {
  async function billDuringShutdown(): Promise<void> {
    const bill = (): Promise<unknown> => net.sleep(500).then(() => shop.publish('invoice.created', 1))
    await shop.subscribe('order.placed', bill)
    await net.settled()
    await net.run(shop.publish('order.placed', 1))
    await net.run(shop.shutdown())
  }

  it.each([
    ["group 'mailer'", { group: 'mailer' }],
    ['subscribers', {}],
  ])('is reported as lost for the %s on that node', async (who, options) => {
    await shop.subscribe('invoice.created', ignore, options)
    await billDuringShutdown()
    expect(faults).toEqual([expect.stringContaining(`did not reach ${who} on 'shop': the node is shutting down`)])
  })

  it('is not lost if the group has a member on another node', async () => {
    let mails = 0
    for (const node of [shop, worker]) await node.subscribe('invoice.created', () => mails++, { group: 'mailer' })
    await billDuringShutdown()
    expect({ mails, faults }).toEqual({ mails: 1, faults: [] })
  })
})
