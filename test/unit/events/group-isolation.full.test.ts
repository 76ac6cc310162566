/** The backlog of one consumer group does not stop the events of other groups. */

import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { HeldBudget } from '../../../src/events/groups/held-budget.ts'
import type { ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { newBudget } from '../../support/budgets.ts'
import { rejection } from '../../support/nodes/test-nodes.ts'

const DOCUMENT = new Uint8Array(1_000_000)

let net: TestNetwork
let shop: ShoalNode
let worker: ShoalNode
let mails: number

beforeEach(async () => {
  net = createTestNetwork()
  shop = await net.node({ name: 'shop' })
  worker = await net.node({ name: 'worker' })
  mails = 0
  await worker.subscribe('*.placed', () => void mails++, { group: 'mailer', retries: 3 })
})
afterEach(() => net.close())

/** Starts and stops the only member of each group. A group subscribes to the events that begin with its name. */
async function abandon(...groups: string[]): Promise<void> {
  const node = await net.node()
  for (const group of groups) await node.subscribe(`${group}.*`, () => {}, { group, retries: 3 })
  await net.settled()
  await net.run(node.shutdown())
}

/** Publishes more than a group may hold, and returns the number of accepted events. */
async function fill(node: ShoalNode, group: string): Promise<number> {
  const published = Array.from({ length: 70 }, () => node.publish(`${group}.changed`, DOCUMENT))
  return (await net.run(Promise.allSettled(published))).filter(({ status }) => status === 'fulfilled').length
}

describe('a stuck group', () => {
  it('keeps 64 MiB of events, and leaves room for further stuck groups and a healthy group', async () => {
    await abandon('audit', 'search', 'stats')
    expect([await fill(shop, 'audit'), await fill(shop, 'search'), await fill(shop, 'stats')]).toEqual([67, 33, 17])
    await net.run(shop.publish('order.placed', DOCUMENT, { handled: ['mailer'] }))
    await net.advance(290_000)
    expect(shop.inspect().events).toMatchObject({ held: 117, lost: 0 })
  })

  it('keeps 100,000 small events, and leaves room for another group', () => {
    const budget = new HeldBudget(
      { budget: newBudget(2_048), isLow: () => false },
      () => 0,
      () => {},
    )
    budget.record('audit', 'events', 99_999)
    expect(budget.hasCapacity('audit', 50)).toBe(true)
    budget.record('audit', 'events', 1)
    expect([budget.hasCapacity('audit', 50), budget.hasCapacity('mailer', 50)]).toEqual([false, true])
  })

  it('is named in the rejection of a shared event, until a member discards its backlog', async () => {
    await abandon('audit')
    await fill(shop, 'audit')
    const error = await net.run(rejection(shop.publish('audit.placed', DOCUMENT)))
    expect(error).toMatchObject({ code: 'OVERLOADED', executed: 'no' })
    expect(String(error)).toContain("the group 'audit', which has 67 unhandled events")
    expect(String(error)).not.toContain('mailer')
    await worker.subscribe('audit.*', () => {}, { group: 'audit' })
    await net.advance(5_000)
    await net.run(shop.publish('audit.placed', DOCUMENT, { handled: ['audit', 'mailer'] }))
    expect(mails).toBe(1)
  })

  it('does not stop the adoption of the events of another group', async () => {
    await abandon('audit', 'search')
    await fill(worker, 'audit')
    const deadLetters: string[] = []
    shop.onDeadLetter(({ group }) => deadLetters.push(group))
    for (let n = 0; n < 6; n++) await net.run(shop.publish('audit.changed', DOCUMENT))
    await net.run(shop.publish('search.changed', DOCUMENT))
    await net.run(shop.shutdown())
    expect(deadLetters).toEqual(Array(6).fill('audit'))
    expect(worker.inspect().events.held).toBe(68)
  })

  it('leaves concurrency slots for another group, even if each of its events has its own name', async () => {
    await worker.subscribe('cart.*', () => net.sleep(20_000), { group: 'audit', retries: 1 })
    await net.settled()
    await net.run(Promise.all(Array.from({ length: 5_600 }, (_, n) => shop.publish(`cart.${n}`, n))))
    await net.run(shop.publish('order.placed', 1))
    await net.advance(100)
    expect(mails).toBe(1)
  })
})

it('a group that has run without retries for five minutes leaves no backlog when it stops', async () => {
  await abandon('audit')
  await worker.subscribe('audit.*', () => {}, { group: 'audit' })
  await net.advance(300_000)
  await net.run(worker.shutdown())
  await net.run(shop.publish('audit.changed', 1))
  expect(shop.inspect().events.held).toBe(0)
})
