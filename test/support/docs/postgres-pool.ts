/** Connection pools that close at the end of their test. */
import pg from 'pg'
import { onTestFinished } from 'vitest'

export function openPool(connectionString: string, config?: pg.PoolConfig): pg.Pool {
  // The database can be dropped while a connection is still closing.
  const pool = new pg.Pool({ connectionString, ...config }).on('error', () => {})
  onTestFinished(() => pool.end())
  return pool
}
