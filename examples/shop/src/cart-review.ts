/** A batch job that prices abandoned carts. It shares the cart service and the database with the checkout. */
import type { CallOptions, ShoalNode } from 'shoal'
import { Cart } from './contracts.js'

export async function reviewCarts(node: ShoalNode, count: number, priority: CallOptions['priority'] = 'low') {
  // The calls that the cart service makes to the database inherit the priority.
  // All calls start at once and most of them wait, so the timeout must cover the whole job.
  const carts = node.stub(Cart, { priority, timeout: 300_000 })
  const results = await Promise.allSettled(
    Array.from({ length: count }, (_, n) => carts.get({ user: `archived-${n}` })),
  )
  const failed = results.filter(({ status }) => status === 'rejected').length
  return { reviewed: count - failed, failed }
}
