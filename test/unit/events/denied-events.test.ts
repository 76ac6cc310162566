/** A consumer group whose `authorize` hook denies a single event, in virtual time. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.js'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.js'
import { WITHOUT_DEFAULTS } from '../../support/nodes/test-network.js'

let net: TestNetwork
let shop: ShoalNode
let isSuspended: boolean
let handled: string[]
let deadLetterReasons: string[]
let faults: Error[]

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  isSuspended = true
  handled = []
  deadLetterReasons = []
  faults = []
  shop = await net.node()
  shop.on('fault', (fault) => faults.push(fault))
  shop.onDeadLetter(({ reason }) => deadLetterReasons.push(reason))
  const mailer = await net.node({ authorize: ({ headers }) => !isSuspended || headers['tenant'] !== 'a' })
  mailer.on('fault', () => {})
  await mailer.subscribe('order', (tenant: string) => handled.push(tenant), { group: 'mailer', retries: 3 })
  await net.settled()
  for (const tenant of ['a', 'b']) {
    await net.run(shop.publish('order', tenant, { headers: { tenant } }))
    await net.advance(200)
  }
})
afterEach(() => net.close())

it(
  'reports a group that a denied event blocks, and turns the waiting events into dead letters',
  WITHOUT_DEFAULTS,
  async () => {
    await net.advance(65_000)
    expect(faults).toMatchObject([{ code: 'GROUP_BEHIND', message: expect.stringContaining('UNAUTHORIZED') }])
    await net.advance(240_000)
    expect(handled).toEqual([])
    expect(deadLetterReasons).toEqual(['no-member', 'no-member'])
  },
)

it('delivers all waiting events once the hook allows the denied event', async () => {
  isSuspended = false
  await net.advance(2_000)
  expect(handled).toEqual(['a', 'b'])
})

it('turns the waiting events into dead letters if the publisher leaves while the group is blocked', async () => {
  await net.node()
  await net.settled()
  await net.run(shop.shutdown({ drain: 100 }))
  expect(deadLetterReasons).toEqual(['closed', 'closed'])
})
