/** Sends a confirmation for each order. The workers form a consumer group, so one of them receives each event. */
import type { ShoalNode } from 'shoal'
import { Checkout, Database } from './contracts.js'

export interface Mail {
  to: string
  subject: string
  /** The same for every copy of a mail, so that a mail provider can drop duplicates. */
  idempotencyKey: string
}

export function startMailer(node: ShoalNode, send: (mail: Mail) => unknown) {
  const database = node.stub(Database)

  return node.subscribe(
    Checkout,
    {
      // An event can arrive again with a new delivery ID, so duplicates are recognized by the ID of the order.
      async placed({ orderId, email }) {
        if (await database.wasMailed(orderId)) return
        await send({ to: email, subject: `Your order ${orderId}`, idempotencyKey: orderId })
        // A crash before this line repeats the mail. Marking the order first would lose the mail instead.
        await database.markMailed(orderId)
      },
    },
    { group: 'mailer', retries: 5, maxInFlight: 50, validate: true },
  )
}
