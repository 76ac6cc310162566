/** Redelivery to consumer groups with `retries`, in virtual time: each event is handled even if single members fail. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { rejection } from '../../support/nodes/test-nodes.ts'
import { cases, itInFullSuite } from '../../support/suite-size.ts'
import { attempts, b, c, counts, faults, MAILER, mailer, net, shop, startShop } from './retries-scene.ts'

beforeEach(startShop)
afterEach(() => net.close())

function fail(): never {
  throw new Error('no mail server')
}

describe('an event that a member of a group has not handled', () => {
  it.each<[string, (first: ShoalNode) => void]>([
    ['because its handler failed', () => {}],
    ['because its process died', (first) => net.crash(first)],
    ['because its node left before it was done', (first) => void first.leave({ drain: 100 }).then(() => first.close())],
  ])('%s is redelivered to another member', async (_why, end) => {
    let first: string | undefined
    for (const node of [b, c])
      await mailer(node, async () => {
        first ??= node.name
        if (node.name !== first) return
        await net.sleep(500)
        fail()
      })
    await net.settled()
    expect(await net.run(shop.publish('order.placed', 1))).toBe(1)
    await net.advance(50)
    end(first === 'b' ? b : c)
    await net.advance(20_000)
    expect(attempts.map(({ node }) => node)).toEqual(first === 'b' ? ['b', 'c'] : ['c', 'b'])
    expect(attempts.map(({ delivery }) => delivery.retry)).toEqual([0, 1])
    expect(new Set(attempts.map(({ delivery }) => delivery.id)).size).toBe(1)
    expect(shop.inspect().events).toMatchObject({ held: 0, lost: 0 })
    expect(faults).toEqual([])
  })

  it('is retried with exponential backoff, and is then reported as lost', async () => {
    for (const node of [b, c]) await mailer(node, fail, { group: 'mailer', retries: 6 })
    await net.settled()
    await net.run(shop.publish('order.placed', 1))
    await net.advance(120_000)
    expect(attempts).toHaveLength(7)
    const backoffs = attempts.slice(1).map(({ at }, n) => at - (attempts[n]?.at ?? 0))
    for (const [n, backoff] of backoffs.entries()) expect(backoff).toBeLessThan(1_000 * 2 ** n + 100)
    expect(Math.max(...backoffs.slice(3))).toBeGreaterThan(1_000)
    expect(faults).toEqual([
      expect.stringMatching(/^the event 'order.placed' \(shop-.*7 attempts failed, the last with: .*no mail server/),
    ])
    expect(shop.inspect().events).toMatchObject({ held: 0, lost: 1 })
  })

  it('is held while the group is empty, together with events that are published meanwhile', async () => {
    await mailer(b, () => net.sleep(1_000))
    await net.settled()
    await net.run(shop.publish('order.placed', 1))
    await net.run(b.leave({ drain: 100 }))
    await net.run(b.close())
    expect(await net.run(shop.publish('order.placed', 2))).toBe(1)
    await net.advance(60_000)
    attempts.length = 0
    await mailer(c)
    await net.advance(5_000)
    expect(attempts.map(({ order }) => order).sort()).toEqual([1, 2])
    expect(shop.inspect().events).toMatchObject({ held: 0, lost: 0, unheard: 0 })
  })

  itInFullSuite('is dropped when its group has been empty for five minutes', async () => {
    await mailer(b)
    await net.settled()
    await net.run(shop.publish('order.placed', 0))
    await net.advance(100)
    net.crash(b)
    await net.advance(40_000)
    for (const order of [1, 2]) await net.run(shop.publish('order.placed', order))
    await net.advance(302_000)
    expect(faults).toEqual([
      expect.stringContaining("2 'order.placed' events for the group 'mailer' are lost: no member accepted"),
    ])
    expect(await net.run(shop.publish('order.placed', 3))).toBe(0)
  })

  it.each(['shop', 'b'])('is redelivered with the data from the time of publishing, on node %s', async (name) => {
    let isDown = true
    await mailer(name === 'shop' ? shop : b, () => isDown && fail())
    await net.settled()
    const order = { state: 'placed' }
    const cancel = (): void => {
      order.state = 'cancelled'
    }
    await net.run(shop.publish('order.placed', order).then(cancel))
    await net.advance(20)
    isDown = false
    await net.advance(5_000)
    expect(attempts.map((each) => each.order)).toEqual([{ state: 'placed' }, { state: 'placed' }])
  })

  it('is reported at most once a minute per group, with the number of further losses', async () => {
    await mailer(b, fail, { group: 'mailer', retries: 1 })
    await net.settled()
    for (let n = 0; n < 50; n++) await net.run(shop.publish('order.placed', n))
    await net.advance(70_000)
    await net.run(shop.publish('order.placed', 50))
    await net.advance(5_000)
    expect(faults).toEqual([
      expect.stringMatching(/is lost: 2 attempts failed.*no mail server$/),
      expect.stringMatching(/^further events lost since the previous report: 49; the latest: .*no mail server$/),
      expect.stringMatching(/is lost: 2 attempts failed.*no mail server$/),
    ])
    expect(shop.inspect().events.lost).toBe(51)
  })
})

describe('events beyond the concurrency limit of a group', () => {
  it('are queued, and keep every concurrency slot of the members busy', async () => {
    let running = 0
    let peak = 0
    const send = async (): Promise<void> => {
      peak = Math.max(peak, ++running)
      await net.sleep(100)
      running--
    }
    for (const node of [b, c]) await mailer(node, send, { ...MAILER, maxInFlight: 5 })
    await net.settled()
    const startedAt = net.now()
    const orders = Array.from({ length: 200 }, (_, n) => n)
    const taken = await net.run(Promise.all(orders.map((n) => shop.publish('order.placed', n))))
    expect(new Set(taken)).toEqual(new Set([1]))
    await net.until(() => shop.inspect().events.held === 0, { timeout: 60_000 })
    expect(peak).toBe(10)
    expect(net.now() - startedAt).toBeLessThan(5_000) // The minimum is 2 s.
    expect(counts()).toEqual(orders.map(() => 1))
  })
})

describe('a publisher', () => {
  it('waits for its held events when it leaves', async () => {
    let isDown = true
    await mailer(b, () => isDown && fail())
    await net.settled()
    await net.run(shop.publish('order.placed', 1))
    await net.advance(20)
    isDown = false
    await net.run(shop.leave())
    expect(attempts).toHaveLength(2)
    expect(shop.inspect().events).toMatchObject({ held: 0, lost: 0 })
  })

  it('waits for the events that its last calls publish when it leaves', async () => {
    await mailer(b, () => attempts.length === 1 && fail())
    const place = async (): Promise<unknown> => {
      await net.sleep(1_000)
      return shop.publish('order.placed', 1)
    }
    await shop.provide('orders', { place })
    await net.settled()
    const placed = c.callCb('orders', 'place', [])
    await net.advance(100)
    await net.run(shop.leave())
    expect(await net.run(placed)).toBe(1)
    expect(attempts).toHaveLength(2)
    expect(shop.inspect().events).toMatchObject({ held: 0, lost: 0 })
  })

  it('delivers its held events to its own subscribers while leaving, but accepts no events from other nodes', async () => {
    let isDown = true
    const send = async (): Promise<void> => {
      await net.sleep(100)
      if (isDown) fail()
    }
    await mailer(shop, send, { ...MAILER, maxInFlight: 1 })
    await net.settled()
    for (const order of [1, 2, 3]) await net.run(shop.publish('order.placed', order))
    await net.advance(50)
    const left = shop.leave()
    await net.advance(60)
    isDown = false
    await net.run(b.publish('order.placed', 4))
    await net.run(left)
    expect(b.inspect().events.held).toBe(1)
    expect(attempts.map(({ order }) => order).sort()).toEqual([1, 1, 2, 3])
    expect(shop.inspect().events).toMatchObject({ held: 0, lost: 0 })
  })

  it('gives each event a unique ID, including events published by middleware', async () => {
    let isAudited = false
    const audit = (_call: unknown, next: () => unknown): unknown => {
      const isFirst = !isAudited
      isAudited = true
      if (isFirst) void audited.publish('order.audited')
      return next()
    }
    const audited = await net.node({ name: 'audited', useOutgoing: [audit] })
    const ids: string[] = []
    await b.subscribe('order.*', (_data, _event, { id }) => void ids.push(id), MAILER)
    await net.settled()
    await net.run(audited.publish('order.placed', 1))
    await net.advance(100)
    expect(ids).toHaveLength(2)
    expect(new Set(ids).size).toBe(2)
  })

  it.each([
    ['not a string', { tenant: 5 as unknown as string }],
    ['too long', { tenant: 'x'.repeat(100_000) }],
  ])('rejects an event with a header that is %s, and delivers it to no subscriber', async (_what, headers) => {
    await mailer(b)
    await net.settled()
    const refused = await net.run(rejection(shop.publish('order.placed', 1, { headers })))
    expect(refused).toMatchObject({ code: 'INVALID_ARGUMENT' })
    await net.advance(5_000)
    expect(attempts).toEqual([])
    expect(shop.inspect().events).toMatchObject({ published: 0, held: 0 })
  })

  it.each(cases(['inherited'], ['own']))('counts the %s headers of held events toward its 64 MiB', async (kind) => {
    await mailer(b)
    await net.settled()
    await net.run(b.shutdown())
    const options = { headers: { token: 'x'.repeat(16_000) } }
    const fill = async (): Promise<void> => {
      for (let n = 0; n < 5_000; n++) await shop.publish('order.placed', n, kind === 'own' ? options : {})
    }
    await shop.provide('orders', { fill })
    const filled = shop.callCb('orders', 'fill', [], kind === 'own' ? {} : options)
    await net.run(filled.catch(() => {}))
    expect(shop.inspect().events.held * 16_000).toBeLessThan(64 * 2 ** 20)
    expect(shop.inspect().events.held * 16_000).toBeGreaterThan(60 * 2 ** 20)
    expect(await rejection(shop.publish('order.placed', 0, options))).toMatchObject({ code: 'OVERLOADED' })
  })

  itInFullSuite(
    'names a full group in a metric and in one fault a minute, until a member takes the backlog',
    async () => {
      await mailer(b)
      await c.subscribe('order.placed', () => {}, { group: 'stock', retries: 3 })
      await net.settled()
      await net.run(b.shutdown())
      const data = new Uint8Array(4 * 2 ** 20)
      const publish = () => net.run(net.sleep(200).then(() => shop.publish('order.placed', data))).catch(() => 0)
      let rejected = 0
      for (let n = 0; n < 25; n++) rejected += Number((await publish()) === 0)
      expect(rejected).toBeGreaterThan(5)
      expect(faults).toEqual([expect.stringMatching(/group 'mailer' is full.*\(1 rejected.*add members/)])
      await net.advance(60_000)
      await publish()
      expect(faults.slice(1)).toEqual([
        expect.stringMatching(/group 'mailer' is behind.*near the limit/),
        expect.stringContaining(`(${rejected} rejected`),
      ])
      expect(shop.metrics()).toMatch(/^shoal_faults_total.*OVERLOADED.* 2$/m)
      expect(shop.metrics().match(/^shoal_events_rejected_total.*/gm)).toEqual([
        `shoal_events_rejected_total{messaging_consumer_group_name="mailer"} ${rejected + 1}`,
      ])

      await mailer(c)
      await net.advance(5_000)
      expect(await publish()).toBe(2)
      expect(shop.inspect().events.lost).toBe(0)
    },
  )

  it('reports the number of lost events when it closes with held events', async () => {
    await mailer(b, () => net.sleep(3_600_000), { ...MAILER, timeout: 3_600_000 })
    await net.settled()
    for (let n = 0; n < 3; n++) await net.run(shop.publish('order.placed', n))
    await net.run(shop.close())
    expect(faults).toEqual(['this node was closed while it still held events for consumer groups; events lost: 3'])
  })

  it('gets a receipt that lists the groups that accepted and missed the event', async () => {
    await mailer(b)
    await c.subscribe('order.*', () => net.sleep(1_000), { group: 'stock', maxInFlight: 1 })
    await net.settled()
    const receipt = { receipt: true } as const
    expect(await net.run(shop.publish('order.placed', 1, receipt))).toEqual({
      id: expect.stringMatching(/^shop-/),
      taken: 2,
      missed: [],
      groups: expect.arrayContaining(['mailer', 'stock']),
    })
    expect(await net.run(shop.publish('order.placed', 2, receipt))).toMatchObject({
      taken: 1,
      groups: ['mailer'],
      missed: [{ node: 'c', group: 'stock', why: expect.stringContaining('maxInFlight') }],
    })
    expect(faults).toEqual([expect.stringContaining("did not reach group 'stock' on 'c'")])
  })
})

it('subscribe() rejects retries without a group, and explains the fix', async () => {
  expect(await rejection(b.subscribe('tick', () => {}, { retries: 1 }))).toMatchObject({
    code: 'INVALID_ARGUMENT',
    message: expect.stringContaining('pass the option group too'),
  })
})
