/** The tables of the shop. A real shop would create and change them with a migration tool. */
import type { Sql } from './sql.js'

const STATEMENTS = [
  `CREATE TABLE IF NOT EXISTS cart_items (
    user_id text,
    sku text,
    quantity integer NOT NULL CHECK (quantity > 0),
    PRIMARY KEY (user_id, sku)
  )`,
  `CREATE TABLE IF NOT EXISTS orders (
    id text PRIMARY KEY DEFAULT gen_random_uuid(),
    user_id text NOT NULL,
    idempotency_key text NOT NULL,
    email text NOT NULL,
    items jsonb NOT NULL,
    cents integer NOT NULL,
    placed_at timestamptz(3) NOT NULL DEFAULT now(),
    UNIQUE (user_id, idempotency_key)
  )`,
  'CREATE INDEX IF NOT EXISTS orders_placed_at ON orders (placed_at)',
  `CREATE TABLE IF NOT EXISTS outbox (
    id integer PRIMARY KEY GENERATED ALWAYS AS IDENTITY,
    data jsonb NOT NULL,
    trace jsonb NOT NULL,
    attempts integer NOT NULL DEFAULT 0
  )`,
  'CREATE TABLE IF NOT EXISTS sent_mails (order_id text PRIMARY KEY)',
  `CREATE TABLE IF NOT EXISTS sales_reports (
    minute timestamptz PRIMARY KEY,
    orders integer NOT NULL,
    cents integer NOT NULL
  )`,
]

export function createTables(sql: Sql) {
  return sql.transaction(async (query) => {
    // Without this lock, `IF NOT EXISTS` can fail when two processes start at the same time.
    await query("SELECT pg_advisory_xact_lock(hashtext('shop tables'))")
    for (const statement of STATEMENTS) await query(statement)
  })
}
