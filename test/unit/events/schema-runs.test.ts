/** How often the schema of an event runs, in virtual time. */
import { expect, it } from 'vitest'
import { z } from 'zod'
import { defineService, event } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'

it.each([
  ['only in publish by default', false, { shop: 3, ledger: 0 }],
  ['also for each delivery with the option validate', true, { shop: 3, ledger: 3 }],
])('the schema of an event runs %s', async (_, validate, expected) => {
  await using net = createTestNetwork()
  const [shop, ledger] = [await net.node(), await net.node()]
  const runs = { shop: 0, ledger: 0 }
  const paidOn = (side: keyof typeof runs) =>
    defineService('payments', { version: '1.0.0' }, { paid: event({ input: z.number().refine(() => ++runs[side]) }) })
      .events.paid
  const received: number[] = []
  await net.run(ledger.subscribe(paidOn('ledger'), (amount) => void received.push(amount), { validate }))
  await net.settled()
  const paid = paidOn('shop')
  for (const amount of [1, 2, 3]) await net.run(shop.publish(paid, amount))
  await net.advance(100)
  expect([received, runs]).toEqual([[1, 2, 3], expected])
})
