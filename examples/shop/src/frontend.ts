/** The public API of the shop. The HTTP gateway exposes this service and no other. */
import type { ShoalNode } from 'shoal'
import { Cart, Catalog, Checkout, Database, Frontend } from './contracts.js'

export function startFrontend(node: ShoalNode) {
  const catalog = node.stub(Catalog)
  const carts = node.stub(Cart)
  const checkout = node.stub(Checkout)
  const database = node.stub(Database)

  return node.provide(Frontend, {
    search: (query) => catalog.search(query),
    product: ({ sku }) => catalog.get(sku),
    cart: (query) => carts.get(query),
    setQuantity: (change) => carts.setQuantity(change),
    order: (request) => checkout.place(request),
    reports: () => database.readReports(),
  })
}
