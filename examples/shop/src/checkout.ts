/** Turns a cart into an order, at most once for each idempotency key of a user. */
import { context, propagation } from '@opentelemetry/api'
import type { InputOf, ShoalNode } from 'shoal'
import { Cart, Checkout, Database } from './contracts.js'

export function startCheckout(node: ShoalNode) {
  const carts = node.stub(Cart)
  const database = node.stub(Database)

  async function insertOrder(request: InputOf<typeof Checkout, 'place'>) {
    const cart = await carts.get({ user: request.user })
    // The outbox row stores the trace context, so that the mail appears in the trace of its order.
    const trace = {}
    propagation.inject(context.active(), trace)
    return database.insertOrder({ ...request, ...cart }, trace)
  }

  return node.provide(Checkout, {
    async place(request) {
      // Two attempts can run at the same time on different instances, and both can find no order here. Only the unique
      // key in the database prevents a second order: `insertOrder` then returns the order of the other attempt.
      const order = (await database.findOrder(request)) ?? (await insertOrder(request))
      if (order.email !== request.email)
        throw Checkout.errors.KEY_REUSED({ user: request.user }, 'This idempotency key belongs to a different request')
      return order
    },
  })
}
