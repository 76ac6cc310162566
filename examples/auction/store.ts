/** Loads and saves lots. PostgreSQL and the embedded database run the same SQL. */
import { Pool } from 'pg'
import { type Contract, defineService, type Method, method } from '../../src/index.js'
import type { Stored } from '../../src/keyed/index.js'
import type { Lot } from './contract.js'

export const CREATE_TABLE =
  'CREATE TABLE IF NOT EXISTS auction_lots (id text PRIMARY KEY, state jsonb NOT NULL, version integer NOT NULL)'
const SELECT = 'SELECT state, version FROM auction_lots WHERE id = $1'
const INSERT = 'INSERT INTO auction_lots VALUES ($1, $2, $3) ON CONFLICT (id) DO NOTHING'
const UPDATE = 'UPDATE auction_lots SET state = $2, version = $3 WHERE id = $1 AND version = $3 - 1'

interface Sql {
  query(text: string, values: unknown[]): Promise<{ rows: unknown[]; rowCount?: number | null }>
}

interface LotStore {
  load(id: string): Promise<Stored<Lot> | undefined>
  /** A compare-and-set. Returns false if another process has saved this version first. */
  save(id: string, next: Stored<Lot>): Promise<boolean>
}

export function sqlStore(sql: Sql): LotStore {
  return {
    async load(id) {
      const { rows } = await sql.query(SELECT, [id])
      return rows[0] as Stored<Lot> | undefined
    },
    async save(id, { state, version }) {
      const { rowCount } = await sql.query(version === 1 ? INSERT : UPDATE, [id, JSON.stringify(state), version])
      return rowCount === 1
    },
  }
}

export function openPool(url: string): Pool {
  const pool = new Pool({ connectionString: url, connectionTimeoutMillis: 30_000 })
  // Without a listener, the loss of an idle connection crashes the process.
  return pool.on('error', (error) => console.error(`A database connection was lost: ${error.message}`))
}

/** `save` must not be idempotent, because a repeated save would report its own first attempt as a conflict. */
export const EmbeddedStore: Contract<{
  load: Method<[id: string], Stored<Lot> | undefined>
  save: Method<[id: string, next: Stored<Lot>], boolean>
}> = defineService(
  'embedded-store',
  { version: '1.0.0' },
  {
    load: method<[string], Stored<Lot> | undefined>({ idempotent: true }),
    save: method<[string, Stored<Lot>], boolean>(),
  },
)
