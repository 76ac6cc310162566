/** A batch job that prices abandoned carts. It shares the cart service and the database with the checkout. */
import type { CallOptions, ShoalNode } from 'shoal'
import { Cart } from './contracts.js'

const WORKERS = 200

export async function reviewCarts(node: ShoalNode, count: number, priority: CallOptions['priority'] = 'low') {
  // The calls that the cart service makes to the database inherit the priority.
  const carts = node.stub(Cart, { priority })
  const result = { reviewed: 0, failed: 0 }
  let next = 0

  async function work() {
    while (next < count) {
      await carts.get({ user: `archived-${next++}` }).then(
        () => result.reviewed++,
        () => result.failed++,
      )
    }
  }

  await Promise.all(Array.from({ length: WORKERS }, work))
  return result
}
