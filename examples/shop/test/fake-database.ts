/**
 * Replaces the database service in the tests that run in virtual time, which does not wait for real queries.
 * Every handler uses the tables in one synchronous step, which is atomic and isolated, like a serializable transaction.
 */
import { randomUUID } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import type { ShoalNode } from 'shoal'
import { Database, type Item, type Order, type OutboxRow, type SalesReport } from '../src/contracts.js'
import { ARCHIVE_MS } from '../src/database.js'

export function startFakeDatabase(node: ShoalNode) {
  const carts = new Map<string, Item[]>()
  const orders = new Map<string, Order>() // UNIQUE (user, idempotencyKey)
  const outbox = new Map<number, OutboxRow>()
  const mailed = new Set<string>()
  const reports = new Map<string, SalesReport>()
  let lastRowId = 0
  const keyOf = (request: { user: string; idempotencyKey: string }) => `${request.user}/${request.idempotencyKey}`

  return node.provide(Database, {
    async readCart({ user }) {
      if (user.startsWith('archived-')) await node.clock.sleep(ARCHIVE_MS)
      return carts.get(user) ?? []
    },
    writeCartItem({ user, sku, quantity }) {
      const others = (carts.get(user) ?? []).filter((item) => item.sku !== sku)
      carts.set(user, quantity === 0 ? others : [...others, { sku, quantity }])
    },

    findOrder: (request) => orders.get(keyOf(request)),
    /** Stores the order, empties the cart and writes the outbox row, or does none of these. */
    insertOrder(draft, trace) {
      const { user, email, items, cents } = draft
      // The key comes first, because an earlier attempt with this key has emptied the cart.
      const existing = orders.get(keyOf(draft))
      if (existing !== undefined) return existing
      if (items.length === 0) throw Database.errors.CART_EMPTY({ user })
      if (!isDeepStrictEqual(items, carts.get(user))) throw Database.errors.CART_CHANGED({ user })

      const order = { ...draft, id: randomUUID(), placedAt: node.clock.wallTime() }
      orders.set(keyOf(order), order)
      carts.delete(user)
      const id = ++lastRowId
      outbox.set(id, { id, data: { orderId: order.id, email, cents }, trace, attempts: 0 })
      return order
    },

    readOutbox({ except, limit }) {
      const skipped = new Set(except)
      const rows = [...outbox.values()].filter(({ id }) => !skipped.has(id))
      // Rows that keep failing come last, so that they cannot block new rows.
      return rows.sort((a, b) => a.attempts - b.attempts || a.id - b.id).slice(0, limit)
    },
    countAttempt(id) {
      const row = outbox.get(id)
      if (row !== undefined) row.attempts++
    },
    deleteOutboxRow: (id) => void outbox.delete(id),

    wasMailed: (orderId) => mailed.has(orderId),
    markMailed: (orderId) => void mailed.add(orderId),

    sumSales({ from, to }) {
      const sold = [...orders.values()].filter(({ placedAt }) => placedAt >= from && placedAt < to)
      return { orders: sold.length, cents: sold.reduce((sum, { cents }) => sum + cents, 0) }
    },
    saveReport: (report) => void reports.set(report.minute, report), // INSERT ... ON CONFLICT (minute) DO UPDATE
    readReports: () => [...reports.values()].slice(-60),
  })
}
