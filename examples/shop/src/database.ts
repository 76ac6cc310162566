/** Stores the data of the shop in PostgreSQL. Each method is one transaction, and replies only after its commit. */
import { isDeepStrictEqual } from 'node:util'
import type { InputOf, ShoalNode } from 'shoal'
import { Database, type Item, type Order, type OutboxRow, type SalesReport } from './contracts.js'
import type { Query, Sql } from './sql.js'
import { createTables } from './tables.js'

type Sales = Omit<SalesReport, 'minute'>

/** Stands in for the time that a read from cold storage needs. */
export const ARCHIVE_MS = 250

const ORDER_COLUMNS = `id, user_id AS "user", idempotency_key AS "idempotencyKey", email, items, cents,
  (extract(epoch FROM placed_at) * 1000)::float8 AS "placedAt"`

async function findOrder(query: Query, { user, idempotencyKey }: InputOf<typeof Database, 'findOrder'>) {
  const text = `SELECT ${ORDER_COLUMNS} FROM orders WHERE user_id = $1 AND idempotency_key = $2`
  const [order] = await query<Order>(text, [user, idempotencyKey])
  return order
}

/** Stores the order, empties the cart and writes the outbox row. It must run in a transaction. */
async function insertOrder(query: Query, draft: Omit<Order, 'id' | 'placedAt'>, trace: OutboxRow['trace']) {
  const { user, idempotencyKey, email, items, cents } = draft
  // The insert comes first, because an earlier attempt with this key has emptied the cart. If that attempt is still
  // running, the unique constraint makes the insert wait for its outcome.
  const [order] = await query<Order>(
    `INSERT INTO orders (user_id, idempotency_key, email, items, cents) VALUES ($1, $2, $3, $4, $5)
     ON CONFLICT (user_id, idempotency_key) DO NOTHING RETURNING ${ORDER_COLUMNS}`,
    [user, idempotencyKey, email, JSON.stringify(items), cents],
  )
  if (order === undefined) return (await findOrder(query, draft)) as Order // orders are never deleted
  if (items.length === 0) throw Database.errors.CART_EMPTY({ user })

  // Only one transaction can delete a row, so two orders with different keys cannot both buy the cart.
  const removed = await query<Item>(
    `WITH removed AS (DELETE FROM cart_items WHERE user_id = $1 RETURNING sku, quantity)
     SELECT sku, quantity FROM removed ORDER BY sku`,
    [user],
  )
  if (!isDeepStrictEqual(items, removed)) throw Database.errors.CART_CHANGED({ user })

  await query('INSERT INTO outbox (data, trace) VALUES ($1, $2)', [{ orderId: order.id, email, cents }, trace])
  return order
}

export async function startDatabase(node: ShoalNode, sql: Sql) {
  const { query } = sql
  const execute = async (text: string, values: unknown[]) => void (await query(text, values))
  await createTables(sql)

  return node.provide(Database, {
    async readCart({ user }) {
      if (user.startsWith('archived-')) await node.clock.sleep(ARCHIVE_MS)
      return query<Item>('SELECT sku, quantity FROM cart_items WHERE user_id = $1 ORDER BY sku', [user])
    },
    writeCartItem({ user, sku, quantity }) {
      if (quantity === 0) return execute('DELETE FROM cart_items WHERE user_id = $1 AND sku = $2', [user, sku])
      return execute(
        `INSERT INTO cart_items (user_id, sku, quantity) VALUES ($1, $2, $3)
         ON CONFLICT (user_id, sku) DO UPDATE SET quantity = excluded.quantity`,
        [user, sku, quantity],
      )
    },

    findOrder: (request) => findOrder(query, request),
    insertOrder: (draft, trace) => sql.transaction((query) => insertOrder(query, draft, trace)),

    readOutbox({ except, limit }) {
      // Rows that keep failing come last, so that they cannot block new rows.
      const text = 'SELECT id, data, trace, attempts FROM outbox WHERE id <> ALL($1) ORDER BY attempts, id LIMIT $2'
      return query<OutboxRow>(text, [except, limit])
    },
    countAttempt: (id) => execute('UPDATE outbox SET attempts = attempts + 1 WHERE id = $1', [id]),
    deleteOutboxRow: (id) => execute('DELETE FROM outbox WHERE id = $1', [id]),

    wasMailed: async (orderId) => (await query('SELECT 1 FROM sent_mails WHERE order_id = $1', [orderId])).length > 0,
    markMailed: (orderId) => execute('INSERT INTO sent_mails (order_id) VALUES ($1) ON CONFLICT DO NOTHING', [orderId]),

    async sumSales({ from, to }) {
      // Counts and sums have the type bigint, which `pg` would return as a string.
      const [sales] = await query(
        `SELECT count(*)::float8 AS orders, coalesce(sum(cents), 0)::float8 AS cents
         FROM orders WHERE placed_at >= $1 AND placed_at < $2`,
        [new Date(from), new Date(to)],
      )
      return sales as Sales
    },
    saveReport({ minute, orders, cents }) {
      return execute(
        `INSERT INTO sales_reports (minute, orders, cents) VALUES ($1, $2, $3)
         ON CONFLICT (minute) DO UPDATE SET orders = excluded.orders, cents = excluded.cents`,
        [minute, orders, cents],
      )
    },
    async readReports() {
      const text = 'SELECT minute, orders, cents FROM sales_reports ORDER BY minute DESC LIMIT 60'
      const rows = await query<Sales & { minute: Date }>(text)
      return rows.reverse().map((row) => ({ ...row, minute: row.minute.toISOString() }))
    },
  })
}
