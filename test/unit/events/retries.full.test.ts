/** Redelivery to consumer groups with `retries`: the cases that need thousands of events or many virtual minutes. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { rejection } from '../../support/nodes/test-nodes.ts'
import { attempts, b, c, counts, faults, MAILER, mailer, net, shop, startShop } from './retries-scene.ts'

beforeEach(startShop)
afterEach(() => net.close())

describe('an event that a member of a group has not handled', () => {
  it('gets the full retention time after earlier events with its name were dropped', async () => {
    await mailer(b)
    await net.settled()
    await net.run(shop.publish('order.placed', 0))
    await net.advance(100)
    await net.run(b.leave())
    await net.run(shop.publish('order.placed', 1))
    await net.advance(330_000)
    expect(faults).toHaveLength(1)
    await mailer(c)
    await net.settled()
    await net.run(c.leave())
    await net.run(shop.publish('order.placed', 2))
    await net.advance(280_000)
    attempts.length = 0
    await mailer(await net.node({ name: 'd' }))
    await net.advance(5_000)
    expect(attempts.map(({ order }) => order)).toEqual([2])
    expect(shop.inspect().events).toMatchObject({ held: 0, lost: 1 })
  })
})

describe('events beyond the concurrency limit of a group', () => {
  it('stay queued as long as the members are handling events, however slowly', async () => {
    await mailer(b, () => net.sleep(400_000), { ...MAILER, timeout: 3_600_000 })
    await net.settled()
    const orders = Array.from({ length: 2_600 }, (_, n) => n) // This exceeds the in-flight limit of one queue.
    await net.run(Promise.all(orders.map((n) => shop.publish('order.placed', n))))
    await net.advance(390_000)
    expect(attempts.length).toBeLessThan(orders.length)
    await net.advance(420_000)
    expect(counts()).toEqual(orders.map(() => 1))
    expect(shop.inspect().events).toMatchObject({ held: 0, lost: 0 })
  })

  it('leave concurrency slots free for other events and calls', async () => {
    await b.provide('users', { find: () => 'ann' })
    const names = Array.from({ length: 12 }, (_, n) => `file.${n}`)
    for (const name of names) await b.subscribe(name, () => net.sleep(20_000), { group: 'scan', retries: 1 })
    await mailer(b)
    await net.settled()
    for (const name of names) await net.run(Promise.all(Array.from({ length: 1_000 }, (_, n) => shop.publish(name, n))))
    expect(await net.run(shop.callCb('users', 'find', [], { timeout: 1_000 }))).toBe('ann')
    await net.run(shop.publish('order.placed', 1))
    await net.advance(100)
    expect(attempts).toHaveLength(1)
  })

  it("are rejected before any delivery once the publisher's memory limit is reached", async () => {
    let received = 0
    await b.subscribe('file.*', () => void received++)
    await c.subscribe('file.added', () => net.sleep(10_000), { group: 'scan', retries: 1 })
    await net.settled()
    const file = new Uint8Array(15 * 1024 * 1024)
    for (let n = 0; n < 4; n++) await net.run(shop.publish('file.added', file))
    const refused = await net.run(rejection(shop.publish('file.added', file)))
    expect(refused).toMatchObject({ code: 'OVERLOADED', executed: 'no' })
    await net.advance(1_000)
    expect(received).toBe(4)
    await net.advance(20_000)
    expect(await net.run(shop.publish('file.added', file))).toBe(2)
  })
})
