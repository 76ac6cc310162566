/** The table of the lots, and the two databases that can hold that table. */
import { Pool } from 'pg'
import { type Contract, defineService, type Method, method } from '../../src/index.js'

export const TABLE = 'harbour_lots'

/** Never run a transaction on this pool, because `query_timeout` can leave it open, and later saves are then lost. */
export function openPool(url: string): Pool {
  const pool = new Pool({
    connectionString: url,
    // Without these two timeouts, a failover of the database can block every connection of the pool.
    connectionTimeoutMillis: 30_000,
    query_timeout: 30_000,
    // PostgreSQL keeps a query that the pool has abandoned, so a locked table would use up all its connections.
    // PgBouncer refuses this option. Behind PgBouncer, use ALTER ROLE ... SET lock_timeout instead.
    lock_timeout: 20_000,
  })
  // Without a listener, the loss of an idle connection crashes the process.
  return pool.on('error', (error) => console.error(`A database connection was lost: ${error.message}`))
}

/**
 * A stub of this service stands in for a pool. `query` must not be idempotent, because a repeated save would report its
 * own first attempt as a conflict.
 */
export const EmbeddedDatabase: Contract<{ query: Method<[text: string, values: unknown[]], { rows: unknown[] }> }> =
  defineService(
    'embedded-database',
    { version: '1.0.0' },
    { query: method<[string, unknown[]], { rows: unknown[] }>() },
  )
