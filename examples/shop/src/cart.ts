/** Shopping carts. They are stored in the database, so any instance can serve any user. */
import type { ShoalNode } from 'shoal'
import { Cart, Catalog, Database } from './contracts.js'

export function startCart(node: ShoalNode) {
  const catalog = node.stub(Catalog)
  // A nested call ends with its handler's deadline at the latest. This timeout lets a batch job wait for the database.
  const database = node.stub(Database, { timeout: 300_000 })

  return node.provide(Cart, {
    async get({ user }) {
      const items = await database.readCart({ user })
      const prices = await Promise.all(items.map(async (item) => (await catalog.get(item.sku)).cents * item.quantity))
      return { items, cents: prices.reduce((sum, cents) => sum + cents, 0) }
    },
    // Setting a quantity is idempotent. Adding to a quantity would not be.
    async setQuantity(change) {
      if (change.quantity > 0) await catalog.get(change.sku) // rejects an unknown product
      await database.writeCartItem(change)
    },
  })
}
